import KVDiskLog
import KVMetadata
import KVNode
import KVRedisLua
import KVShardMap
import KVStatus
import KVTLS
import KVWire

extension MetricsSnapshot {
    private static let states: [(state: ShardState, name: String)] = [
        (.serving, "serving"), (.joining, "joining"), (.leaving, "leaving"), (.waiting, "waiting"),
    ]

    /// The node's metrics in Prometheus' text format. `problems` and `tolerance` describe the whole cluster.
    func metrics(problems: [Problem], tolerance: FaultTolerance? = nil) -> String {
        var text = MetricsText()
        text.add(
            "shardkv_build_info",
            "Always 1. The label contains the server version.",
            by: "version",
            [(status.serverVersion, 1)]
        )
        text.add("shardkv_uptime_seconds", "Time since the server started.", Double(status.uptimeMilliseconds) / 1000)
        text.add(
            "shardkv_since_crash_seconds",
            "Time since the server started, if its previous process crashed or was killed. Otherwise +Inf.",
            followsCrash ? Double(status.uptimeMilliseconds) / 1000 : .infinity
        )
        text.add(
            "shardkv_ready",
            "1 if the node is ready (/readyz returns 200), otherwise 0.",
            readiness.isReady ? 1 : 0
        )
        Self.add(problems, to: &text)
        if let tolerance { Self.add(tolerance, to: &text) }
        text.add(
            "shardkv_events_total",
            "Events observed by this node, such as failovers and restarts of other nodes.",
            .counter,
            by: "kind",
            NodeEvent.Kind.allCases.filter { $0 != .other }.map { ($0.rawValue, Double(eventCounts[$0] ?? 0)) }
        )
        addEtcdMembers(to: &text)
        if let settings = status.settings { Self.add(settings, to: &text) }
        addCertificates(to: &text)
        text.add("shardkv_connections", "Open connections of clients and other nodes.", Double(connectionCount))
        text.add(
            "shardkv_dropped_log_lines_total",
            "Log lines dropped because they could not be written to standard error.",
            .counter,
            by: "stream",
            [("stderr", Double(LogQueue.standardError.droppedCount))]
        )
        addConnections(to: &text)
        addRequests(to: &text)
        addMemory(to: &text)
        addDatabases(to: &text)
        addScripts(to: &text)
        addShards(to: &text)
        addReplication(to: &text)
        let host = status.host ?? HostUsage()
        text.add(
            "shardkv_disk_bytes",
            "Size of the data directory's file system, or 0 if there is none or the size is unknown.",
            Double(host.diskBytes)
        )
        text.add(
            "shardkv_disk_free_bytes",
            "Free space on the data directory's file system.",
            Double(host.diskFreeBytes)
        )
        if let log { Self.add(log, to: &text) }
        return text.text
    }

