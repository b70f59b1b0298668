internal import Glibc
internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
internal import KVShardMap
internal import KVWire
internal import Synchronization

/// The counters of one node's Redis port.
final class PortStatistics: Sendable {
    let startedAt: MonotonicTime
    let connections = Atomic(0)
    /// The clients that wait in BLPOP.
    let blockedClients = Atomic(0)
    let commands = Atomic(0)
    /// The count of commands at an earlier INFO, and the rate until then.
    private let sample: Mutex<(time: MonotonicTime, commands: Int, perSecond: Int)>

    init(startedAt: MonotonicTime) {
        self.startedAt = startedAt
        sample = Mutex((startedAt, 0, 0))
    }

    /// The commands per second since this was last measured, which happens at most once a second.
    func commandRate(now: MonotonicTime) -> Int {
        sample.withLock { sample in
            let milliseconds = Int(now.milliseconds(since: sample.time))
            let total = commands.load(ordering: .relaxed)
            if milliseconds >= 1000 { sample = (now, total, (total - sample.commands) * 1000 / milliseconds) }
            return sample.perSecond
        }
    }
}

/// Answers INFO. The keys are those of the whole cluster, or a master's share, and the other values are this node's.
struct Info {
    private let client: Client
    private let nodeStatistics: RedisStatistics
    /// The names of the requested sections, in lowercase. It is empty for all of them.
    private let wanted: Set<String>

    init(_ arguments: Arguments, of client: Client) {
        self.client = client
        nodeStatistics = client.port.host.statistics
        let names = Set(arguments.dropFirst().prefix(16).map { $0.word.lowercased() })
        wanted = names.isDisjoint(with: ["all", "default", "everything"]) ? names : []
    }

    /// - Parameter mayWait: whether the reply may wait for the shards' counts. Otherwise it has no keyspace section.
    func reply(mayWait: Bool) {
        guard mayWait, wants("Keyspace") else { return write(sections) }
        KeyCensus(client).count { counts in
            let slots = client.port.listedSlots
            let shares = counts.map { (keys: slots.share(of: $0.keys), expiring: slots.share(of: $0.expiring)) }
            let lines = shares.enumerated().filter { $1.keys > 0 }.map { database, count in
                "db\(database):keys=\(count.keys),expires=\(min(count.keys, count.expiring)),avg_ttl=0"
            }
            write(sections + [("Keyspace", lines)])
        }
    }

    private func wants(_ section: String) -> Bool { wanted.isEmpty || wanted.contains(section.lowercased()) }

    private func write(_ sections: [(name: String, lines: [String])]) {
        let texts = sections.filter { wants($0.name) }.map {
            (["# \($0.name)"] + $0.lines).map { $0 + "\r\n" }.joined()
        }
        client.reply.verbatim(texts.joined(separator: "\r\n"))
    }

    private var sections: [(name: String, lines: [String])] {
        let statistics = client.port.statistics
        let clients = [
            "connected_clients:\(client.port.clients.count)", "maxclients:\(client.maxConnections)",
            "blocked_clients:\(statistics.blockedClients.load(ordering: .relaxed))",
        ]
        // The write-ahead log stands for the AOF. Nothing waits for its checkpoints, and there is no RDB file.
        let persistence = [
            "loading:0", "async_loading:0", "rdb_changes_since_last_save:0", "rdb_bgsave_in_progress:0",
            "rdb_last_bgsave_status:ok", "aof_enabled:\(nodeStatistics.isDurable ? 1 : 0)", "aof_rewrite_in_progress:0",
            "aof_rewrite_scheduled:0", "aof_last_bgrewrite_status:ok", "aof_last_write_status:ok",
        ]
        return [
            ("Server", server), ("Clients", clients), ("Memory", memory), ("Persistence", persistence),
            ("Stats", totals), ("Replication", replication), ("CPU", cpu), ("Modules", []),
            ("Cluster", ["cluster_enabled:\(client.port.isForCluster ? 1 : 0)"]),
        ]
    }

    /// 40 hexadecimal digits, which change when the node restarts.
    private var runID: String {
        String(decoding: withUnsafeBytes(of: nodeStatistics.process) { $0.sha1Hex }, as: UTF8.self)
    }

    private var server: [String] {
        let uptime = client.port.host.now.milliseconds(since: client.port.statistics.startedAt) / 1000
        let topology = client.port.discovery.topology(of: client.database)
        let address =
            client.port.isForCluster ? client.port.host.masters.own?.clusterAddress : topology.addresses[topology.node]
        return [
            "redis_version:\(Introspection.redisVersion)", "server_name:shardkv", "redis_git_sha1:00000000",
            "redis_git_dirty:0", "redis_mode:\(client.port.mode)", "os:\(Self.system)", "arch_bits:64",
            "multiplexing_api:epoll",
            "process_id:\(getpid())", "run_id:\(runID)", "tcp_port:\(address?.port ?? 0)",
            "uptime_in_seconds:\(uptime)", "uptime_in_days:\(uptime / 86400)", "config_file:",
        ]
    }

    /// Redisson takes a server without this field for Windows, and then misreads the lengths that its scripts pack.
    private static let system: String = {
        func text<Field>(_ field: Field) -> String {
            withUnsafeBytes(of: field) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
        }
        var names = utsname()
        uname(&names)
        return "\(text(names.sysname)) \(text(names.release)) \(text(names.machine))"
    }()

    private var totals: [String] {
        let statistics = client.port.statistics
        return [
            "total_connections_received:\(statistics.connections.load(ordering: .relaxed))",
            "total_commands_processed:\(statistics.commands.load(ordering: .relaxed))",
            "instantaneous_ops_per_sec:\(statistics.commandRate(now: client.port.host.now))",
            "expired_keys:\(nodeStatistics.expiredKeys)", "evicted_keys:0",
            "keyspace_hits:\(nodeStatistics.lookups.hits)",
            "keyspace_misses:\(nodeStatistics.lookups.misses)", "pubsub_channels:\(nodeStatistics.channels)",
            "pubsub_patterns:\(nodeStatistics.patterns)",
        ]
    }

    private var memory: [String] {
        let (used, resident, limit) = client.port.host.memory
        let sizes = [
            ("used_memory", used), ("used_memory_rss", resident),
            ("used_memory_peak", max(used, nodeStatistics.peakMemoryBytes)),
            ("total_system_memory", sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))),
            ("maxmemory", limit),
        ]
        return sizes.flatMap { name, bytes in ["\(name):\(bytes)", "\(name)_human:\(Self.human(bytes))"] }
            + ["maxmemory_policy:noeviction", "mem_fragmentation_ratio:\(Self.decimal(resident * 100 / max(1, used)))"]
    }

    private var cpu: [String] {
        var usage = rusage()
        getrusage(RUSAGE_SELF.rawValue, &usage)
        return [("sys", usage.ru_stime), ("user", usage.ru_utime)].map { name, time in
            "used_cpu_\(name):\(Self.decimal(time.tv_sec * 100 + time.tv_usec / 10_000))"
        }
    }

    /// Redisson needs the number of replicas for WAIT. Their addresses are omitted, because clients such as Lettuce
    /// would send reads there, which could overtake the writes before them.
    private var replication: [String] {
        [
            "role:master", "connected_slaves:\(Introspection(client).replicaCount)", "master_replid:\(runID)",
            "master_repl_offset:0",
        ]
    }

    /// Formats a size as Redis does, such as `1.50M`.
    private static func human(_ bytes: Int) -> String {
        guard let power = (1...4).last(where: { bytes >> (10 * $0) > 0 }) else { return "\(bytes)B" }
        return decimal((bytes * 100) >> (10 * power)) + ["K", "M", "G", "T"][power - 1]
    }

    private static func decimal(_ hundredths: Int) -> String {
        "\(hundredths / 100).\(hundredths / 10 % 10)\(hundredths % 10)"
    }
}
