# Alerting rules for Prometheus. Add this file to rule_files.
#
# Every node reports the problems of the whole cluster, so the rules on shardkv_problem drop the instance label.
# scripts/generate.sh turns the rules and their comments into docs/reference/alerts.md.
groups:
  - name: shardkv
    rules:
      # A recovery may have lost acknowledged writes. The alert fires until you acknowledge the loss.
      # Action: [Restore the data and acknowledge the loss](docs/guides/disaster-recovery.md#restore-lost-writes).
      - alert: ShardKVRecordsLost
        expr: shardkv_emptied_shards > 0
        labels: { severity: critical }
        annotations:
          summary: >-
            {{ $labels.instance }} reports that {{ $value }} shards may have lost acknowledged writes. Run shardkv
            status

      # Prometheus cannot scrape a node. A target counts as a node if its job is named `shardkv`, or if it has exported
      # ShardKV metrics in the last week.
      # Action: [Restart or replace the node](docs/guides/troubleshooting.md#when-a-node-dies). Do not stop any other
      # node in the meantime.
      - alert: ShardKVNodeDown
        expr: up{job="shardkv"} == 0 or (up == 0 and on (job, instance) max_over_time(shardkv_uptime_seconds[1w]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} is not responding"

      # Prometheus cannot scrape any node, or service discovery has dropped all targets. If you have retired the
      # cluster, the alert resolves after one day.
      # Action: Check the hosts, and the network between Prometheus and the hosts. See
      # [Troubleshooting](docs/guides/troubleshooting.md).
      - alert: ShardKVClusterDown
        expr: count by (job) (max_over_time(shardkv_uptime_seconds[1d])) unless count by (job) (shardkv_uptime_seconds)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node in cluster {{ $labels.job }} is responding"

      # A node has crashed or was killed at least three times in 20 minutes. Clean restarts do not count.
      # Action: Read the [node's log](docs/guides/monitor.md#logs) with `journalctl -u shardkv@NODE`. Check
      # `journalctl -k` for the kernel's OOM killer.
      - alert: ShardKVCrashLoop
        expr: resets(shardkv_since_crash_seconds[20m]) >= 3
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} crashed {{ $value }} times in 20 minutes"

      # Shards have failed over in the last 15 minutes. The handover during a graceful shutdown does not count as a
      # failover.
      # Action: Find the cause in the [recent events](docs/guides/monitor.md#events) of `shardkv status`.
      - alert: ShardKVFailover
        expr: max by (job) (increase(shardkv_events_total{kind="failover"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Shards have failed over. Run shardkv status to see the node and the cause"

      # Shards are missing a replica that the shard map assigns to them.
      # Action: Find the failed node with `shardkv status`.
      # [Restart or replace the node](docs/guides/troubleshooting.md#when-a-node-dies). Do not stop any other node in
      # the meantime.
      - alert: ShardKVUnderReplicated
        expr: shardkv_under_replicated_shards > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} shards on {{ $labels.instance }} are under-replicated"

      # A node is running, but is still copying shards or cannot serve requests.
      # Action: Request `/readyz` on the node's admin port to see the reason. See
      # [Readiness](docs/guides/monitor.md#readiness).
      - alert: ShardKVNotReady
        expr: shardkv_ready == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} is not ready: it is still copying shards, or cannot serve requests"

      # Connections between nodes are down or unstable, or most nodes are unreachable.
      # Action: Run `shardkv status` to identify the nodes, and
      # [check the network](docs/guides/troubleshooting.md#when-the-network-fails).
      - alert: ShardKVNetwork
        expr: max by (job, kind, nodes) (shardkv_problem{kind=~"link_down|cannot_connect|link_unstable|minority"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Network failure affecting {{ $labels.nodes }} ({{ $labels.kind }})"

      # An etcd member is not responding to any node, or has no leader.
      # Action: Restart the member, or [replace its host](docs/guides/change-hosts.md#replace-a-node). Do not stop any
      # other etcd host in the meantime.
      - alert: ShardKVEtcdMemberDown
        expr: max by (job, member, address) (shardkv_etcd_member_up) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "etcd member {{ $labels.member }} at {{ $labels.address }} is down"

      # The cluster would not tolerate the loss of a particular host, zone or etcd member.
      # Action: Run `shardkv status` and follow the remedy that it prints. See
      # [Fault tolerance](docs/guides/monitor.md#fault-tolerance).
      - alert: ShardKVSinglePointOfFailure
        expr: max by (job) (shardkv_problem{kind="single_point_of_failure"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "One more failure can stop writes. Run shardkv status"

      # A certificate that a node depends on expires within 14 days, or has already expired.
      # Action: [Renew the certificates](docs/guides/security.md#renew-certificates).
      - alert: ShardKVCertificateExpires
        expr: shardkv_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate from {{ $labels.source }} on {{ $labels.instance }} expires within 14 days"

      # Continuous backups cannot restore the state of 5 minutes ago.
      # Action: Run `journalctl -u shardkv-backup` on the
      # [backup host](docs/guides/backup-and-restore.md#schedule-backups). Look for a failing off-site copy, a full
      # volume, or a gap in the backups.
      - alert: ShardKVBackupsBehind
        expr: max by (job) (shardkv_problem{kind="backups_behind"})
        labels: { severity: warning }
        annotations:
          summary: "Continuous backups are more than 5 minutes behind"

      # The last good backup is more than 26 hours old, or the cluster has run for that long without any backup. The
      # threshold suits daily backups.
      # Action: Check `journalctl -u shardkv-backup`, or
      # [schedule backups](docs/guides/backup-and-restore.md#schedule-backups).
      - alert: ShardKVBackupOverdue
        expr: >
          (time() - max by (job) (shardkv_last_backup_timestamp_seconds > 0) or max by (job) (shardkv_uptime_seconds))
            > 26 * 3600
        labels: { severity: warning }
        annotations:
          summary: "No successful backup for {{ $value | humanizeDuration }}"

      # Records use more than 90% of their share of `--max-memory`. At the limit, the node rejects writes.
      # Action: Add a node, raise `--max-memory`, or [free memory](docs/guides/troubleshooting.md#when-memory-is-full).
      - alert: ShardKVMemoryNearlyFull
        expr: shardkv_memory_limited_bytes / (shardkv_memory_limit_bytes > 0) > 0.9
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: >-
            Node {{ $labels.instance }} is using {{ $value | humanizePercentage }} of its memory for records. At 100% it
            rejects writes

      # A Redis database uses more than 90% of its memory limit. At the limit, the database rejects new data.
      # Action: [Delete keys or raise the limit](docs/guides/troubleshooting.md#when-a-redis-database-is-full).
      - alert: ShardKVDatabaseNearlyFull
        expr: max by (job, database) (shardkv_database_memory_bytes / shardkv_database_memory_limit_bytes) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            Redis database {{ $labels.database }} is using {{ $value | humanizePercentage }} of its memory limit

      # Records are missing from a node's disk, or the write-ahead log is more than 5 seconds behind.
      # Action: [Free space or check the disk](docs/guides/troubleshooting.md#when-a-disk-fails-or-is-full). Do not stop
      # any other node in the meantime.
      - alert: ShardKVDiskBehind
        expr: shardkv_log_healthy == 0 or shardkv_log_backlog_seconds > 5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} has records that are not on disk"

      # Less than 10% of the data directory's file system is free.
      # Action: [Free disk space](docs/guides/troubleshooting.md#when-a-disk-fails-or-is-full), and check what else uses
      # the disk.
      - alert: ShardKVDiskNearlyFull
        expr: shardkv_disk_free_bytes / (shardkv_disk_bytes > 0) < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk on {{ $labels.instance }} has only {{ $value | humanizePercentage }} free space"

      # The average fsync takes more than 50 ms.
      # Action: [Check the disk](docs/guides/troubleshooting.md#when-a-disk-fails-or-is-full), and check what else uses
      # it.
      - alert: ShardKVDiskSlow
        expr: rate(shardkv_log_flush_seconds_sum[2m]) / rate(shardkv_log_flush_seconds_count[2m]) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Average fsync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"

      # A node has found a damaged file, or its disk was rolled back.
      # Action: [Check the disk](docs/guides/troubleshooting.md#when-a-file-is-damaged). Replace the disk if the damage
      # recurs.
      - alert: ShardKVDiskDamaged
        expr: max by (job, nodes) (shardkv_problem{kind="disk_damaged"})
        labels: { severity: warning }
        annotations:
          summary: "Damaged data was found on the disk of {{ $labels.nodes }}"

      # The newest shard map is invalid, so the node keeps using the previous map.
      # Action: Run `shardkv shardmap check FILE`, and correct the [shard map](docs/reference/shard-map.md).
      - alert: ShardKVMapRefused
        expr: shardkv_map_refused == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} rejected the newest shard map"

      # The clocks of two nodes differ by more than 2 seconds.
      # Action: Start the NTP service on the host whose clock is wrong. See
      # [Clocks](docs/concepts/consistency.md#clocks).
      - alert: ShardKVClockDiffers
        expr: abs(shardkv_clock_offset_seconds) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Clock skew between {{ $labels.peer }} and {{ $labels.instance }} is {{ $value }} seconds"

      # A node is at its limit of client connections, or has rejected connections in the last 5 minutes.
      # Action: Look for a client that leaks connections, or raise
      # [`--max-connections`](docs/reference/server-options.md).
      - alert: ShardKVConnectionLimit
        expr: >
          sum without (limit) (increase(shardkv_connections_ended_total{limit="connections"}[5m])) > 0
            or shardkv_connections >= (shardkv_connections_limit > 0) - shardkv_connections_reserved
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} has reached --max-connections and is rejecting clients"

      # Individual requests have blocked an event loop at least 10 times in 10 minutes.
      # Action: Find the command, key and client with
      # [`shardkv top`](docs/guides/monitor.md#find-hot-keys-busy-clients-and-slow-requests).
      - alert: ShardKVExpensiveCalls
        expr: sum without (kind) (increase(shardkv_events_total{kind="slow_call"}[10m])) >= 10
        labels: { severity: warning }
        annotations:
          summary: "Expensive requests keep blocking an event loop on {{ $labels.instance }}. Run shardkv top"

      # A node is overloaded, and rejects some requests so that it can serve the rest in time.
      # Action: Find the busiest client with
      # [`shardkv top`](docs/guides/monitor.md#find-hot-keys-busy-clients-and-slow-requests). To add capacity, raise
      # `--threads` or add a node.
      - alert: ShardKVShedsLoad
        expr: rate(shardkv_shed_requests_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} is overloaded and is rejecting {{ $value }} requests per second"

      # More than 0.2 requests per second fail with a server-side error. A single failover is too short to trigger this
      # alert.
      # Action: For `RESOURCE_EXHAUSTED` or `OOM`, check memory and load. For `INTERNAL` or `DATA_LOSS`, read the node's
      # log and report the bug. For other [errors](docs/guides/clients.md#errors), run `shardkv status`.
      - alert: ShardKVErrors
        expr: >
          sum by (instance, port, code) (rate(shardkv_request_errors_total{
            code=~"INTERNAL|DATA_LOSS|RESOURCE_EXHAUSTED|UNKNOWN|UNAVAILABLE|DEADLINE_EXCEEDED|TRYAGAIN|INDETERMINATE|OOM"
          }[2m])) > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} requests per second on {{ $labels.instance }} are failing with {{ $labels.code }}"

      # The p99 latency of a method exceeds 100 ms. Uppercase methods are Redis commands. Commands that block by design
      # or visit all keys are excluded.
      # Action: Find the cause with
      # [`shardkv top`](docs/guides/monitor.md#find-hot-keys-busy-clients-and-slow-requests). The delay can also come
      # from a backlog in a Redis client's own pipeline.
      - alert: ShardKVSlow
        expr: >
          histogram_quantile(0.99, sum by (instance, port, method, le) (rate(shardkv_request_seconds_bucket{
            method=~"Get|Set|Delete|Increment|Touch|Transact|Run|[A-Z_]+", method!~"BLPOP|WAIT|KEYS|FLUSH.*|.*SUBSCRIBE"
          }[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: >-
            The p99 latency of {{ $labels.method }} on {{ $labels.instance }} is {{ $value | humanizeDuration }}

      # An event loop is busy more than 80% of the time.
      # Action: Find the busiest client with
      # [`shardkv top`](docs/guides/monitor.md#find-hot-keys-busy-clients-and-slow-requests). To add capacity, raise
      # `--threads` or add a node.
      - alert: ShardKVLoopBusy
        expr: max by (instance) (rate(shardkv_loop_busy_seconds_total[5m])) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "An event loop on {{ $labels.instance }} is busy {{ $value | humanizePercentage }} of the time"

      # Some nodes have a different tokens file, or run without `--tokens`.
      # Action: [Distribute the tokens file to all hosts](docs/guides/security.md#check-that-every-node-has-the-change).
      - alert: ShardKVTokensDiffer
        expr: max by (job, nodes) (shardkv_problem{kind="tokens_differ"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The tokens on {{ $labels.nodes }} differ from those on the other nodes"

      # The cluster reports a critical problem: requests are failing, or data is at risk.
      # Action: Run `shardkv status` and follow the remedy that it prints. See the
      # [list of problems](docs/reference/problems.md).
      - alert: ShardKVCriticalProblem
        expr: max by (job, kind, nodes) (shardkv_problem{severity="critical"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster reports the problem {{ $labels.kind }}. Run shardkv status"

      # The cluster reports a warning that needs attention.
      # Action: Run `shardkv status` and follow the remedy that it prints. See the
      # [list of problems](docs/reference/problems.md).
      - alert: ShardKVProblem
        expr: max by (job, kind, nodes) (shardkv_problem{severity="warning"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The cluster reports the problem {{ $labels.kind }}. Run shardkv status"
