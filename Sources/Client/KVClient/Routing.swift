package import KVShardMap
package import KVWire

/// The client's routing table. A shard's replicas come from the newest view (list of current replicas) that any server
/// has reported, and until then from the shard map. The view with the greater number wins (rule R2 in
/// docs/internals/replication.md), unless the servers have forgotten it.
package struct Routing: Sendable {
    /// The shard map, or nil if it has not been fetched yet.
    package private(set) var map: ShardMap?
    /// The map's version number, or 0 if it is unknown.
    package private(set) var epoch: UInt64
    private var views: [Int: View] = [:]
    /// By shard: since when failing calls have heard only of other views than the known one, in milliseconds.
    private var disputedSince: [Int: UInt64] = [:]
    /// The cached routes, indexed by shard number minus 1. Each is built on first use.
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

    /// Returns the route of a key's shard, or nil if there is no map yet.
    package mutating func route(ofKey key: [UInt8]) -> Route? {
        guard let map else { return nil }
        return route(of: map.shard(ofKey: key), map)
    }

    /// Returns a shard's route, or nil if there is no map yet or the map has no such shard.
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
            view: view?.number ?? View.Number.unknown,
            primaryIncarnation: view?.members.first?.incarnation ?? 0,
            everyone: nodeNames,
            turn: random.next()
        )
        routes[shard - 1] = route
        return route
    }

    /// The newest view of a shard that a server has reported, if any.
    package func view(of shard: Int) -> View? { views[shard] }

    /// The replicas of all known views, with their addresses.
    package var viewMembers: [View.Member] { views.values.flatMap { $0.members + $0.joining } }

    /// Switches to a new shard map. Known views stay valid, because servers use them until the shards have moved.
    package mutating func follow(_ map: ShardMap, epoch: UInt64) {
        self.map = map
        self.epoch = epoch
        nodeNames = map.nodeNames
        views = views.filter { map.shards.contains($0.key) }
        routes = Array(repeating: nil, count: map.numShards)
    }

    /// Stores a view that a server has reported, if it is newer than the known one.
    /// - Returns: whether the view was stored.
    package mutating func learn(_ view: View) -> Bool {
        guard isUsable(view) else { return false }
        if isKnown(view) { disputedSince[view.shard] = nil }
        guard view.number > views[view.shard]?.number ?? 0 else { return false }
        store(view)
        return true
    }

    /// Like `learn`, for a view that a failing call has heard of. It also stores an older view, if no server has
    /// confirmed the known one for `timeout` milliseconds.
    ///
    /// A server that is only behind catches up within a heartbeat. But a cluster whose registry was rebuilt may have
    /// forgotten its last views, and then never reports a greater number. An older view is safe, because views only
    /// route requests.
    package mutating func learn(_ view: View, timeout: UInt64, now: UInt64) -> Bool {
        if learn(view) { return true }
        guard isUsable(view), !isKnown(view) else { return false }
        let since = disputedSince[view.shard] ?? now
        disputedSince[view.shard] = since
        guard now >= since + timeout else { return false }
        store(view)
        return true
    }

    private func isUsable(_ view: View) -> Bool {
        view.number >= View.Number.first && !view.members.isEmpty && map?.shards.contains(view.shard) == true
    }

    private func isKnown(_ view: View) -> Bool {
        guard let known = views[view.shard] else { return false }
        return known.number == view.number && known.members.map(\.node) == view.members.map(\.node)
    }

    private mutating func store(_ view: View) {
        views[view.shard] = view
        routes[view.shard - 1] = nil
        disputedSince[view.shard] = nil
    }
}