    private static func add(_ problems: [Problem], to text: inout MetricsText) {
        let count = problems.count { $0.severity != .notice }
        text.add(
            "shardkv_problems",
            "Number of cluster problems that shardkv status reports, excluding notices.",
            Double(count)
        )
        text.describe("shardkv_problem", "Number of cluster problems, by kind, severity and affected nodes.", .gauge)
        let groups = Dictionary(grouping: problems) {
            [$0.kind.rawValue, $0.severity.rawValue, $0.nodes.sorted(by: NaturalOrder.precedes).joined(separator: ",")]
        }
        for (values, group) in groups.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            let labels = zip(["kind", "severity", "nodes"], values).map { (name: $0, value: $1) }
            text.sample("shardkv_problem", labels, value: Double(group.count))
        }
    }

    private static func add(_ tolerance: FaultTolerance, to text: inout MetricsText) {
        text.add(
            "shardkv_survives_loss",
            "1 if the cluster would accept all writes after losing any one process, host or zone, otherwise 0.",
            by: "scope",
            tolerance.scopes.map { ($0.rawValue, tolerance.survives($0) ? 1 : 0) }
        )
    }

    private func addScripts(to text: inout MetricsText) {
        let count = Double(scripts.scripts)
        let seconds = Double(scripts.nanoseconds) / 1e9
        text.add("shardkv_scripts_total", "Lua scripts compiled or executed.", count, kind: .counter)
        text.add(
            "shardkv_script_seconds_total",
            "Time that event loops spent waiting for Lua scripts.",
            seconds,
            kind: .counter
        )
        text.add("shardkv_script_workers", "Number of worker processes for Lua scripts.", Double(scripts.workers))
        text.add(
            "shardkv_script_workers_killed_total",
            "Lua worker processes killed. If the worker was unavailable, the script is retried.",
            .counter,
            by: "reason",
            ScriptSupervisor.Loss.allCases.map { ($0.rawValue, Double(scripts.losses[$0] ?? 0)) }
        )
    }

    private func addEtcdMembers(to text: inout MetricsText) {
        if status.etcdMembers.isEmpty { return }
        text.describe(
            "shardkv_etcd_member_up",
            "1 if the etcd member responds to this node and has a leader, otherwise 0.",
            .gauge
        )
        for member in status.etcdMembers {
            let labels = [(name: "member", value: member.name), (name: "address", value: member.address)]
            text.sample("shardkv_etcd_member_up", labels, value: member.failure.isEmpty ? 1 : 0)
        }
    }

    private static func add(_ settings: SettingsReport, to text: inout MetricsText) {
        let levels = ClusterSettings.Durability.allCases.map { level -> (label: String, value: Double) in
            (level.rawValue, level == settings.durability.setting ? 1 : 0)
        }
        text.add(
            "shardkv_durability",
            "1 for the cluster's durability level, and 0 for other levels.",
            by: "level",
            levels
        )
        text.add("shardkv_key_limit_bytes", "Maximum key size for new writes.", Double(settings.maxKeyBytes))
        text.add("shardkv_value_limit_bytes", "Maximum value size for new writes.", Double(settings.maxValueBytes))
        text.add(
            "shardkv_last_backup_timestamp_seconds",
            "Latest Unix time to which backups can restore all shards, or 0 if no backup was recorded.",
            Double(settings.lastBackupMilliseconds / 1000)
        )
        text.add(
            "shardkv_backups_continuous",
            "1 if continuous backups are enabled, otherwise 0.",
            settings.continuousBackups ? 1 : 0
        )
    }

    private func addCertificates(to text: inout MetricsText) {
        let needed = certificates.filter { !$0.isSpare }
        if needed.isEmpty { return }
        let firstEnds = Dictionary(needed.map { ($0.source, $0.expiresAtSeconds) }, uniquingKeysWith: min)
        text.add(
            "shardkv_certificate_expiry_timestamp_seconds",
            "Earliest expiry, in Unix time, among the certificates of a file or an etcd member. Requires TLS.",
            by: "source",
            firstEnds.sorted { $0.key < $1.key }.map { ($0.key, Double($0.value)) }
        )
    }

    private func addConnections(to text: inout MetricsText) {
        let usage = status.connections ?? ConnectionUsage()
        text.add(
            "shardkv_connections_limit",
            "Maximum number of connections: --max-connections, plus the exempt connections of other nodes.",
            Double(usage.limit)
        )
        text.add(
            "shardkv_connections_reserved",
            "Connections reserved for other nodes and operators.",
            Double(usage.reserved)
        )
        text.add(
            "shardkv_connection_memory_bytes",
            "Memory used by incomplete requests and unread responses.",
            Double(usage.bytes)
        )
        text.add(
            "shardkv_connection_memory_limit_bytes",
            "Memory limit for connections (--max-connection-memory).",
            Double(usage.limitBytes)
        )
        text.add(
            "shardkv_connections_ended_total",
            "Connections that the server closed because of a limit: connections, memory or rate.",
            .counter,
            by: "limit",
            [
                ("connections", Double(usage.turnedAway)), ("memory", Double(usage.endedForMemory)),
                ("rate", Double(slowConnectionCount)),
            ]
        )
    }

    private func addMemory(to text: inout MetricsText) {
        let records = status.shards.reduce(0) { $0 + Double($1.bytes) }
        let pool = Double(status.memoryBytes)
        text.add(
            "shardkv_memory_bytes",
            "Memory used by keys and values (records), tables and free blocks (tables), and the rest (process).",
            by: "use",
            [
                ("records", records), ("tables", max(0, pool - records)),
                ("process", max(0, Double(residentBytes) - pool)),
            ]
        )
        text.add(
            "shardkv_memory_limited_bytes",
            "Memory used by records, tombstones and their tables. Counts against shardkv_memory_limit_bytes.",
            pool
        )
        text.add(
            "shardkv_memory_limit_bytes",
            "Part of --max-memory available to records, tombstones and their tables, or 0 if unlimited.",
            Double(status.memoryLimitBytes)
        )
        text.add(
            "shardkv_memory_budget_bytes",
            "Total memory limit (--max-memory), or 0 if unlimited.",
            Double(status.memoryBudgetBytes)
        )
        text.add(
            "shardkv_memory_part_bytes",
            "Memory that counts against --max-memory, by component.",
            by: "part",
            status.memoryParts.map { ($0.name, Double($0.bytes)) }
        )
    }

    private func addDatabases(to text: inout MetricsText) {
        text.add(
            "shardkv_database_memory_bytes",
            "Memory used by a Redis database on this node.",
            by: "database",
            status.databases.map { ("\($0.database)", Double($0.bytes)) }
        )
        text.add(
            "shardkv_database_memory_limit_bytes",
            "Memory limit of a Redis database. Absent if the database has no limit.",
            by: "database",
            (status.settings?.databaseLimits ?? []).map { ("\($0.database)", Double($0.bytes)) }
        )
    }

    private func addShards(to text: inout MetricsText) {
        func add(_ name: String, _ help: String, _ value: (ShardStatus) -> Double) {
            let samples = Self.states.map { state, name in
                (name, status.shards.reduce(0) { $1.state == state ? $0 + value($1) : $0 })
            }
            text.add(name, help, by: "state", samples)
        }
        add("shardkv_shards", "Shards on this node, by state: serving, joining, leaving or waiting.") { _ in 1 }
        add("shardkv_keys", "Live keys on this node, by shard state.") { Double($0.keys) }
        add("shardkv_tombstones", "Tombstones of deleted keys on this node, by shard state.") { Double($0.tombstones) }
        let copies = status.shards.filter { !$0.source.isEmpty }
        text.add("shardkv_copies", "Shards that are being copied to this node.", Double(copies.count))
        text.add(
            "shardkv_copied_bytes",
            "Bytes received by the shard copies that are in progress.",
            Double(copies.reduce(0) { $0 + $1.copiedBytes })
        )
    }

    private func addReplication(to text: inout MetricsText) {
        text.add("shardkv_map_epoch", "Epoch of the active shard map.", Double(status.mapEpoch))
        text.add(
            "shardkv_map_refused",
            "1 if the node rejected the newest shard map, otherwise 0.",
            status.mapError.isEmpty ? 0 : 1
        )
        text.add(
            "shardkv_under_replicated_shards",
            "Shards on this node that are missing a replica assigned by the shard map.",
            Double(replication.underReplicatedShards)
        )
        text.add(
            "shardkv_emptied_shards",
            "Shards that may have lost acknowledged writes. Cleared by shardkv recover --acknowledge.",
            Double(replication.emptiedShards)
        )
        text.add(
            "shardkv_copy_received_bytes_total",
            "Bytes of keys, values and request IDs received by shard copies.",
            Double(replication.copiedBytes),
            kind: .counter
        )
        let peers = replication.peers.sorted { $0.key < $1.key }
        text.add(
            "shardkv_peer_up",
            "1 if the peer responds to this node, otherwise 0.",
            by: "peer",
            peers.map { ($0.key, $0.value.isUp ? 1 : 0) }
        )
        text.add(
            "shardkv_clock_offset_seconds",
            "Offset of the peer's clock from this node's clock. Positive if the peer is ahead.",
            by: "peer",
            peers.map { ($0.key, Double($0.value.clockAheadMilliseconds) / 1000) }
        )
    }

    private static func add(_ log: Log, to text: inout MetricsText) {
        text.add(
            "shardkv_log_healthy",
            "1 if the write-ahead log is healthy, or 0 if records are missing from the disk.",
            log.state == .healthy ? 1 : 0
        )
        text.add("shardkv_log_backlog_bytes", "Bytes not yet written to the disk.", Double(log.backlog.bytes))
        text.add(
            "shardkv_log_backlog_seconds",
            "Time since the last successful fsync.",
            Double(log.backlog.milliseconds) / 1000
        )
        text.add(
            "shardkv_log_damage_total",
            "Damaged regions found in the data directory.",
            Double(log.damage.count),
            kind: .counter
        )
        text.add(
            "shardkv_log_scrubbed_bytes_total",
            "Bytes of the data directory verified by background scrubbing.",
            Double(log.damage.scrubbedBytes),
            kind: .counter
        )
        text.describe("shardkv_log_flush_seconds", "Duration of the fsync calls that writes waited for.", .histogram)
        text.samples("shardkv_log_flush_seconds", of: log.flushLatency)
        let slices = log.slices
        text.add(
            "shardkv_checkpoint_slices_total",
            "Checkpoint slices (steps that lock some keys), by speed: usual, or slow if longer than 1 ms.",
            .counter,
            by: "speed",
            [("usual", Double(slices.count - slices.slowCount)), ("slow", Double(slices.slowCount))]
        )
        text.add(
            "shardkv_checkpoint_longest_slice_seconds",
            "Duration of the longest checkpoint slice since the server started, in wall or cpu time.",
            .gauge,
            by: "clock",
            [("wall", Double(slices.longestNanoseconds) / 1e9), ("cpu", Double(slices.mostWorkNanoseconds) / 1e9)]
        )
    }
}
