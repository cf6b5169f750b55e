# A node in a container: docker build --file node/deploy/Dockerfile --tag rejoin .
FROM rust:1.100-slim AS build
WORKDIR /source
COPY . .
RUN cargo build --release --package rejoin-node --features nats,s3

FROM debian:stable-slim
COPY --from=build /source/target/release/rejoin /usr/local/bin/
RUN useradd --uid 5000 rejoin && install --directory --owner rejoin /data
USER rejoin
VOLUME /data
EXPOSE 5000 6379 9000
ENTRYPOINT ["rejoin", "serve", "5000", "--data", "/data"]
