internal import KVRedisCommands
package import KVShardMap
internal import KVWire
internal import Synchronization

/// What one node knows about the Redis ports of its cluster, and about the replicas of one shard.
package struct RedisTopology: Sendable {
    let node: String
    let view: UInt64
    let members: [String]
    let addresses: [String: NodeAddress]
    let lost: Set<String>
    /// Whether this node cannot serve, because it has lost contact with most others or is about to exit.
    var isOutOfService = false

    /// - Parameters:
    ///   - node: the name of this node.
    ///   - view: the number of the shard's view, which grows with each change of its members.
    ///   - members: the names of the shard's nodes, the primary first.
    ///   - addresses: the Redis ports of the nodes that have one, by name.
    ///   - lost: the nodes that are silent, or have exited.
    package init(node: String, view: UInt64, members: [String], addresses: [String: NodeAddress], lost: Set<String>) {
        self.node = node
        self.view = view
        self.members = members
        self.addresses = addresses
        self.lost = lost
    }

    func server(_ name: String) -> Discovery.Server? { addresses[name].map { .init(name: name, address: $0) } }
}

/// Answers SENTINEL, by which clients find their server. An outdated answer is harmless, because any node forwards
/// commands. Only a node that is out of service cannot, so it names another one.
final class Discovery: Sendable {
    struct Server {
        let name: String
        let address: NodeAddress

        /// 40 hexadecimal digits, as clients expect.
        var id: String { String(decoding: Array(name.utf8).withUnsafeBytes(\.sha1Hex), as: UTF8.self) }
    }

    private static let databaseNames = (0..<RedisPartition.databaseCount).map { "db\($0)" }
    private static let standardNames = databaseNames + ["mymaster"]
    private static let maxAliases = 64
    private static let maxAliasBytes = 256

    private let topologyOfKey: @Sendable ([UInt8]) -> RedisTopology
    /// Non-standard master names that clients have asked for, the most recent last. They name the same node as `db0`.
    private let aliases = Mutex<[String]>([])

    init(_ topologyOfKey: @escaping @Sendable ([UInt8]) -> RedisTopology) { self.topologyOfKey = topologyOfKey }

    func topology(of database: Int) -> RedisTopology { topologyOfKey(RedisPartition(whole: database).tag) }

    /// The address of each database's master.
    var masters: [NodeAddress?] { Self.databaseNames.indices.map { try? master(in: topology(of: $0)).address } }

    /// Whether the node at this address still executes commands, as far as this one can tell.
    func isWorking(_ address: NodeAddress) -> Bool {
        let topology = topology(of: 0)
        let failed = topology.isOutOfService ? [topology.node] : topology.lost
        return topology.addresses.contains { $0.value == address && !failed.contains($0.key) }
    }

    func masterNames(of database: Int) -> [String] {
        [Self.databaseNames[database]] + (database == 0 ? ["mymaster"] + aliases.withLock { $0 } : [])
    }

    /// The first of the shard's nodes that has a Redis port. If there is none, it returns this node instead.
    private func master(in topology: RedisTopology) throws(ErrorReply) -> Server {
        var members = topology.members
        if topology.isOutOfService, members.first == topology.node { members.append(members.removeFirst()) }
        guard let master = (members + [topology.node]).lazy.compactMap(topology.server).first else {
            throw ErrorReply("LOADING this node is starting")
        }
        return master
    }

    // MARK: Sentinel

    func sentinel(_ arguments: Arguments) throws(ErrorReply) -> Reply {
        if arguments.count == 2, arguments[1].spells("masters") {
            return .array(try Self.databaseNames.indices.flatMap(masterNames).map(describeMaster))
        }
        guard arguments.count == 3 else { throw .unknownSubcommand(arguments) }
        let name = arguments[2].word
        remember(name)
        let topology = topology(ofMaster: name)
        let master = try master(in: topology).address
        switch arguments[1] {
        case "get-master-addr-by-name": return [.text(master.host), "\(master.port)"]
        case "master": return try describeMaster(name)
        // Report no replicas, so that clients read from the master. Every node answers ROLE with "master", and clients
        // such as Predis fail if a listed replica does that.
        case "replicas", "slaves": return []
        case "sentinels":
            let others = topology.addresses.filter { $0.key != topology.node }.map(Server.init)
            return .array(
                others.sorted { $0.name < $1.name }.map { .map(fields(of: $0, name: $0.id, role: "sentinel")) }
            )
        default: throw .unknownSubcommand(arguments)
        }
    }

    private func topology(ofMaster name: String) -> RedisTopology {
        topology(of: Self.databaseNames.firstIndex(of: name) ?? 0)
    }

    private func remember(_ name: String) {
        guard name.utf8.count <= Self.maxAliasBytes, !Self.standardNames.contains(name) else { return }
        aliases.withLock { $0 = ($0.filter { $0 != name } + [name]).suffix(Self.maxAliases) }
    }

    private func describeMaster(_ name: String) throws(ErrorReply) -> Reply {
        let topology = topology(ofMaster: name)
        let master = try master(in: topology)
        let counts: [(String, Reply)] = [
            ("num-slaves", "0"), ("num-other-sentinels", "\(topology.addresses.count - 1)"),
            ("quorum", "1"),
        ]
        return .map(fields(of: master, name: name, role: "master") + counts)
    }

    private func fields(of server: Server, name: String, role: Reply) -> [(String, Reply)] {
        [
            ("name", .text(name)), ("ip", .text(server.address.host)), ("port", "\(server.address.port)"),
            ("runid", .text(server.id)), ("flags", role), ("role-reported", role),
        ]
    }
}
