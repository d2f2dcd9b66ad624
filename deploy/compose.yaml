# A three-node cluster on one machine, for trying paxbench out: docker compose -f deploy/compose.yaml up -d
# The machine is a single point of failure. To use several machines, see kubernetes.yaml and paxbench.service.
name: paxbench

x-node: &node
  image: paxbench
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  command:
    - serve
    - --start=auto
    - --cluster-id=7
    - --peers=1=n1:7001,2=n2:7001,3=n3:7001
    - --listen=0.0.0.0:7001
    - --http=0.0.0.0:7002
    - --data-dir=/data
  restart: always
  stop_grace_period: 30s
  ulimits:
    nofile: 65536

services:
  n1:
    <<: *node
    environment: {PAXBENCH_NODE: "1"}
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment: {PAXBENCH_NODE: "2"}
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment: {PAXBENCH_NODE: "3"}
    volumes: ["n3:/data"]

volumes: {n1: {}, n2: {}, n3: {}}
