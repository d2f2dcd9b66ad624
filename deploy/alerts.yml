# Alert rules for Prometheus. Scrape each node's --http address; prometheus.yml shows how.
# Each description gives the first step to take.
# An installation is the nodes that have the same labels job, namespace (which may be absent) and cluster.
groups:
  - name: paxbench
    rules:
      - alert: PaxbenchNoLeader
        expr: min by (job, namespace, cluster) (paxbench_groups_without_leader) > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader and accepts no writes
          description: "Run 'paxbench status' to see which nodes are down, and start them."
      # When a pod is gone, its series end, and up never becomes 0. The next two rules therefore look for missing nodes.
      - alert: PaxbenchAllDown
        expr: |
          absent(paxbench_ready)
          or (group by (job, namespace, cluster) (max_over_time(paxbench_ready[6h]))
            unless on (job, namespace, cluster) paxbench_ready)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: All nodes {{ with $labels.cluster }}of cluster {{ . }} {{ end }}are unreachable
          description: Start the nodes, or find out why Prometheus cannot reach them.
      - alert: PaxbenchNodesMissing
        expr: |
          count by (job, namespace, cluster) (
            group by (job, namespace, cluster, node) (paxbench_ready)
            unless on (job, namespace, cluster, node) paxbench_groups_removed > 0
          ) < (
            1 + max by (job, namespace, cluster) (
              paxbench_peers_expected unless on (job, namespace, cluster, node) paxbench_groups_removed > 0)
          )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Only {{ $value }} of the nodes of cluster {{ $labels.cluster }} report metrics
          description: "Run 'paxbench status' to see which nodes are down. If none is, add the missing ones to Prometheus."
      - alert: PaxbenchNodeDown
        expr: up{job="paxbench"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          description: The cluster keeps working while a majority is up. Restart the node or replace it (see docs/operate/membership.md).
      - alert: PaxbenchNodeNotReady
        expr: paxbench_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} is not ready
          description: "The node's /readyz endpoint gives the reason. Until the node is ready, the cluster may not survive the loss of another node."
      - alert: PaxbenchPeerUnreachable
        expr: paxbench_peers_unreachable > 0 unless on (job, namespace, cluster, node) paxbench_groups_removed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} cannot reach {{ $value }} of its peers
          description: "Run 'paxbench status' to see which link is down and why. Until it is up, the cluster may not survive the loss of a node."
      - alert: PaxbenchNodeLags
        expr: paxbench_lag_slots > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} lags by {{ $value }} slots
          description: Check whether this node's disk, network or CPU is slower than on the other nodes.
      - alert: PaxbenchReplicasDiverged
        expr: paxbench_divergent_replicas > 0
        labels: {severity: critical}
        annotations:
          summary: The replicas of cluster {{ $labels.cluster }} have different states or results
          description: "Run 'paxbench status', which names the nodes and the remedy."
      - alert: PaxbenchPeerLags
        expr: paxbench_peer_lag_seconds > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.peer }} of cluster {{ $labels.cluster }} is {{ $value }} s behind its leader
          description: "Run 'paxbench status'. If the node is up, its link or its disk carries less than the clients write."
      - alert: PaxbenchMemoryBudgetFull
        expr: avg_over_time(paxbench_memory_used_bytes{part!~"cache|stores|watches"}[5m]) > 0.5 * paxbench_memory_budget_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The queue "{{ $labels.part }}" of {{ $labels.instance }} keeps most of its memory budget in use
          description: "Clients wait or get 'busy'. Look for a slow disk, link or client, or raise serve --memory-budget."
      - alert: PaxbenchDiskNearlyFull
        expr: |
          paxbench_disk_free_bytes
          < paxbench_log_disk_bytes + (paxbench_snapshot_room_bytes or paxbench_snapshot_bytes) + 256 * 1024 * 1024
          or ignoring (resource) paxbench_resource_free_bytes{resource="disk"} < paxbench_resource_warning_bytes
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of cluster {{ $labels.cluster }} has {{ $value | humanize1024 }}B left on its disk"
          description: Free some space or enlarge the disk. Without room for a snapshot, new peers fail. When the disk is full, the node neither votes nor accepts writes.
      - alert: PaxbenchMemoryNearlyFull
        expr: paxbench_resource_free_bytes{resource="memory"} < paxbench_resource_warning_bytes
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of cluster {{ $labels.cluster }} has {{ $value | humanize1024 }}B of memory left"
          description: Raise its memory limit, which needs no restart, or shrink the state. The other nodes hold the same state.
      - alert: PaxbenchStoreRefusesGrowth
        expr: max by (job, namespace, cluster) (paxbench_groups_refusing_growth) > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: The store of cluster {{ $labels.cluster }} refuses to grow, because its nodes are short of memory or disk space
          description: "Run 'paxbench status' to see which. Add more, or delete keys and run 'paxbench kv compact'. Writes then resume."
      - alert: PaxbenchQuotaNearlyUsed
        expr: max by (job, namespace, cluster) (paxbench_store_quota_used_ratio) >= 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The store of cluster {{ $labels.cluster }} has used {{ $value | humanizePercentage }} of its quota
          description: "Raise --kv-quota on all nodes, or delete keys and run 'paxbench kv compact'. At the quota, writes that would grow the store are refused."
      - alert: PaxbenchManyDeletedKeys
        expr: max by (job, namespace, cluster) (paxbench_store_deleted_keys > paxbench_store_keys) >= 10000
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Most keys of cluster {{ $labels.cluster }} are deleted ones, and still take space
          description: "Run 'paxbench kv compact', or set --kv-auto-compact."
      - alert: PaxbenchLogWaits
        expr: paxbench_log_waiting == 1 or paxbench_log_write_seconds > 2
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} cannot write its log, and does not vote
          description: "Run 'paxbench status' to see whether the disk is full, file descriptors have run out or the disk hangs."
      - alert: PaxbenchSlowDisk
        expr: histogram_quantile(0.99, sum by (job, namespace, cluster, node, le) (rate(paxbench_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 fsync latency is {{ $value | humanizeDuration }} on node {{ $labels.node }} of cluster {{ $labels.cluster }}
          description: Every write waits for an fsync on a majority of the nodes. Check what else is using this disk.
      - alert: PaxbenchSnapshotsFail
        expr: paxbench_groups_snapshot_failing > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} cannot write snapshots
          description: The node's log output gives the reason. Without snapshots the write-ahead log keeps growing, and commands are rejected once it reaches its limit.
      - alert: PaxbenchNodeRepaired
        expr: paxbench_repairs_unreviewed > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} has set damaged data aside, or recovered lost data
          description: "Run 'paxbench status' to see what happened, and check the node's disk. The alert ends when you delete the files that status names."
      - alert: PaxbenchManyElections
        expr: sum by (job, namespace, cluster) (increase(paxbench_elections_won_total[10m])) > 3 * max by (job, namespace, cluster) (paxbench_groups)
        labels: {severity: warning}
        annotations:
          summary: The leader of cluster {{ $labels.cluster }} changes frequently
          description: Writes pause during every leader change. Look for process pauses, slow disks and dropped connections.
      - alert: PaxbenchLeaderHandedOver
        expr: increase(paxbench_handovers_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} was slow, and has handed over its leadership
          description: "Run 'paxbench status' to see whether its links, disk or CPU were slow. The alert ends after 30 minutes, even if the node is still slow."
      # unconfirmed_address is left out, because every restart at a new IP address causes it until the name resolves again.
      # If it lasts, PaxbenchPeerUnreachable fires.
      - alert: PaxbenchPeerRefused
        expr: sum by (job, namespace, cluster, node, reason) (increase(paxbench_connections_rejected_total{reason=~"wrong_cluster|wrong_founding|wrong_settings|twin|forgotten_votes|wrong_version"}[5m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of cluster {{ $labels.cluster }} refuses connections: {{ $labels.reason }}"
          description: See docs/operate/troubleshooting.md for the remedy for each reason.
      - alert: PaxbenchCertificateExpires
        expr: (paxbench_certificate_until_seconds > 0) - time() < (paxbench_certificate_until_seconds - paxbench_certificate_from_seconds) / 10
        labels: {severity: warning}
        annotations:
          summary: The certificate of node {{ $labels.node }} of cluster {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}
          description: Replace the certificate files given by the node's --tls flag. No restart is needed.
      - alert: PaxbenchAuthorityExpires
        expr: (paxbench_certificate_authority_until_seconds > 0) - time() < 30 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: The certificate authority of node {{ $labels.node }} of cluster {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}
          description: Follow "Replace the authority" in docs/operate/security.md. No restart is needed.
      - alert: PaxbenchCertificateProblem
        expr: paxbench_certificate_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} has an invalid certificate, or refuses its renewal
          description: "Run 'paxbench status' to see why, and correct the files. Do not restart the node before that."
      - alert: PaxbenchBusy
        expr: sum by (job, namespace, cluster) (rate(paxbench_busy_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.cluster }} rejects commands because its queues are full
          description: The load exceeds the cluster's capacity. Rejected commands were not executed, so clients can back off and retry safely.
