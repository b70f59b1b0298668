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
        text.add("shardkv_build_info", "The server's version.", by: "version", [(status.serverVersion, 1)])
        text.add("shardkv_uptime_seconds", "Time since the start.", Double(status.uptimeMilliseconds) / 1000)
        text.add("shardkv_ready", "1 = /readyz answers 200.", readiness.isReady ? 1 : 0)
        Self.add(problems, to: &text)
        if let tolerance { Self.add(tolerance, to: &text) }
        text.add(
            "shardkv_events_total",
            "Events that this node has witnessed, such as the failovers and restarts of other nodes.",
            .counter,
            by: "kind",
            NodeEvent.Kind.allCases.filter { $0 != .other }.map { ($0.rawValue, Double(eventCounts[$0] ?? 0)) }
        )
        addEtcdMembers(to: &text)
        if let settings = status.settings { Self.add(settings, to: &text) }
        addCertificates(to: &text)
        text.add("shardkv_connections", "Open connections of clients and nodes.", Double(connectionCount))
        text.add(
            "shardkv_dropped_log_lines_total",
            "Lines that standard error did not take.",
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
            "The data directory's file system; 0 = none, or unknown.",
            Double(host.diskBytes)
        )
        text.add("shardkv_disk_free_bytes", "The free space of that file system.", Double(host.diskFreeBytes))
        if let log { Self.add(log, to: &text) }
        return text.text
    }

    private static func add(_ problems: [Problem], to text: inout MetricsText) {
        let count = problems.count { $0.severity != .notice }
        text.add(
            "shardkv_problems",
            "Problems of the cluster that shardkv status names, without notices.",
            Double(count)
        )
        text.describe("shardkv_problem", "Problems of the cluster, by the nodes to look at.", .gauge)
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
            "1 = the cluster still takes all writes after the loss of any one process, host or zone.",
            by: "scope",
            tolerance.scopes.map { ($0.rawValue, tolerance.survives($0) ? 1 : 0) }
        )
    }

    private func addScripts(to text: inout MetricsText) {
        let count = Double(scripts.scripts)
        let seconds = Double(scripts.nanoseconds) / 1e9
        text.add("shardkv_scripts_total", "Lua scripts that were compiled or run.", count, kind: .counter)
        text.add("shardkv_script_seconds_total", "Time that event loops waited for scripts.", seconds, kind: .counter)
        text.add("shardkv_script_workers", "Child processes for Lua scripts.", Double(scripts.workers))
        text.add(
            "shardkv_script_workers_killed_total",
            "Script workers that were killed. The script of an unavailable worker is retried.",
            .counter,
            by: "reason",
            ScriptSupervisor.Loss.allCases.map { ($0.rawValue, Double(scripts.losses[$0] ?? 0)) }
        )
    }

    private func addEtcdMembers(to text: inout MetricsText) {
        if status.etcdMembers.isEmpty { return }
        text.describe("shardkv_etcd_member_up", "1 = the member of etcd answers this node, and has a leader.", .gauge)
        for member in status.etcdMembers {
            let labels = [(name: "member", value: member.name), (name: "address", value: member.address)]
            text.sample("shardkv_etcd_member_up", labels, value: member.failure.isEmpty ? 1 : 0)
        }
    }

    private static func add(_ settings: SettingsReport, to text: inout MetricsText) {
        let levels = ClusterSettings.Durability.allCases.map { level -> (label: String, value: Double) in
            (level.rawValue, level == settings.durability.setting ? 1 : 0)
        }
        text.add("shardkv_durability", "1 = the cluster's durability level.", by: "level", levels)
        text.add("shardkv_key_limit_bytes", "The longest key of a new write.", Double(settings.maxKeyBytes))
        text.add("shardkv_value_limit_bytes", "The largest value of a new write.", Double(settings.maxValueBytes))
        text.add(
            "shardkv_last_backup_timestamp_seconds",
            "The time up to which backups can restore all shards; 0 = none was recorded.",
            Double(settings.lastBackupMilliseconds / 1000)
        )
        text.add("shardkv_backups_continuous", "1 = backups are continuous.", settings.continuousBackups ? 1 : 0)
    }

    private func addCertificates(to text: inout MetricsText) {
        let needed = certificates.filter { !$0.isSpare }
        if needed.isEmpty { return }
        let firstEnds = Dictionary(needed.map { ($0.source, $0.expiresAtSeconds) }, uniquingKeysWith: min)
        text.add(
            "shardkv_certificate_expiry_timestamp_seconds",
            "When the first certificate of a file, or of a member of etcd, expires.",
            by: "source",
            firstEnds.sorted { $0.key < $1.key }.map { ($0.key, Double($0.value)) }
        )
    }

    private func addConnections(to text: inout MetricsText) {
        let usage = status.connections ?? ConnectionUsage()
        text.add("shardkv_connections_limit", "--max-connections.", Double(usage.limit))
        text.add("shardkv_connections_reserved", "Connections kept for nodes and operators.", Double(usage.reserved))
        text.add("shardkv_connection_memory_bytes", "Incomplete requests and unread answers.", Double(usage.bytes))
        text.add("shardkv_connection_memory_limit_bytes", "--max-connection-memory.", Double(usage.limitBytes))
        text.add(
            "shardkv_connections_ended_total",
            "Connections that the server ended at a limit.",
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
            "Memory: keys and values, the tables and free blocks around them, and the rest of the process.",
            by: "use",
            [
                ("records", records), ("tables", max(0, pool - records)),
                ("process", max(0, Double(residentBytes) - pool)),
            ]
        )
        text.add("shardkv_memory_limited_bytes", "Records and tombstones with their tables.", pool)
        text.add(
            "shardkv_memory_limit_bytes",
            "Their share of --max-memory; 0 = no limit.",
            Double(status.memoryLimitBytes)
        )
        text.add("shardkv_memory_budget_bytes", "--max-memory; 0 = no limit.", Double(status.memoryBudgetBytes))
        text.add(
            "shardkv_memory_part_bytes",
            "All that counts against --max-memory.",
            by: "part",
            status.memoryParts.map { ($0.name, Double($0.bytes)) }
        )
    }

    private func addDatabases(to text: inout MetricsText) {
        text.add(
            "shardkv_database_memory_bytes",
            "The data of a Redis database at this node.",
            by: "database",
            status.databases.map { ("\($0.database)", Double($0.bytes)) }
        )
        text.add(
            "shardkv_database_memory_limit_bytes",
            "The limit of a Redis database that has one.",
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
        add("shardkv_shards", "Shards of this node, by what it does with them.") { _ in 1 }
        add("shardkv_keys", "Live keys.") { Double($0.keys) }
        add("shardkv_tombstones", "Deleted keys that are still remembered.") { Double($0.tombstones) }
        let copies = status.shards.filter { !$0.source.isEmpty }
        text.add("shardkv_copies", "Shards that are being copied to this node.", Double(copies.count))
        text.add(
            "shardkv_copied_bytes",
            "Bytes that the copies under way have brought.",
            Double(copies.reduce(0) { $0 + $1.copiedBytes })
        )
    }

    private func addReplication(to text: inout MetricsText) {
        text.add("shardkv_map_epoch", "The epoch of the shard map in force.", Double(status.mapEpoch))
        text.add("shardkv_map_refused", "1 = the newest shard map is refused.", status.mapError.isEmpty ? 0 : 1)
        text.add(
            "shardkv_under_replicated_shards",
            "Shards held here that lack a replica which the shard map wants.",
            Double(replication.underReplicatedShards)
        )
        text.add(
            "shardkv_emptied_shards",
            "Shards that may have lost acknowledged writes, until shardkv recover --acknowledge.",
            Double(replication.emptiedShards)
        )
        text.add(
            "shardkv_copy_received_bytes_total",
            "Bytes of keys, values and request ids that copies have received since the start.",
            Double(replication.copiedBytes),
            kind: .counter
        )
        let peers = replication.peers.sorted { $0.key < $1.key }
        text.add(
            "shardkv_peer_up",
            "1 = the other node answers this one.",
            by: "peer",
            peers.map { ($0.key, $0.value.isUp ? 1 : 0) }
        )
        text.add(
            "shardkv_clock_offset_seconds",
            "How far another node's clock is ahead of this node's.",
            by: "peer",
            peers.map { ($0.key, Double($0.value.clockAheadMilliseconds) / 1000) }
        )
    }

    private static func add(_ log: Log, to text: inout MetricsText) {
        text.add("shardkv_log_healthy", "0 = records are missing on the disk.", log.state == .healthy ? 1 : 0)
        text.add("shardkv_log_backlog_bytes", "Bytes not yet written to the disk.", Double(log.backlog.bytes))
        text.add(
            "shardkv_log_backlog_seconds",
            "Time since the last flush to the disk that succeeded.",
            Double(log.backlog.milliseconds) / 1000
        )
        text.add(
            "shardkv_log_damage_total",
            "Damaged places found in the data directory.",
            Double(log.damage.count),
            kind: .counter
        )
        text.add(
            "shardkv_log_scrubbed_bytes_total",
            "Bytes of the data directory that were read again and verified.",
            Double(log.damage.scrubbedBytes),
            kind: .counter
        )
        text.describe("shardkv_log_flush_seconds", "Time of the flushes that writes have waited for.", .histogram)
        text.samples("shardkv_log_flush_seconds", of: log.flushLatency)
        let slices = log.slices
        text.add(
            "shardkv_checkpoint_slices_total",
            "Slices of checkpoints, during which some keys are locked; slow = longer than 1 ms.",
            .counter,
            by: "speed",
            [("usual", Double(slices.count - slices.slowCount)), ("slow", Double(slices.slowCount))]
        )
        text.add(
            "shardkv_checkpoint_longest_slice_seconds",
            "The longest slice of a checkpoint since the start; cpu = without waits for a core.",
            .gauge,
            by: "clock",
            [("wall", Double(slices.longestNanoseconds) / 1e9), ("cpu", Double(slices.mostWorkNanoseconds) / 1e9)]
        )
    }
}
