/// The maps that follow this one when nodes come and go. Each has the next epoch, if this one has an epoch.
///
/// A node that goes keeps its address until others have its shards: clients still read them there.
extension ShardMap {
    /// Gives all shards of `old` to `new`, a node that the map does not have yet.
    package func replacing(
        _ old: String,
        by new: String,
        at address: NodeAddress
    ) throws(ShardMapError) -> ShardMap {
        try requireNode(old)
        let members = shards.map { self.members(of: $0).map { $0 == old ? new : $0 } }
        return try next(nodes: nodes(with: new, at: address), members: members)
    }

    /// Gives a new node as many shards as the others have on average, from those that have most.
    package func adding(_ node: String, at address: NodeAddress) throws(ShardMapError) -> ShardMap {
        let nodes = try nodes(with: node, at: address)
        var members = shards.map(self.members)
        var loads = loads
        var open = nodeNames.map { (name: $0, shards: shards(of: $0)) }
        var missing = loads.values.reduce(0, +) / nodes.count
        while missing > 0, let fullest = open.indices.max(by: { loads[open[$0].name]! < loads[open[$1].name]! }) {
            let giver = open[fullest].name
            guard let shard = open[fullest].shards.popLast() else {
                open.remove(at: fullest)
                continue
            }
            if members[shard - 1].contains(node) { continue }
            members[shard - 1][members[shard - 1].firstIndex(of: giver)!] = node
            loads[giver]! -= 1
            missing -= 1
        }
        return try next(nodes: nodes, members: members)
    }

    /// Gives the shards of a node to those that have fewest. A shard that all other nodes have already has a replica
    /// less.
    package func emptying(_ node: String) throws(ShardMapError) -> ShardMap {
        try requireNode(node)
        var members = shards.map(self.members)
        var loads = loads
        loads[node] = nil
        for shard in members.indices {
            guard let place = members[shard].firstIndex(of: node) else { continue }
            let free = nodeNames.filter { loads[$0] != nil && !members[shard].contains($0) }
            if let heir = free.min(by: { loads[$0]! < loads[$1]! }) {
                members[shard][place] = heir
                loads[heir]! += 1
            } else {
                members[shard].remove(at: place)
            }
            if members[shard].isEmpty {
                throw ShardMapError(
                    place: "shards.\"\(shard + 1)\"",
                    message: "no other node can have it: add one first"
                )
            }
        }
        return try next(nodes: nodes, members: members)
    }

    /// Leaves out a node that has no shards.
    package func dropping(_ node: String) throws(ShardMapError) -> ShardMap {
        try requireNode(node)
        return try next(nodes: nodes.filter { $0.key != node }, members: shards.map(members))
    }

    /// The same map, to follow a later one.
    package func renumbered(after later: ShardMap) -> ShardMap {
        let members = Dictionary(uniqueKeysWithValues: shards.map { ($0, self.members(of: $0)) })
        let epoch = later.epoch.map { $0 + 1 }
        // What is valid stays so with another number.
        return
            (try? ShardMap(
                epoch: epoch,
                numShards: numShards,
                hashTags: hashTags,
                minMembers: minMembers,
                nodes: nodes,
                members: members
            ))
            ?? self
    }

    /// How many shards each node has.
    private var loads: [String: Int] {
        shards.reduce(into: nodes.mapValues { _ in 0 }) { loads, shard in
            for node in members(of: shard) { loads[node]! += 1 }
        }
    }

    private func requireNode(_ name: String) throws(ShardMapError) {
        guard nodes[name] == nil else { return }
        throw ShardMapError(
            place: "nodes",
            message: "there is no node \(name); there are \(nodeNames.joined(separator: ", "))"
        )
    }

    private func nodes(with new: String, at address: NodeAddress) throws(ShardMapError) -> [String: NodeAddress] {
        guard nodes[new] == nil else {
            throw ShardMapError(place: "nodes", message: "\(new) is there already: a new node needs a new name")
        }
        return nodes.merging([new: address]) { $1 }
    }

    private func next(nodes: [String: NodeAddress], members: [[String]]) throws(ShardMapError) -> ShardMap {
        try ShardMap(
            epoch: epoch.map { $0 + 1 },
            numShards: numShards,
            hashTags: hashTags,
            minMembers: minMembers,
            nodes: nodes,
            members: Dictionary(uniqueKeysWithValues: zip(shards, members))
        )
    }
}
