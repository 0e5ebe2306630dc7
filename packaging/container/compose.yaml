# Three nodes on this machine: Redis clients on the ports 7001 to 7003, HTTP and gRPC on 8080 to 8082, and the console
# on 9121 to 9123. Set PASSWORD and CLUSTER_SECRET.
name: coterie

x-environment: &environment
  COTERIE_CLUSTER_SIZE: "3"
  COTERIE_JOIN: one:6379 two:6379 three:6379
  COTERIE_CLUSTER_SECRET: ${CLUSTER_SECRET:?the secret that nodes share}
  COTERIE_REQUIREPASS: ${PASSWORD:?the password of clients}
  COTERIE_CTL_PASSWORD: ${PASSWORD:?the password of clients}
  # The memory limit is 1.5 times this plus 100 MiB, so that a full node refuses writes and is not killed.
  COTERIE_MAXMEMORY: 1536mb
  # The default, but a cluster that was created before 0.1.16 would announce cluster mode without it.
  COTERIE_CLUSTER_ENABLED: "no"
  COTERIE_API_PORT: "8080"
  COTERIE_HTTP_BIND: "* -::*"
  COTERIE_HTTP_PORT: "9121"

x-node: &node
  image: coterie:0.1.16
  restart: unless-stopped
  mem_limit: 2404m
  stop_grace_period: 1m
  healthcheck:
    test: [CMD, curl, --silent, --show-error, --fail-with-body, --max-time, "2", --noproxy, "*", "http://127.0.0.1:9121/health/ready"]
    interval: 5s
    timeout: 3s
    # A node does not answer while it waits for the others or loads its data.
    start_period: 10m

# A node that returns with an empty volume replaces the member with its hostname.
services:
  one:
    <<: *node
    environment: {<<: *environment, COTERIE_CLUSTER_ANNOUNCE_HOSTNAME: one}
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:8080:8080", "127.0.0.1:9121:9121"]
    volumes: ["one:/data"]
  two:
    <<: *node
    environment: {<<: *environment, COTERIE_CLUSTER_ANNOUNCE_HOSTNAME: two}
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:8081:8080", "127.0.0.1:9122:9121"]
    volumes: ["two:/data"]
  three:
    <<: *node
    environment: {<<: *environment, COTERIE_CLUSTER_ANNOUNCE_HOSTNAME: three}
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:8082:8080", "127.0.0.1:9123:9121"]
    volumes: ["three:/data"]

volumes:
  one:
  two:
  three:
