internal import Glibc
internal import KVCluster
internal import KVCore
internal import KVRedis
internal import KVSharding
internal import KVWire
internal import Synchronization

/// The counters of one node's Redis port.
final class PortStatistics: Sendable {
    let startedAt: MonotonicTime
    let connections = Atomic(0)
    let clients = Atomic(0)
    /// The clients that wait in BLPOP.
    let blockedClients = Atomic(0)
    let commands = Atomic(0)

    init(startedAt: MonotonicTime) { self.startedAt = startedAt }
}

/// Answers INFO. The keys are those of the whole cluster, and the other figures are this node's.
struct Info {
    private let client: Client
    /// The names of the requested sections, in lowercase. It is empty for all of them.
    private let wanted: Set<String>

    init(_ arguments: Arguments, of client: Client) {
        self.client = client
        let names = Set(arguments.dropFirst().prefix(16).map { $0.word.lowercased() })
        wanted = names.isDisjoint(with: ["all", "default", "everything"]) ? names : []
    }

    /// - Parameter mayWait: whether the reply may wait for the shards' counts. Otherwise it has no keyspace section.
    func reply(mayWait: Bool) {
        guard mayWait, wants("Keyspace") else { return write(sections) }
        KeyCensus(client).count { counts in
            let lines = counts.enumerated().filter { $1.keys > 0 }.map { database, count in
                "db\(database):keys=\(count.keys),expires=\(count.expiring),avg_ttl=0"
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
        let uptime = client.port.host.now.milliseconds(since: statistics.startedAt) / 1000
        let server = [
            "redis_version:\(Introspection.redisVersion)", "server_name:shardkv", "redis_mode:standalone",
            "arch_bits:64", "process_id:\(getpid())", "uptime_in_seconds:\(uptime)", "uptime_in_days:\(uptime / 86400)",
        ]
        let clients = [
            "connected_clients:\(statistics.clients.load(ordering: .relaxed))",
            "blocked_clients:\(statistics.blockedClients.load(ordering: .relaxed))",
        ]
        let totals = [
            "total_connections_received:\(statistics.connections.load(ordering: .relaxed))",
            "total_commands_processed:\(statistics.commands.load(ordering: .relaxed))", "evicted_keys:0",
        ]
        return [
            ("Server", server), ("Clients", clients), ("Memory", memory), ("Persistence", ["loading:0"]),
            ("Stats", totals), ("Replication", replication), ("Cluster", ["cluster_enabled:0"]),
        ]
    }

    private var memory: [String] {
        let (used, resident, limit) = client.port.host.memory
        return [("used_memory", used), ("used_memory_rss", resident), ("maxmemory", limit)].flatMap { name, bytes in
            ["\(name):\(bytes)", "\(name)_human:\(Self.human(bytes))"]
        } + ["maxmemory_policy:noeviction"]
    }

    /// The other members of the selected database's shard. They have every acknowledged write, so their lag is 0.
    private var replication: [String] {
        let topology = client.port.discovery.topology(of: client.database)
        let master = topology.members.contains(topology.node) ? topology.node : topology.members.first
        let replicas = topology.members.filter { $0 != master }
        let lines = replicas.compactMap { topology.addresses[$0] }.enumerated().map { index, address in
            "slave\(index):ip=\(address.host),port=\(address.port),state=online,offset=0,lag=0"
        }
        return ["role:master", "connected_slaves:\(replicas.count)"] + lines + ["master_repl_offset:0"]
    }

    /// Formats a size as Redis does, such as `1.50M`.
    private static func human(_ bytes: Int) -> String {
        guard let power = (1...4).last(where: { bytes >> (10 * $0) > 0 }) else { return "\(bytes)B" }
        let hundredths = (bytes * 100) >> (10 * power)
        return "\(hundredths / 100).\(hundredths / 10 % 10)\(hundredths % 10)\(["K", "M", "G", "T"][power - 1])"
    }
}
