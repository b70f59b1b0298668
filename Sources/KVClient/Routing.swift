package import KVSharding
package import KVWire

/// Which nodes a client takes for a shard's replicas: the members of the newest view that any server has told, and
/// until one did, the nodes of its shard map. Of two views the one with the greater number is right (R2).
package struct Routing: Sendable {
    /// Nil = none yet.
    package private(set) var map: ShardMap?
    /// The map's epoch; 0 = unknown.
    package private(set) var epoch: UInt64
    /// How the servers find a key's shard; nil = none has told.
    private(set) var ofServers: KeyRouting?
    private var views: [Int: View] = [:]
    /// By shard, from 0; nil = to be made.
    private var routes: [Route?]
    /// The map's nodes, sorted.
    private var nodeNames: [String]
    private let nodes: NodeTable
    private let random: RandomSource

    package init(_ map: ShardMap?, epoch: UInt64, nodes: NodeTable = NodeTable(), random: RandomSource = .system) {
        self.nodes = nodes
        self.random = random
        self.map = map
        self.epoch = epoch
        nodeNames = map?.nodeNames ?? []
        routes = Array(repeating: nil, count: map?.numShards ?? 0)
    }

    /// Nil = there is no map yet.
    package mutating func route(ofKey key: [UInt8]) -> Route? {
        guard let map else { return nil }
        return route(of: map.shard(ofKey: key), map)
    }

    /// Nil = there is no map yet, or it has no such shard.
    package mutating func route(of shard: Int) -> Route? {
        guard let map, map.shards.contains(shard) else { return nil }
        return route(of: shard, map)
    }

    private mutating func route(of shard: Int, _ map: ShardMap) -> Route {
        if let route = routes[shard - 1] { return route }
        let view = views[shard]
        let members = view?.members.map(\.node) ?? map.members(of: shard)
        let route = Route(
            shard: shard,
            nodes: members.map { nodes.state(of: $0) },
            joining: view?.joining.map(\.node) ?? [],
            view: view?.number ?? View.Number.unknown,
            primaryIncarnation: view?.members.first?.incarnation ?? 0,
            isConfirmed: map.routing == ofServers,
            everyone: nodeNames,
            turn: random.next()
        )
        routes[shard - 1] = route
        return route
    }

    /// The newest view of a shard that a server told; nil = none did.
    package func view(of shard: Int) -> View? { views[shard] }

    /// Every replica of a view, with its address.
    package var viewMembers: [View.Member] { views.values.flatMap { $0.members + $0.joining } }

    /// The views stay in force: servers go on by them until they have brought about what the map wants.
    package mutating func follow(_ map: ShardMap, epoch: UInt64) {
        self.map = map
        self.epoch = epoch
        nodeNames = map.nodeNames
        views = views.filter { map.shards.contains($0.key) }
        routes = Array(repeating: nil, count: map.numShards)
    }

    /// Notes how a server's own map finds a key's shard.
    mutating func confirm(by serversMap: ShardMap) {
        ofServers = serversMap.routing
        routes = Array(repeating: nil, count: routes.count)
    }

    /// Takes over a view that a server told, if it is newer than what is known.
    /// - Returns: whether it is.
    package mutating func learn(_ view: View) -> Bool {
        guard view.number >= View.Number.first, !view.members.isEmpty, map?.shards.contains(view.shard) == true,
            view.number > views[view.shard]?.number ?? 0
        else { return false }
        views[view.shard] = view
        routes[view.shard - 1] = nil
        return true
    }
}
