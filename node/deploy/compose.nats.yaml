# Three nodes whose shards are in three servers of NATS: see docs/cluster.md.
#
#   openssl rand -hex 32 > node/deploy/secret
#   openssl rand -hex 16 > node/deploy/password     # for clients
#   docker compose --file node/deploy/compose.nats.yaml up --build
#
# In another terminal:
#
#   redis-cli -p 6001 -a "$(cat node/deploy/password)" SET name Alice
#   redis-cli -p 6003 -a "$(cat node/deploy/password)" GET name
#
# The servers have no password, and their ports are not published.
name: rejoin-nats

x-node: &node
  image: rejoin
  build:
    context: ../..
    dockerfile: node/deploy/Dockerfile
  entrypoint: >
    rejoin serve 5000 --data /data --memory 1G
    --nats nats://nats-one:4222,nats://nats-two:4222,nats://nats-three:4222
    --bind 0.0.0.0 --redis 6379 --secret /run/secrets/secret --password /run/secrets/password
  restart: unless-stopped
  secrets: [secret, password]

x-server: &server
  image: nats:2-alpine
  entrypoint: >
    nats-server --jetstream --store_dir /data --cluster_name rejoin --cluster nats://0.0.0.0:6222
    --routes nats://nats-one:6222,nats://nats-two:6222,nats://nats-three:6222
  restart: unless-stopped

services:
  one:
    <<: *node
    command: --advertise http://one:5000
    ports: ["127.0.0.1:5001:5000", "127.0.0.1:6001:6379"]
    volumes: ["one:/data"]
  two:
    <<: *node
    command: --advertise http://two:5000
    ports: ["127.0.0.1:5002:5000", "127.0.0.1:6002:6379"]
    volumes: ["two:/data"]
  three:
    <<: *node
    command: --advertise http://three:5000
    ports: ["127.0.0.1:5003:5000", "127.0.0.1:6003:6379"]
    volumes: ["three:/data"]
  nats-one:
    <<: *server
    command: --name one
    volumes: ["nats-one:/data"]
  nats-two:
    <<: *server
    command: --name two
    volumes: ["nats-two:/data"]
  nats-three:
    <<: *server
    command: --name three
    volumes: ["nats-three:/data"]

volumes:
  one:
  two:
  three:
  nats-one:
  nats-two:
  nats-three:

secrets:
  secret: {file: ./secret}
  password: {file: ./password}
