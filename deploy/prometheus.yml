# A Prometheus configuration for monitoring a cluster. List the nodes' --http addresses below.
# Scrape all nodes of a cluster in one job. Two clusters with the same ID need different jobs or namespace labels.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: paxbench
    static_configs:
      - targets: ["n1:7002", "n2:7002", "n3:7002"]
