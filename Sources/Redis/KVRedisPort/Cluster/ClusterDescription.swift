internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVShardMap
internal import KVWire
internal import Synchronization

/// The Redis Cluster that clients see, and the replies to CLUSTER that describe it.
struct ClusterDescription {
    typealias Server = Discovery.Server

    private struct Shard {
        let slots: SlotSet
        let master: Server
        /// The standalone port of the master's node. Some clients read only from replicas, and phpredis 6.1 crashes if
        /// a master without one redirects it to a new node.
        let replica: Server
    }

    private let shards: [Shard]
    /// The masters that are away. Redis Cluster keeps listing a dead master, and clients close their connections to it
    /// when they see that it has failed.
    private let failed: [Server]
    private let myself: Server?
    private let epoch: UInt64
    private let transports: RedisPort.Transports

    /// The names by which rueidis and valkey-go introduce themselves. Before 1.0.49 they probe with CLUSTER SHARDS.
    private static let probingLibraries = ["rueidis", "valkey"]

    /// Answers CLUSTER at either port.
    static func reply(to arguments: Arguments, of client: Client) throws(ErrorReply) -> Reply {
        let port = client.port
        if arguments.count == 3, arguments[1].spells("keyslot") { return .integer(HashSlot.of(key: arguments[2])) }
        let known = port.host.masters
        // Clients such as valkey-go turn to Cluster mode if a server describes one. Only valkey-swift needs that from
        // the replicas, because a majority of all listed servers must agree on the shards.
        let isProbe = probingLibraries.contains(client.listing.identity.withLock { $0.libraryName })
        let isVote = arguments[1].spells("shards") && !isProbe && known.own != nil && known.isAnnounced
        guard port.isForCluster || isVote else {
            throw ErrorReply("ERR This instance has cluster support disabled")
        }
        // An empty list would make some clients forget the other nodes.
        guard known.isAnnounced else { throw ErrorReply("CLUSTERDOWN this node knows of no Cluster port that serves") }
        return try Self(known, at: port).reply(to: arguments)
    }

    private init(_ known: RedisMasters, at port: RedisPort) {
        let topology = port.discovery.topology(of: 0)
        epoch = topology.view
        transports = port.transports
        // A node that announces no Cluster port still names itself, by its standalone port.
        myself = known.own.map(Self.clusterPort) ?? topology.server(topology.node)
        shards = known.masters.map { node in
            let replica = Server(name: node.name, address: node.ordinaryAddress)
            return Shard(slots: SlotMap(known).slots(of: node), master: Self.clusterPort(of: node), replica: replica)
        }
        failed = known.nodes.filter { !$0.isServing }.map(Self.clusterPort)
    }

    private static func clusterPort(of node: RedisMasters.Node) -> Server {
        Server(name: "\(node.name) cluster", address: node.clusterAddress)
    }

    private func reply(to arguments: Arguments) throws(ErrorReply) -> Reply {
        switch (arguments[1], arguments.count) {
        case ("myid", 2): return myself.map { .text($0.id) } ?? .null
        case ("slots", 2): return .array(slotRanges)
        case ("shards", 2): return .array(shards.map(describe))
        case ("nodes", 2): return .verbatim(nodeLines.joined())
        case ("info", 2): return .verbatim(infoLines.map { $0 + "\r\n" }.joined())
        default: throw .unknownSubcommand(arguments)
        }
    }

    /// The nodes have no cluster bus, so its counters stay 0.
    private var infoLines: [String] {
        let slots = RedisPartition.slotCount
        let fields = [
            "state:ok", "slots_assigned:\(slots)", "slots_ok:\(slots)", "slots_pfail:0", "slots_fail:0",
            "nodes_pfail:0", "nodes_fail:\(failed.count)", "voting_nodes_pfail:0", "voting_nodes_fail:0",
            "known_nodes:\(listed.count)", "size:\(shards.count)", "current_epoch:\(epoch)", "my_epoch:\(epoch)",
            "stats_messages_sent:0", "stats_messages_received:0",
        ]
        return fields.map { "cluster_\($0)" } + ["total_cluster_links_buffer_limit_exceeded:0"]
    }

    private var listed: [Server] { shards.flatMap { [$0.master, $0.replica] } + failed }

    private func bounds(of range: Range<Int>) -> [Reply] {
        [.integer(range.lowerBound), .integer(range.upperBound - 1)]
    }

    private var slotRanges: [Reply] {
        var ranges: [(slots: Range<Int>, servers: [Reply])] = []
        for shard in shards {
            // The map is for a server's other names, and ours have none.
            let replies: [Reply] = [shard.master, shard.replica].map {
                [.text($0.address.host), .integer($0.address.port), .text($0.id), .map([])]
            }
            ranges += shard.slots.ranges.map { ($0, replies) }
        }
        ranges.sort { $0.slots.lowerBound < $1.slots.lowerBound }
        return ranges.map { .array(bounds(of: $0.slots) + $0.servers) }
    }

    private func describe(_ shard: Shard) -> Reply {
        let nodes = [describe(shard.master, role: "master"), describe(shard.replica, role: "replica")]
        return ["slots": .array(shard.slots.ranges.flatMap(bounds)), "nodes": .array(nodes)]
    }

    private func describe(_ server: Server, role: Reply) -> Reply {
        var fields: [(String, Reply)] = [("id", .text(server.id))]
        if transports.hasPlain { fields.append(("port", .integer(server.address.port))) }
        if transports.hasTLS { fields.append(("tls-port", .integer(server.address.port))) }
        fields += [("ip", .text(server.address.host)), ("endpoint", .text(server.address.host)), ("role", role)]
        return .map(fields + [("replication-offset", 1), ("health", "online")])
    }

    private var nodeLines: [String] {
        var lines = shards.flatMap { [line($0.master, slots: $0.slots.ranges), line($0.replica, master: $0.master)] }
        // Clients look for a line with `myself`.
        if let myself, !listed.contains(where: { $0.name == myself.name }) {
            lines.append(line(myself, master: shards[0].master))
        }
        return lines + failed.map { line($0) }
    }

    private func line(_ server: Server, master: Server? = nil, slots: [Range<Int>] = []) -> String {
        let isMyself = server.name == myself?.name
        let hasFailed = !isMyself && failed.contains { $0.name == server.name }
        let flags = "\(isMyself ? "myself," : "")\(master == nil ? "master" : "slave")\(hasFailed ? ",fail" : "")"
        let address = "\(server.address.host):\(server.address.port)"
        let link = hasFailed ? "disconnected" : "connected"
        let ranges = slots.map { " \($0.lowerBound)-\($0.upperBound - 1)" }.joined()
        return "\(server.id) \(address)@0 \(flags) \(master?.id ?? "-") 0 0 \(epoch) \(link)\(ranges)\n"
    }
}
