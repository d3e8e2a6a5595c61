# A three-node cluster on one machine, for trying Chronon out. Nodes never format themselves, so format each once:
#
#   docker build -f deploy/Dockerfile -t chronon:local . && cd deploy
#   for n in 1 2 3; do docker compose run --rm node-$n format --voters 1,2,3; done
#   docker compose up -d
#   docker compose exec node-1 chronon topic create hello
#   docker compose exec node-1 chronon publish hello "hello in three seconds" --in 3s
#   docker compose exec node-2 chronon subscribe hello --group me --count 1
name: chronon
x-node: &node
  image: chronon:local
  command: [serve]
  user: chronon
  restart: on-failure
  stop_grace_period: 30s
x-environment: &environment
  CHRONON_DATA_DIR: /var/lib/chronon
  CHRONON_CLUSTER: c1
  CHRONON_PEERS: 1=node-1:9200,2=node-2:9200,3=node-3:9200
  CHRONON_PEERS_LISTEN: 0.0.0.0:9200
  CHRONON_REQUESTS: 0.0.0.0:9100
  CHRONON_GRPC: 0.0.0.0:9000
  CHRONON_HTTP: 0.0.0.0:8080

services:
  node-1:
    <<: *node
    environment: {<<: *environment, CHRONON_NODE: "1"}
    volumes: ["node-1:/var/lib/chronon"]
    ports: ["127.0.0.1:9001:9000", "127.0.0.1:8081:8080"]
  node-2:
    <<: *node
    environment: {<<: *environment, CHRONON_NODE: "2"}
    volumes: ["node-2:/var/lib/chronon"]
    ports: ["127.0.0.1:9002:9000", "127.0.0.1:8082:8080"]
  node-3:
    <<: *node
    environment: {<<: *environment, CHRONON_NODE: "3"}
    volumes: ["node-3:/var/lib/chronon"]
    ports: ["127.0.0.1:9003:9000", "127.0.0.1:8083:8080"]

volumes:
  node-1:
  node-2:
  node-3:
