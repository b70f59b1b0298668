import KVMetadata
package import KVPlanner
package import KVShardMap

/// A cluster that does at once what its map wants, as far as its nodes answer.
package struct PlannerModel {
    /// A rule that the planner has broken.
    struct Fault: Error, CustomStringConvertible {
        let description: String
    }

    package var planner: Planner
    /// The replicas that were copied, and the maps that were written.
    package var moves = 0
    package var maps = 0
    package var reasons: [Plan.Reason] = []

    /// - Parameter zones: the nodes are in them in turn; 0 = each is on a host of its own.
    package init(nodes: Int, shards: Int = 64, replicas: Int = 3, zones: Int = 0) throws {
        planner = Planner(
            policy: ClusterPolicy(nodeCount: nodes, shardCount: shards, replicas: replicas),
            map: nil,
            views: Array(repeating: nil, count: shards),
            registrations: [:],
            conditions: [:],
            wallMilliseconds: 0
        )
        for number in 0..<nodes { start(zone: zones == 0 ? nil : "z\(number % zones)") }
        try settle()
    }

    package var map: ShardMap { planner.map! }

    @discardableResult
    package mutating func start(zone: String? = nil, host: String? = nil) -> String {
        let number = planner.registrations.count + 1
        let name = "n\(number)"
        let node = NodeRegistration(address: NodeAddress(host: host ?? name, port: 1), process: 1, zone: zone)
        planner.registrations[name] = (node, UInt64(number))
        planner.conditions[name] = .steady
        return name
    }

    package mutating func set(_ names: String..., to condition: Planner.Condition) { set(names, to: condition) }

    package mutating func set(_ names: [String], to condition: Planner.Condition) {
        for name in names { planner.conditions[name] = condition }
        copy()
    }

    /// Runs the planner once. Nothing is copied.
    @discardableResult
    package mutating func step() throws -> Plan {
        let plan = try planner.plan()
        reasons = plan.reasons
        guard let next = plan.map else { return plan }
        for move in plan.moves where planner.map != nil && move.to != nil {
            guard planner.conditions[move.to!]?.canJoin == true, !planner.policy.removed.contains(move.to!) else {
                throw Fault(description: "\(move) goes to a node that may get nothing")
            }
            moves += 1
        }
        if next.shards.contains(where: { next.members(of: $0).isEmpty }) {
            throw Fault(description: "a shard has no node")
        }
        planner.map = next
        maps += 1
        return plan
    }

    /// Silent and stalled members are dropped, unless they are the last ones. Listed nodes join, and then the others
    /// leave.
    package mutating func copy() {
        func answers(_ name: String) -> Bool { planner.conditions[name].map { $0.canJoin || $0 == .draining } ?? false }
        for shard in map.shards {
            let wanted = map.members(of: shard)
            let before = planner.views[shard - 1]?.members.map(\.node) ?? wanted
            guard before.contains(where: answers) else { continue }
            var members = (before + wanted.filter { !before.contains($0) }).filter(answers)
            if wanted.allSatisfy(members.contains) { members = wanted }
            let replicas = members.map {
                ShardView.Replica(node: $0, incarnation: planner.registrations[$0]!.incarnation, process: 1, joined: 2)
            }
            planner.views[shard - 1] = ShardView(number: 2, members: replicas)
        }
    }

    /// Plans and copies until nothing changes.
    /// - Returns: the replicas that were copied meanwhile.
    @discardableResult
    package mutating func settle() throws -> Int {
        let before = moves
        if planner.map != nil { copy() }
        for _ in 0..<200 {
            if try step().map == nil { return moves - before }
            copy()
        }
        throw Fault(description: "the planner does not come to rest")
    }

    /// The same with these sizes, which it measures before each plan.
    package mutating func settle(shardBytes: (Int) -> UInt64, limitBytes: (String) -> UInt64) throws {
        for _ in 0..<200 {
            copy()
            measure(shardBytes: shardBytes, limitBytes: limitBytes)
            if try step().map == nil { return }
        }
        throw Fault(description: "the planner does not come to rest")
    }

    /// Gives each shard these bytes, and each node this limit.
    package mutating func measure(shardBytes: (Int) -> UInt64, limitBytes: (String) -> UInt64) {
        planner.memory = [:]
        for name in planner.registrations.keys {
            let shards = map.shards(of: name)
            var memory = Planner.Memory(usedBytes: shards.map(shardBytes).reduce(0, +), limitBytes: limitBytes(name))
            for shard in shards { memory.add(shard: shard, keys: 0, bytes: shardBytes(shard)) }
            planner.memory?[name] = memory
        }
    }
}

extension ShardMap {
    /// The difference between the nodes with most and with fewest replicas.
    package var replicaSpread: Int { spread(of: shards.flatMap(members)) }
    package var primarySpread: Int { spread(of: shards.map { members(of: $0)[0] }) }

    /// The most other nodes with which one node shares shards.
    package var mostPartners: Int {
        var partners: [String: Set<String>] = [:]
        for list in shards.map(members) { for name in list { partners[name, default: []].formUnion(list) } }
        return partners.values.map { $0.count - 1 }.max() ?? 0
    }

    private func spread(of names: [String]) -> Int {
        let counts = names.reduce(into: nodes.mapValues { _ in 0 }) { $0[$1]! += 1 }.values
        return counts.max()! - counts.min()!
    }
}
