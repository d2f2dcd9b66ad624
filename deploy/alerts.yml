# Alert rules for Prometheus. Scrape each node's --http address; prometheus.yml shows how. Every description says what to do first.
groups:
  - name: paxbench
    rules:
      - alert: PaxbenchNoLeader
        expr: min by (cluster) (paxbench_groups_without_leader) > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader and accepts no writes
          description: "'paxbench status' names the nodes that are missing. Start them."
      - alert: PaxbenchAllDown
        expr: max(up{job="paxbench"}) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: No node answers
          description: Start the nodes, or look for what keeps Prometheus from reaching them.
      - alert: PaxbenchNodeDown
        expr: up{job="paxbench"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The others go on while they are a majority. Start it again, or replace it (docs/operating.md, "Change the members").
      - alert: PaxbenchNodeNotReady
        expr: paxbench_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} is not ready
          description: "Its page /readyz says why. Until it is ready the cluster may not bear the loss of another node."
      - alert: PaxbenchNodeLags
        expr: paxbench_lag_slots > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} lags by {{ $value }} slots
          description: Its disk, its network or its processor is slower than those of the others.
      - alert: PaxbenchDiskNearlyFull
        expr: paxbench_disk_free_bytes < paxbench_log_disk_bytes + paxbench_snapshot_bytes + 256 * 1024 * 1024
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of cluster {{ $labels.cluster }} has {{ $value | humanize1024 }}B left on its disk"
          description: Make room, or enlarge the disk. When it is full the node neither votes nor accepts writes.
      - alert: PaxbenchLogWaits
        expr: paxbench_log_waiting == 1 or paxbench_log_write_seconds > 2
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} cannot write its log, and does not vote
          description: "'paxbench status' says what it waits for: room on the disk, file descriptors, or a disk that stands still."
      - alert: PaxbenchSlowDisk
        expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(paxbench_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One fsync in a hundred takes {{ $value | humanizeDuration }} on node {{ $labels.node }} of cluster {{ $labels.cluster }}
          description: Each write waits for the disks of a majority. See what else uses this one.
      - alert: PaxbenchSnapshotsFail
        expr: paxbench_groups_snapshot_failing > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} cannot write snapshots
          description: Its log says why. The log grows meanwhile, and at its bound no command is accepted any more.
      - alert: PaxbenchManyElections
        expr: sum by (cluster) (increase(paxbench_elections_won_total[10m])) > 3 * max by (cluster) (paxbench_groups)
        labels: {severity: warning}
        annotations:
          summary: The leader of cluster {{ $labels.cluster }} changes again and again
          description: Each change is a pause for writes. Look for pauses of processes, slow disks and lost connections.
      - alert: PaxbenchPeerRefused
        expr: sum by (cluster, node, reason) (increase(paxbench_connections_rejected_total{reason=~"wrong_cluster|wrong_founding|twin|forgotten_votes|wrong_version"}[5m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of cluster {{ $labels.cluster }} refuses connections: {{ $labels.reason }}"
          description: docs/operating.md, "Messages and what they mean", says what to do about each reason.
      - alert: PaxbenchCertificateExpires
        expr: (paxbench_certificate_until_seconds > 0) - time() < (paxbench_certificate_until_seconds - paxbench_certificate_from_seconds) / 10
        labels: {severity: warning}
        annotations:
          summary: The certificate of node {{ $labels.node }} of cluster {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}
          description: Replace the files that its --tls names. It needs no restart.
      - alert: PaxbenchBusy
        expr: sum by (cluster) (rate(paxbench_busy_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.cluster }} turns commands away because too many wait
          description: It is offered more than it can do. Clients that wait and try again lose nothing.
