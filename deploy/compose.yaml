# A three-node cluster on one machine, for trying Chronon out. Nodes never format themselves, so format each once:
#
#   docker build -f deploy/Dockerfile -t chronon:local . && cd deploy
#   docker compose run --rm admin tls init --node 1=node-1,2=node-2,3=node-3 --dir /var/lib/chronon
#   for n in 1 2 3; do docker compose run --rm node-$n format --voters 1,2,3; done
#   docker compose up -d
#   export CHRONON_TOKEN=$(docker compose run --rm -T admin auth enable | tail -1)
#   docker compose run --rm admin topic create hello
#   docker compose run --rm admin publish hello "hello in three seconds" --in 3s
#   docker compose run --rm admin subscribe hello --group me --count 1
#   docker compose run --rm admin status
#
# All containers share one volume of certificates. On real machines, give each node only its own key.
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
  CHRONON_NODE_CA: /etc/chronon/ca.pem
  CHRONON_GRPC_CLIENT_CA: /etc/chronon/ca.pem

services:
  node-1:
    <<: *node
    environment:
      <<: *environment
      CHRONON_NODE: "1"
      CHRONON_NODE_CERTIFICATE: &certificate-1 /etc/chronon/node-1.pem
      CHRONON_NODE_KEY: &key-1 /etc/chronon/node-1.key
      CHRONON_GRPC_CERTIFICATE: *certificate-1
      CHRONON_GRPC_KEY: *key-1
      CHRONON_HTTP_CERTIFICATE: *certificate-1
      CHRONON_HTTP_KEY: *key-1
    volumes: ["node-1:/var/lib/chronon", "tls:/etc/chronon:ro"]
    ports: ["127.0.0.1:9001:9000", "127.0.0.1:8081:8080"]
  node-2:
    <<: *node
    environment:
      <<: *environment
      CHRONON_NODE: "2"
      CHRONON_NODE_CERTIFICATE: &certificate-2 /etc/chronon/node-2.pem
      CHRONON_NODE_KEY: &key-2 /etc/chronon/node-2.key
      CHRONON_GRPC_CERTIFICATE: *certificate-2
      CHRONON_GRPC_KEY: *key-2
      CHRONON_HTTP_CERTIFICATE: *certificate-2
      CHRONON_HTTP_KEY: *key-2
    volumes: ["node-2:/var/lib/chronon", "tls:/etc/chronon:ro"]
    ports: ["127.0.0.1:9002:9000", "127.0.0.1:8082:8080"]
  node-3:
    <<: *node
    environment:
      <<: *environment
      CHRONON_NODE: "3"
      CHRONON_NODE_CERTIFICATE: &certificate-3 /etc/chronon/node-3.pem
      CHRONON_NODE_KEY: &key-3 /etc/chronon/node-3.key
      CHRONON_GRPC_CERTIFICATE: *certificate-3
      CHRONON_GRPC_KEY: *key-3
      CHRONON_HTTP_CERTIFICATE: *certificate-3
      CHRONON_HTTP_KEY: *key-3
    volumes: ["node-3:/var/lib/chronon", "tls:/etc/chronon:ro"]
    ports: ["127.0.0.1:9003:9000", "127.0.0.1:8083:8080"]
  admin:
    image: chronon:local
    profiles: [tools]
    environment:
      CHRONON_SERVER: node-1:9000,node-2:9000,node-3:9000
      CHRONON_NODES: node-1:9100
      CHRONON_TLS_CA: /var/lib/chronon/ca.pem
      CHRONON_TLS_CERTIFICATE: /var/lib/chronon/admin.pem
      CHRONON_TLS_KEY: /var/lib/chronon/admin.key
      CHRONON_TOKEN: ${CHRONON_TOKEN:-}
    # A new volume inherits the owner of this directory of the image.
    volumes: ["tls:/var/lib/chronon"]

volumes:
  tls:
  node-1:
  node-2:
  node-3:
