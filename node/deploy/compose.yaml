# Three nodes in containers, each with a volume of its own:
#
#   openssl rand -hex 32 > node/deploy/secret       # for the connections between nodes
#   openssl rand -hex 16 > node/deploy/password     # for clients
#   docker compose --file node/deploy/compose.yaml up --build
#
# In another terminal:
#
#   redis-cli -p 6001 -a "$(cat node/deploy/password)" SET name Alice
#   redis-cli -p 6003 -a "$(cat node/deploy/password)" GET name
#   docker compose --file node/deploy/compose.yaml exec one rejoin status --password /run/secrets/password
#
# Stop a node with `docker compose --file node/deploy/compose.yaml stop two`, write on the others, and start
# it again.
x-node: &node
  image: rejoin
  build:
    context: ../..
    dockerfile: node/deploy/Dockerfile
  restart: unless-stopped
  secrets: [secret, password]

services:
  one:
    <<: *node
    command: >
      http://two:5000 http://three:5000 --advertise http://one:5000 --bind 0.0.0.0 --redis 6379
      --secret /run/secrets/secret --password /run/secrets/password
    ports: ["127.0.0.1:5001:5000", "127.0.0.1:6001:6379"]
    volumes: ["one:/data"]
  two:
    <<: *node
    command: >
      http://one:5000 http://three:5000 --advertise http://two:5000 --bind 0.0.0.0 --redis 6379
      --secret /run/secrets/secret --password /run/secrets/password
    ports: ["127.0.0.1:5002:5000", "127.0.0.1:6002:6379"]
    volumes: ["two:/data"]
  three:
    <<: *node
    command: >
      http://one:5000 http://two:5000 --advertise http://three:5000 --bind 0.0.0.0 --redis 6379
      --secret /run/secrets/secret --password /run/secrets/password
    ports: ["127.0.0.1:5003:5000", "127.0.0.1:6003:6379"]
    volumes: ["three:/data"]

volumes:
  one:
  two:
  three:

secrets:
  secret: {file: ./secret}
  password: {file: ./password}
