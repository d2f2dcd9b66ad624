# A three-node cluster on one machine, for trying paxbench out. See "Compose" in docs/operate/deploy.md.
# The machine is a single point of failure. To use several machines, see kubernetes.yaml and paxbench.service.
# Set NODE_CLUSTER_ID and any other NODE_ variables in deploy/.env, start the nodes, and create the cluster once:
#   docker compose -f deploy/compose.yaml up -d
#   paxbench init --cluster-id NUMBER --targets 127.0.0.1:7001
name: paxbench

x-node: &node
  image: ${NODE_IMAGE:-paxbench}
  pull_policy: never # n1 builds the image, and the other nodes use it
  command:
    - serve
    # Give each installation its own ID before its first start, so that nodes, clients and alerts tell them apart.
    - --cluster-id=${NODE_CLUSTER_ID:?set it in deploy/.env to a number that no other installation has}
    # The nodes reach each other by their services' names. The spare IDs let a node join without a restart of the others.
    - --peer-addrs=1=n1:7001,2=n2:7001,3=n3:7001,4=n4:7001,5=n5:7001,6=n6:7001
    - --listen=0.0.0.0:7001
    - --http=0.0.0.0:7002
    - --data-dir=/data
  restart: always
  stop_grace_period: 30s
  cpus: ${NODE_CPUS:-0}
  mem_limit: ${NODE_MEMORY:-0}
  ulimits:
    nofile: ${NODE_FILES:-65536}

x-environment: &environment
  # Clients are redirected to these addresses, so they are the published ports.
  PAXBENCH_PEERS: 1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
  PAXBENCH_KV_AUTO_COMPACT: "true" # not a flag, so that an older image still starts
  PAXBENCH_KV_HTTP: 0.0.0.0:8001
  PAXBENCH_STORE: ${NODE_STORE:-memory}
  PAXBENCH_INSECURE: "true" # the ports are published only on 127.0.0.1; set NODE_TLS before you change that
  PAXBENCH_TLS: ${NODE_TLS:-}
  PAXBENCH_PLAIN_TOO: ${NODE_PLAIN_TOO:-false}
  GOMEMLIMIT: ${NODE_GOMEMLIMIT:-}

services:
  n1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    environment:
      <<: *environment
      PAXBENCH_NODE: "1"
    ports: ["127.0.0.1:7001:7001", "127.0.0.1:7101:7002", "127.0.0.1:8001:8001"]
    volumes: ["n1:/data", "${NODE_CERTS_1:-no-certs}:/certs:ro"]
  n2:
    <<: *node
    environment:
      <<: *environment
      PAXBENCH_NODE: "2"
    ports: ["127.0.0.1:7002:7001", "127.0.0.1:7102:7002", "127.0.0.1:8002:8001"]
    volumes: ["n2:/data", "${NODE_CERTS_2:-no-certs}:/certs:ro"]
  n3:
    <<: *node
    environment:
      <<: *environment
      PAXBENCH_NODE: "3"
    ports: ["127.0.0.1:7003:7001", "127.0.0.1:7103:7002", "127.0.0.1:8003:8001"]
    volumes: ["n3:/data", "${NODE_CERTS_3:-no-certs}:/certs:ro"]

# Without TLS, the empty volume no-certs takes the place of each node's certificate.
volumes: {n1: {}, n2: {}, n3: {}, no-certs: {}}
