# Three nodes on the ports 7001 to 7003 of this machine, with HTTP and gRPC on 8080 to 8082. Set PASSWORD and
# CLUSTER_SECRET, and for the first start FOUND_CLUSTER=yes.
name: coterie

x-node: &node
  image: coterie:0.1.10
  restart: unless-stopped
  mem_limit: 2g
  environment:
    # Three quarters of the limit, so that a full node refuses writes and is not killed.
    COTERIE_MAXMEMORY: 1536mb
    COTERIE_API_PORT: "8080"
    # Every library then takes the nodes for one Redis. Leave this out if you have cluster clients.
    COTERIE_CLUSTER_ENABLED: "no"
    COTERIE_REQUIREPASS: ${PASSWORD:?the password of clients}
    COTERIE_CTL_PASSWORD: ${PASSWORD:?the password of clients}
    COTERIE_CLUSTER_SECRET: ${CLUSTER_SECRET:?the secret that nodes share}
    FOUND_CLUSTER: ${FOUND_CLUSTER:-no}

services:
  one:
    <<: *node
    command: [start-member, "one:6379", "one:6379", "two:6379", "three:6379"]
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:8080:8080"]
    volumes: ["one:/data"]
  two:
    <<: *node
    command: [start-member, "two:6379", "one:6379", "two:6379", "three:6379"]
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:8081:8080"]
    volumes: ["two:/data"]
  three:
    <<: *node
    command: [start-member, "three:6379", "one:6379", "two:6379", "three:6379"]
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:8082:8080"]
    volumes: ["three:/data"]

volumes:
  one:
  two:
  three:
