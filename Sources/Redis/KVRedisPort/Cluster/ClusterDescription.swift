internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys
internal import KVShardMap
internal import KVWire

/// The Redis Cluster that clients see, and the replies to CLUSTER that describe it.
struct ClusterDescription {
    typealias Server = Discovery.Server

    private struct Shard {
        let slots: SlotSet
        let master: Server
        let replicas: [Server]
    }

    private let shards: [Shard]
    /// The servers without slots. Redis Cluster keeps listing a dead master, and clients close their connections to it
    /// when they see that it has failed.
    private let others: [Server]
    private let failed: Set<String>
    private let myself: Server?
    private let epoch: UInt64
    private let isAtClusterPort: Bool

    init(at port: RedisPort) throws(ErrorReply) {
        let topology = port.discovery.topology(of: 0)
        let known = port.host.masters
        epoch = topology.view
        isAtClusterPort = port.isForCluster
        // A node that is not among the known ones still names itself, by its ordinary port.
        myself = (port.isForCluster ? known.own.map(Self.clusterPort) : nil) ?? topology.server(topology.node)
        guard known.isAnnounced else {
            // The primary of database 0 serves all slots at its standalone port. Clients need one replica, to refresh
            // the topology when the master is down. With more, ioredis would spread its commands over them
            // indefinitely, because no standalone port replies MOVED.
            let servers = try port.discovery.servers(in: topology)
            let replicas = servers.dropFirst().filter { !topology.lost.contains($0.name) }
            shards = [Shard(slots: .all, master: servers[0], replicas: Array(replicas.prefix(1)))]
            others = topology.lost.subtracting([servers[0].name]).sorted().compactMap(topology.server)
            failed = topology.lost
            return
        }
        // A node's ordinary port is its master's replica. Some clients read only from replicas, and phpredis 6 cannot
        // follow MOVED to a new node from a master that has none.
        shards = known.masters.map { node in
            let replica = Server(name: node.name, address: node.ordinaryAddress)
            return Shard(slots: SlotMap(known).slots(of: node), master: Self.clusterPort(of: node), replicas: [replica])
        }
        let away = known.nodes.filter { !$0.isServing }.map(Self.clusterPort)
        others = away
        failed = Set(away.map(\.name))
    }

    private static func clusterPort(of node: RedisMasters.Node) -> Server {
        Server(name: "\(node.name) cluster", address: node.clusterAddress)
    }

    func reply(to arguments: Arguments) throws(ErrorReply) -> Reply {
        switch (arguments[1], arguments.count) {
        case ("keyslot", 3): return .integer(HashSlot.of(key: arguments[2]))
        case ("myid", 2): return myself.map { .text($0.id) } ?? .null
        case ("slots", 2): return .array(slotRanges)
        case ("shards", 2): return .array(shards.map(describe))
        case ("nodes", 2):
            // StackExchange.Redis also asks standalone servers. It would spread its commands over all listed standalone
            // ports, and they would lose their order.
            guard isAtClusterPort else {
                throw ErrorReply("ERR CLUSTER NODES is disabled at this port; use the node's Redis Cluster port")
            }
            return .verbatim(nodeLines.joined())
        case ("info", 2):
            let slots = RedisPartition.slotCount
            let fields = [
                "state:ok", "slots_assigned:\(slots)", "slots_ok:\(slots)", "slots_pfail:0", "slots_fail:0",
                "known_nodes:\(listed.count)", "size:\(shards.count)", "current_epoch:\(epoch)", "my_epoch:\(epoch)",
            ]
            return .verbatim(fields.map { "cluster_\($0)\r\n" }.joined())
        default: throw .unknownSubcommand(arguments)
        }
    }

    private var listed: [Server] { shards.flatMap { [$0.master] + $0.replicas } + others }

    private func bounds(of range: Range<Int>) -> [Reply] {
        [.integer(range.lowerBound), .integer(range.upperBound - 1)]
    }

    private var slotRanges: [Reply] {
        var ranges: [(slots: Range<Int>, servers: [Reply])] = []
        for shard in shards {
            let servers = [shard.master] + shard.replicas
            let replies: [Reply] = servers.map { [.text($0.address.host), .integer($0.address.port), .text($0.id)] }
            ranges += shard.slots.ranges.map { ($0, replies) }
        }
        ranges.sort { $0.slots.lowerBound < $1.slots.lowerBound }
        return ranges.map { .array(bounds(of: $0.slots) + $0.servers) }
    }

    private func describe(_ shard: Shard) -> Reply {
        let nodes = ([shard.master] + shard.replicas).enumerated().map { index, server -> Reply in
            [
                "id": .text(server.id), "port": .integer(server.address.port), "ip": .text(server.address.host),
                "endpoint": .text(server.address.host), "role": index == 0 ? "master" : "replica",
                "replication-offset": 1, "health": failed.contains(server.name) ? "fail" : "online",
            ]
        }
        return ["slots": .array(shard.slots.ranges.flatMap(bounds)), "nodes": .array(nodes)]
    }

    private var nodeLines: [String] {
        var lines: [String] = []
        for shard in shards {
            lines.append(line(shard.master, slots: shard.slots.ranges))
            lines += shard.replicas.map { line($0, master: shard.master) }
        }
        // Clients look for a line with `myself`.
        if let myself, !listed.contains(where: { $0.name == myself.name }) {
            lines.append(line(myself, master: shards[0].master))
        }
        return lines + others.map { line($0) }
    }

    private func line(_ server: Server, master: Server? = nil, slots: [Range<Int>] = []) -> String {
        let isMyself = server.name == myself?.name
        let hasFailed = failed.contains(server.name) && !isMyself
        let flags = "\(isMyself ? "myself," : "")\(master == nil ? "master" : "slave")\(hasFailed ? ",fail" : "")"
        let address = "\(server.address.host):\(server.address.port)"
        let link = hasFailed ? "disconnected" : "connected"
        let ranges = slots.map { " \($0.lowerBound)-\($0.upperBound - 1)" }.joined()
        return "\(server.id) \(address)@0 \(flags) \(master?.id ?? "-") 0 0 \(epoch) \(link)\(ranges)\n"
    }
}
