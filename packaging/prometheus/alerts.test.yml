# promtool test rules packaging/prometheus/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="shardkv", instance="a"}'
        values: "1 1 0x10"
      - series: 'shardkv_memory_limited_bytes{instance="b"}'
        values: "95x20"
      - series: 'shardkv_memory_limit_bytes{instance="b"}'
        values: "100x20"
      - series: 'shardkv_database_memory_bytes{instance="b", database="1"}'
        values: "95x20"
      - series: 'shardkv_database_memory_limit_bytes{instance="b", database="1"}'
        values: "100x20"
      # Without a limit nothing can be full.
      - series: 'shardkv_database_memory_bytes{instance="b", database="2"}'
        values: "95x20"
      - series: 'shardkv_memory_limited_bytes{instance="c"}'
        values: "95x20"
      - series: 'shardkv_memory_limit_bytes{instance="c"}'
        values: "0x20"
      - series: 'shardkv_request_seconds_bucket{instance="a", port="grpc", method="Get", le="0.1"}'
        values: "0x20"
      - series: 'shardkv_request_seconds_bucket{instance="a", port="grpc", method="Get", le="0.25"}'
        values: "0+100x20"
      - series: 'shardkv_request_seconds_bucket{instance="a", port="grpc", method="Get", le="+Inf"}'
        values: "0+100x20"
    alert_rule_test:
      - eval_time: 1m
        alertname: ShardKVNodeDown
      - eval_time: 5m
        alertname: ShardKVNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: shardkv, instance: a }
            exp_annotations: { summary: "Node a is not responding" }
      - eval_time: 10m
        alertname: ShardKVMemoryNearlyFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: b }
            exp_annotations:
              summary: "Node b is using 95% of its memory for records. At 100% it rejects writes"
      - eval_time: 10m
        alertname: ShardKVDatabaseNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, database: "1" }
            exp_annotations: { summary: "Redis database 1 is using 95% of its memory limit" }
      - eval_time: 15m
        alertname: ShardKVSlow
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, port: grpc, method: Get }
            exp_annotations: { summary: "The p99 latency of Get on a is 248.5ms" }
  - interval: 1m
    input_series:
      # Two nodes report one problem.
      - series: 'shardkv_problem{instance="a", kind="link_down", severity="warning", nodes="n1"}'
        values: "1x20"
      - series: 'shardkv_problem{instance="b", kind="link_down", severity="warning", nodes="n1"}'
        values: "1x20"
      - series: 'shardkv_problem{instance="a", kind="registry_fails", severity="critical", nodes="n1,n2"}'
        values: "1x20"
      - series: 'shardkv_problem{instance="a", kind="records_lost", severity="notice", nodes="n1"}'
        values: "1x20"
      - series: 'shardkv_certificate_expiry_timestamp_seconds{instance="a", source="ca.pem"}'
        values: "86400x20"
      - series: 'shardkv_certificate_expiry_timestamp_seconds{instance="a", source="n1.pem"}'
        values: "8640000x20"
    alert_rule_test:
      - eval_time: 2m
        alertname: ShardKVNetwork
        exp_alerts:
          - exp_labels: { severity: warning, kind: link_down, nodes: n1 }
            exp_annotations: { summary: "Network failure affecting n1 (link_down)" }
      - eval_time: 2m
        alertname: ShardKVCriticalProblem
        exp_alerts:
          - exp_labels: { severity: critical, kind: registry_fails, nodes: "n1,n2" }
            exp_annotations: { summary: "The cluster reports the problem registry_fails. Run shardkv status" }
      - eval_time: 20m
        alertname: ShardKVProblem
        exp_alerts:
          - exp_labels: { severity: warning, kind: link_down, nodes: n1 }
            exp_annotations: { summary: "The cluster reports the problem link_down. Run shardkv status" }
      - eval_time: 2m
        alertname: ShardKVCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, source: ca.pem }
            exp_annotations: { summary: "A certificate from ca.pem on a expires within 14 days" }
  - interval: 1m
    input_series:
      # A member is up while any node reaches it.
      - series: 'shardkv_etcd_member_up{instance="a", member="e1", address="h1:2379"}'
        values: "0x20"
      - series: 'shardkv_etcd_member_up{instance="b", member="e1", address="h1:2379"}'
        values: "1x5 0x14"
      - series: 'shardkv_problem{instance="a", kind="single_point_of_failure", severity="notice"}'
        values: "1x20"
    alert_rule_test:
      - eval_time: 4m
        alertname: ShardKVEtcdMemberDown
      - eval_time: 10m
        alertname: ShardKVEtcdMemberDown
        exp_alerts:
          - exp_labels: { severity: warning, member: e1, address: "h1:2379" }
            exp_annotations: { summary: "etcd member e1 at h1:2379 is down" }
      - eval_time: 20m
        alertname: ShardKVSinglePointOfFailure
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "One more failure can stop writes. Run shardkv status" }
  - interval: 5m
    input_series:
      - series: 'shardkv_last_backup_timestamp_seconds{job="stopped", instance="a"}'
        values: "60x400"
      # The newest report counts, however long the nodes have run.
      - series: 'shardkv_last_backup_timestamp_seconds{job="regular", instance="b"}'
        values: "60x400"
      - series: 'shardkv_last_backup_timestamp_seconds{job="regular", instance="c"}'
        values: "60+300x400"
      - series: 'shardkv_uptime_seconds{job="regular", instance="c"}'
        values: "0+300x400"
      - series: 'shardkv_last_backup_timestamp_seconds{job="never", instance="d"}'
        values: "0x400"
      - series: 'shardkv_uptime_seconds{job="never", instance="d"}'
        values: "0+300x400"
    alert_rule_test:
      - eval_time: 25h
        alertname: ShardKVBackupOverdue
      - eval_time: 27h
        alertname: ShardKVBackupOverdue
        exp_alerts:
          - exp_labels: { severity: warning, job: stopped }
            exp_annotations: { summary: "No successful backup for 1d 2h 59m 0s" }
          - exp_labels: { severity: warning, job: never }
            exp_annotations: { summary: "No successful backup for 1d 3h 0m 0s" }
  - interval: 1m
    input_series:
      # A Redis backlog, beside a command that waits on purpose.
      - series: 'shardkv_request_seconds_bucket{instance="a", port="redis", method="SET", le="1"}'
        values: "0x20"
      - series: 'shardkv_request_seconds_bucket{instance="a", port="redis", method="SET", le="+Inf"}'
        values: "0+100x20"
      - series: 'shardkv_request_seconds_bucket{instance="a", port="redis", method="BLPOP", le="1"}'
        values: "0x20"
      - series: 'shardkv_request_seconds_bucket{instance="a", port="redis", method="BLPOP", le="+Inf"}'
        values: "0+100x20"
      - series: 'shardkv_request_errors_total{instance="a", port="redis", method="SET", code="TRYAGAIN"}'
        values: "0+120x20"
      - series: 'shardkv_request_errors_total{instance="a", port="redis", method="SET", code="INDETERMINATE"}'
        values: "0+120x20"
      - series: 'shardkv_request_errors_total{instance="a", port="redis", method="SET", code="OOM"}'
        values: "0+120x20"
      - series: 'shardkv_request_errors_total{instance="a", port="grpc", method="Set", code="UNAVAILABLE"}'
        values: "0+120x20"
      # A caller's own mistake, and one failover.
      - series: 'shardkv_request_errors_total{instance="a", port="redis", method="GET", code="WRONGTYPE"}'
        values: "0+120x20"
      - series: 'shardkv_request_errors_total{instance="a", port="native", method="Set", code="UNAVAILABLE"}'
        values: "0x9 9000x10"
      - series: 'shardkv_loop_busy_seconds_total{instance="a", loop="0"}'
        values: "0+54x20"
      - series: 'shardkv_loop_busy_seconds_total{instance="a", loop="1"}'
        values: "0+6x20"
    alert_rule_test:
      - eval_time: 15m
        alertname: ShardKVSlow
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, port: redis, method: SET }
            exp_annotations: { summary: "The p99 latency of SET on a is 1s" }
      - eval_time: 15m
        alertname: ShardKVErrors
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, port: redis, code: TRYAGAIN }
            exp_annotations: { summary: "2 requests per second on a are failing with TRYAGAIN" }
          - exp_labels: { severity: warning, instance: a, port: redis, code: INDETERMINATE }
            exp_annotations: { summary: "2 requests per second on a are failing with INDETERMINATE" }
          - exp_labels: { severity: warning, instance: a, port: redis, code: OOM }
            exp_annotations: { summary: "2 requests per second on a are failing with OOM" }
          - exp_labels: { severity: warning, instance: a, port: grpc, code: UNAVAILABLE }
            exp_annotations: { summary: "2 requests per second on a are failing with UNAVAILABLE" }
      - eval_time: 15m
        alertname: ShardKVLoopBusy
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "An event loop on a is busy 90% of the time" }
  - interval: 1m
    input_series:
      - series: 'shardkv_problem{job="kv", instance="a", kind="tokens_differ", severity="warning", nodes="n3"}'
        values: "1x5"
    alert_rule_test:
      - eval_time: 1m
        alertname: ShardKVTokensDiffer
      - eval_time: 3m
        alertname: ShardKVTokensDiffer
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, nodes: n3 }
            exp_annotations: { summary: "The tokens on n3 differ from those on the other nodes" }
  - interval: 1m
    input_series:
      - series: 'shardkv_problem{job="kv", instance="a", kind="backups_behind", severity="warning"}'
        values: "_x5 1x5"
    alert_rule_test:
      - eval_time: 4m
        alertname: ShardKVBackupsBehind
      - eval_time: 6m
        alertname: ShardKVBackupsBehind
        exp_alerts:
          - exp_labels: { severity: warning, job: kv }
            exp_annotations: { summary: "Continuous backups are more than 5 minutes behind" }
  # A cluster dies whose job has another name. Other programs are none of its business.
  - interval: 1m
    input_series:
      - series: 'up{job="kv", instance="a"}'
        values: "1x4 0x200"
      - series: 'shardkv_uptime_seconds{job="kv", instance="a"}'
        values: "60+60x4 stale"
      - series: 'up{job="kv", instance="another program"}'
        values: "0x200"
    alert_rule_test:
      - eval_time: 4m
        alertname: ShardKVClusterDown
      - eval_time: 7m
        alertname: ShardKVClusterDown
        exp_alerts:
          - exp_labels: { severity: critical, job: kv }
            exp_annotations:
              summary: "No node in cluster kv is responding"
      - eval_time: 3h
        alertname: ShardKVNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: a }
            exp_annotations:
              summary: "Node a is not responding"
  # One node crashes every two minutes, and answers every scrape. Another is restarted as often, and crashes once.
  - interval: 1m
    input_series:
      - series: 'shardkv_uptime_seconds{job="kv", instance="a"}'
        values: "900 960 30 90 30 90 30 90"
      - series: 'shardkv_since_crash_seconds{job="kv", instance="a"}'
        values: "Inf Inf 30 90 30 90 30 90"
      - series: 'shardkv_uptime_seconds{job="kv", instance="b"}'
        values: "900 20 80 20 80 20 80 20"
      - series: 'shardkv_since_crash_seconds{job="kv", instance="b"}'
        values: "Inf Inf Inf Inf Inf Inf Inf 20"
      - series: 'shardkv_events_total{job="kv", instance="b", kind="failover"}'
        values: "0 0 1 1 2 2 3x30"
      - series: 'shardkv_events_total{job="kv", instance="a", kind="shutdown"}'
        values: "0 1"
    alert_rule_test:
      - eval_time: 1m
        alertname: ShardKVFailover
      - eval_time: 3m
        alertname: ShardKVFailover
        exp_alerts:
          - exp_labels: { severity: warning, job: kv }
            exp_annotations:
              summary: "Shards have failed over. Run shardkv status to see the node and the cause"
      - eval_time: 30m
        alertname: ShardKVFailover
      - eval_time: 5m
        alertname: ShardKVCrashLoop
      - eval_time: 7m
        alertname: ShardKVCrashLoop
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: a }
            exp_annotations:
              summary: "Node a crashed 3 times in 20 minutes"
  # The connections are used up for a while. Later a burst between two scrapes is turned away.
  - interval: 1m
    input_series:
      - series: 'shardkv_connections{job="kv", instance="a"}'
        values: "50x4 90x4 50x20"
      - series: 'shardkv_connections_limit{job="kv", instance="a"}'
        values: "100x30"
      - series: 'shardkv_connections_reserved{job="kv", instance="a"}'
        values: "10x30"
      - series: 'shardkv_connections_ended_total{job="kv", instance="a", limit="connections"}'
        values: "0x19 7x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: ShardKVConnectionLimit
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: a }
            exp_annotations:
              summary: "Node a has reached --max-connections and is rejecting clients"
      - eval_time: 15m
        alertname: ShardKVConnectionLimit
      - eval_time: 22m
        alertname: ShardKVConnectionLimit
        exp_alerts:
          - exp_labels: { severity: critical, job: kv, instance: a }
            exp_annotations:
              summary: "Node a has reached --max-connections and is rejecting clients"
  # A slow and nearly full disk, beside a node without one; and slow scripts.
  - interval: 1m
    input_series:
      - series: 'shardkv_disk_bytes{job="kv", instance="a"}'
        values: "100x10"
      - series: 'shardkv_disk_free_bytes{job="kv", instance="a"}'
        values: "5x10"
      - series: 'shardkv_disk_bytes{job="kv", instance="b"}'
        values: "0x10"
      - series: 'shardkv_disk_free_bytes{job="kv", instance="b"}'
        values: "0x10"
      - series: 'shardkv_log_flush_seconds_sum{job="kv", instance="a"}'
        values: "0+8x10"
      - series: 'shardkv_log_flush_seconds_count{job="kv", instance="a"}'
        values: "0+100x10"
      - series: 'shardkv_events_total{job="kv", instance="a", kind="slow_call"}'
        values: "0+2x10"
    alert_rule_test:
      - eval_time: 9m
        alertname: ShardKVDiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: a }
            exp_annotations:
              summary: "The disk on a has only 5% free space"
      - eval_time: 9m
        alertname: ShardKVDiskSlow
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: a }
            exp_annotations:
              summary: "Average fsync latency on a is 80ms"
      - eval_time: 2m
        alertname: ShardKVExpensiveCalls
      - eval_time: 9m
        alertname: ShardKVExpensiveCalls
        exp_alerts:
          - exp_labels: { severity: warning, job: kv, instance: a }
            exp_annotations:
              summary: "Expensive requests keep blocking an event loop on a. Run shardkv top"
