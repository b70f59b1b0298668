package import KVShardMap

/// Operations that derive the next map when nodes come and go. They increment the epoch (the map's version number), if
/// there is one, and spread the replicas over zones and hosts, and the primaries over the nodes.
///
/// A departing node stays in the map without shards, because clients need its address until other nodes have copied
/// them.
extension ShardMap {
    /// Gives the shards of `old` to `new`, a node that the map does not have yet. A shard that already has a replica in
    /// the new node's zone or host goes to another node instead.
    package func replacing(
        _ old: String,
        by new: String,
        at address: NodeAddress,
        zone: String? = nil
    ) throws(ShardMapError) -> ShardMap {
        try requireNode(old)
        let grown = try with(new, at: address, zone: zone)
        let names = grown.nodeNames
        let giver = names.firstIndex(of: old)!
        let taker = names.firstIndex(of: new)!
        var placement = grown.placement(leaving: [old], joining: new)
        for shard in shards(of: old) { placement.move(shard - 1, from: giver, to: taker) }
        let exchanged = placement.lists
        placement.spreadAll()
        if placement.lists != exchanged { Rebalancer.balance(&placement) }
        return try next(placement, of: grown)
    }

    /// Gives a new node its share of the shards, where the nodes have the most.
    package func adding(_ node: String, at address: NodeAddress, zone: String? = nil) throws(ShardMapError) -> ShardMap
    {
        let grown = try with(node, at: address, zone: zone)
        var placement = grown.placement(joining: node)
        placement.spreadAll()
        Rebalancer.balance(&placement)
        return try next(placement, of: grown)
    }

    /// Moves the shards of some nodes to the others, and balances those. A shard that is already on all other nodes
    /// loses a replica. A node without shards may have been emptied too, so it gets some only to prevent that.
    package func emptying(_ leaving: [String]) throws(ShardMapError) -> ShardMap {
        let staying = Set(lists.joined()).subtracting(leaving)
        let areEnough = leaving.flatMap(shards(of:)).allSatisfy { members(of: $0).count <= staying.count }
        var placement = placement(leaving: areEnough ? nodeNames.filter { !staying.contains($0) } : leaving)
        for node in leaving {
            try requireNode(node)
            let old = nodeNames.firstIndex(of: node)!
            let isHeld = placement.lists.map { $0.contains(old) }
            for shard in placement.ring.shards(keepingTogether: { isHeld[$0] }) where isHeld[shard] {
                if placement.place(shard, for: old, [.zonesAndHosts, .zones, .none]) { continue }
                guard placement.lists[shard].count > 1 else {
                    let place = "shards.\"\(shard + 1)\""
                    throw ShardMapError(place: place, message: "no other node can host it: add one first")
                }
                placement.move(shard, from: old, to: nil)
            }
        }
        placement.spreadAll()
        Rebalancer.level(&placement)
        Rebalancer.balance(&placement)
        return try next(placement, of: self)
    }

    /// Gives some nodes other addresses, and keeps the epoch. A node whose address another one has taken gets a
    /// placeholder, because the addresses in a map must be unique.
    package func moving(_ moved: [String: NodeAddress]) throws(ShardMapError) -> ShardMap {
        var addresses = moved.filter { nodes[$0.key] != nil }
        var taken = Set(addresses.values)
        for name in nodeNames where moved[name] == nil { addresses[name] = taken.claim(nodes[name]!) }
        return try ShardMap(
            epoch: epoch,
            numShards: numShards,
            hashTags: hashTags,
            minMembers: minMembers,
            nodes: addresses,
            zones: zones,
            members: Dictionary(uniqueKeysWithValues: zip(1..., lists))
        )
    }

    /// Removes a node that has no shards from the map.
    package func dropping(_ node: String) throws(ShardMapError) -> ShardMap {
        try requireNode(node)
        let nodes = nodes.filter { $0.key != node }
        return try ShardMap(after: self, minMembers: minMembers, nodes: nodes, zones: zones, lists: lists)
    }

