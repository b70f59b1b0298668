# For Prometheus' rule_files. docs/guides/monitor.md says what to do about each alert.
groups:
  - name: shardkv
    rules:
      - alert: ShardKVRecordsLost
        expr: shardkv_emptied_shards > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} shards may have lost acknowledged writes, says {{ $labels.instance }}: see shardkv status"
      # A target is a node if it has been one in the last week, whatever the name of its job.
      - alert: ShardKVNodeDown
        expr: up{job="shardkv"} == 0 or (up == 0 and on (job, instance) max_over_time(shardkv_uptime_seconds[1w]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      # This also fires if service discovery has dropped all targets.
      - alert: ShardKVClusterDown
        expr: count by (job) (max_over_time(shardkv_uptime_seconds[1d])) unless count by (job) (shardkv_uptime_seconds)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "no node of {{ $labels.job }} answers"
      - alert: ShardKVCrashLoop
        expr: resets(shardkv_uptime_seconds[20m]) >= 3
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 20 minutes"
      # A node that is shut down hands its shards over, which is no failover.
      - alert: ShardKVFailover
        expr: max by (job) (increase(shardkv_events_total{kind="failover"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "shards have failed over: the events of shardkv status name the node and the cause"
      - alert: ShardKVUnderReplicated
        expr: shardkv_under_replicated_shards > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} shards of {{ $labels.instance }} lack a replica"
      - alert: ShardKVNotReady
        expr: shardkv_ready == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready: it is still copying its shards, or cannot serve"
      # Every node reports the problems of the whole cluster, so these alerts leave out the instance.
      - alert: ShardKVNetwork
        expr: max by (job, kind, nodes) (shardkv_problem{kind=~"link_down|cannot_connect|link_unstable|minority"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the network of {{ $labels.nodes }} fails ({{ $labels.kind }})"
      - alert: ShardKVEtcdMemberDown
        expr: max by (job, member, address) (shardkv_etcd_member_up) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "etcd's member {{ $labels.member }} at {{ $labels.address }} is down"
      - alert: ShardKVSinglePointOfFailure
        expr: max by (job) (shardkv_problem{kind="single_point_of_failure"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "one more failure can stop writes: see shardkv status"
      - alert: ShardKVCertificateExpires
        expr: shardkv_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "a certificate of {{ $labels.source }} on {{ $labels.instance }} expires within two weeks"
      - alert: ShardKVBackupsBehind
        expr: max by (job) (shardkv_problem{kind="backups_behind"})
        labels: { severity: warning }
        annotations:
          summary: "the continuous backups are over five minutes behind"
      # This suits daily backups. A cluster without any backup gets as long from its start.
      - alert: ShardKVBackupOverdue
        expr: >
          (time() - max by (job) (shardkv_last_backup_timestamp_seconds > 0) or max by (job) (shardkv_uptime_seconds))
            > 26 * 3600
        labels: { severity: warning }
        annotations:
          summary: "there has been no good backup for {{ $value | humanizeDuration }}"
      - alert: ShardKVMemoryNearlyFull
        expr: shardkv_memory_limited_bytes / (shardkv_memory_limit_bytes > 0) > 0.9
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of --max-memory; at the limit it refuses writes"
      - alert: ShardKVDatabaseNearlyFull
        expr: max by (job, database) (shardkv_database_memory_bytes / shardkv_database_memory_limit_bytes) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Redis database {{ $labels.database }} has used {{ $value | humanizePercentage }} of its memory limit"
      - alert: ShardKVDiskBehind
        expr: shardkv_log_healthy == 0 or shardkv_log_backlog_seconds > 5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "the disk of {{ $labels.instance }} lacks records"
      - alert: ShardKVDiskNearlyFull
        expr: shardkv_disk_free_bytes / (shardkv_disk_bytes > 0) < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} are free"
      - alert: ShardKVDiskSlow
        expr: rate(shardkv_log_flush_seconds_sum[2m]) / rate(shardkv_log_flush_seconds_count[2m]) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "a flush of the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
      - alert: ShardKVDiskDamaged
        expr: max by (job, nodes) (shardkv_problem{kind="disk_damaged"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.nodes }} has found damage on its disk"
      - alert: ShardKVMapRefused
        expr: shardkv_map_refused == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses the newest shard map"
      - alert: ShardKVClockDiffers
        expr: abs(shardkv_clock_offset_seconds) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.peer }} is {{ $value }} s away from that of {{ $labels.instance }}"
      - alert: ShardKVConnectionLimit
        expr: >
          sum without (limit) (increase(shardkv_connections_ended_total{limit="connections"}[5m])) > 0
            or shardkv_connections >= (shardkv_connections_limit > 0) - shardkv_connections_reserved
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} turns clients away at --max-connections"
      - alert: ShardKVExpensiveCalls
        expr: sum without (kind) (increase(shardkv_events_total{kind="slow_call"}[10m])) >= 10
        labels: { severity: warning }
        annotations:
          summary: "single calls keep holding up an event loop of {{ $labels.instance }}: see shardkv top"
      - alert: ShardKVShedsLoad
        expr: rate(shardkv_shed_requests_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value }} requests a second because it is overloaded"
      - alert: ShardKVErrors
        # The errors that are not the caller's own. A single failover does not last for five minutes.
        expr: >
          sum by (instance, port, code) (rate(shardkv_request_errors_total{
            code=~"INTERNAL|DATA_LOSS|RESOURCE_EXHAUSTED|UNKNOWN|UNAVAILABLE|DEADLINE_EXCEEDED|TRYAGAIN|INDETERMINATE|OOM"
          }[2m])) > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} answers {{ $value }} calls a second with {{ $labels.code }}"
      - alert: ShardKVSlow
        # Redis commands are in capitals. Those that wait on purpose, or visit all keys, are left out.
        expr: >
          histogram_quantile(0.99, sum by (instance, port, method, le) (rate(shardkv_request_seconds_bucket{
            method=~"Get|Set|Delete|Increment|Touch|Transact|Run|[A-Z_]+", method!~"BLPOP|WAIT|KEYS|FLUSH.*|.*SUBSCRIBE"
          }[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the p99 of {{ $labels.method }} on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
      - alert: ShardKVLoopBusy
        expr: max by (instance) (rate(shardkv_loop_busy_seconds_total[5m])) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "an event loop of {{ $labels.instance }} is busy for {{ $value | humanizePercentage }} of the time"
      - alert: ShardKVTokensDiffer
        expr: max by (job, nodes) (shardkv_problem{kind="tokens_differ"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the tokens of {{ $labels.nodes }} differ from those of the other nodes"
      - alert: ShardKVCriticalProblem
        expr: max by (job, kind, nodes) (shardkv_problem{severity="critical"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "shardkv status names the problem {{ $labels.kind }}"
      - alert: ShardKVProblem
        expr: max by (job, kind, nodes) (shardkv_problem{severity="warning"})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "shardkv status names the problem {{ $labels.kind }}"