    /// Returns this map with the epoch after that of `later`, so that it can replace `later`.
    package func renumbered(after later: ShardMap) -> ShardMap {
        // Changing only the epoch does not make a valid map invalid.
        (try? ShardMap(
            after: later,
            hashTags: hashTags,
            minMembers: minMembers,
            nodes: nodes,
            zones: zones,
            lists: lists
        )) ?? self
    }

    /// Creates a map whose epoch follows that of `previous`. It has no epoch if `previous` has none.
    /// - Parameters:
    ///   - previous: the preceding map, or nil for a cluster's first map.
    ///   - hashTags: pass nil to keep the setting of the previous map.
    ///   - lists: each shard's nodes.
    init(
        after previous: ShardMap?,
        hashTags: Bool? = nil,
        minMembers: Int?,
        nodes: [String: NodeAddress],
        zones: [String: String],
        lists: [[String]]
    ) throws(ShardMapError) {
        try self.init(
            epoch: previous?.epoch.map { $0 + 1 },
            numShards: lists.count,
            hashTags: hashTags ?? previous?.hashTags ?? true,
            minMembers: minMembers,
            nodes: nodes,
            zones: zones,
            members: Dictionary(uniqueKeysWithValues: zip(1..., lists))
        )
    }

    private var lists: [[String]] { shards.map(members) }

    /// Returns the map as a `Placement`, whose node numbers are indices into `nodeNames`.
    /// - Parameter joining: a new node. Other nodes without shards then get none, because they may have been emptied.
    func placement(leaving: [String] = [], joining: String? = nil) -> Placement {
        let names = nodeNames
        let numbers = Dictionary(uniqueKeysWithValues: zip(names, 0...))
        let lists = lists.map { $0.map { numbers[$0]! } }
        let used = Set(self.lists.joined())
        let nodes = names.map {
            Placement.Node(
                zone: zone(of: $0)!,
                host: self.nodes[$0]!.host,
                isTarget: !leaving.contains($0) && (joining == nil || $0 == joining || used.contains($0)),
                isLeaving: leaving.contains($0)
            )
        }
        return Placement(nodes: nodes, lists: lists, replicas: lists.map(\.count))
    }

    /// Balances the placement's primaries, and converts it into the map that follows this one.
    /// - Parameter map: the map from which the placement was made.
    private func next(_ placement: consuming Placement, of map: ShardMap) throws(ShardMapError) -> ShardMap {
        placement.spreadPrimaries()
        let names = map.nodeNames
        let lists = placement.lists.map { $0.map { names[$0] } }
        return try ShardMap(after: self, minMembers: minMembers, nodes: map.nodes, zones: map.zones, lists: lists)
    }

    private func requireNode(_ name: String) throws(ShardMapError) {
        guard nodes[name] == nil else { return }
        throw ShardMapError(
            place: "nodes",
            message: "there is no node \(name); there are \(nodeNames.joined(separator: ", "))"
        )
    }

    /// The same map with one more node, which has no shards.
    private func with(_ new: String, at address: NodeAddress, zone: String?) throws(ShardMapError) -> ShardMap {
        guard nodes[new] == nil else {
            throw ShardMapError(place: "nodes", message: "\(new) already exists: a new node needs a new name")
        }
        var nodes = nodes
        var zones = zones
        nodes[new] = address
        zones[new] = zone
        return try ShardMap(after: self, minMembers: minMembers, nodes: nodes, zones: zones, lists: lists)
    }
}

extension Placement {
    fileprivate mutating func spreadAll() { for shard in ring.shards { spread(shard) } }
}

extension Set<NodeAddress> {
    /// Adds the address and returns it, or a placeholder if the set has it already.
    mutating func claim(_ wanted: NodeAddress) -> NodeAddress {
        var address = wanted
        var port = 0
        while !insert(address).inserted {
            port += 1
            address = NodeAddress(host: "address-taken.invalid", port: port)
        }
        return address
    }
}
