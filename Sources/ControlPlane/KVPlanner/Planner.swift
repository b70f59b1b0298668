package import KVMetadata
package import KVShardMap

/// Computes the next shard map, which assigns shards to nodes, as a pure function of one observer's knowledge.
///
/// The map is only a goal; each shard's view lists its actual replicas. A member (an in-sync replica) leaves only when
/// its replacements are members, so a bad plan causes needless copying, but loses no data.
///
/// The primary of shard 1 runs the planner every second, or every 10 seconds if there are very many shards, and logs
/// each change. Two other primaries take over if a plan is not carried out. Concurrent planners are safe, because the
/// map is updated with compare-and-set. Each run has these steps, with the memory thresholds of `Fill`:
/// 1. Repair. Replace the nodes that are unreachable, have a failed disk, or stay outside a shard without copying,
///    starting with the shards that have the fewest live replicas.
/// 2. Keep the minimum. A shard at its minimum of members takes a node that has just been added. A shard that would
///    fall below the minimum, because a member is about to exit, takes any node with free memory.
/// 3. Empty and spread. Move all shards off removed nodes and failed disks, and spread each shard over as many zones
///    and hosts as possible. While a shard of a removed node fits nowhere, that node keeps the replicas without which
///    a shard would be in one zone.
/// 4. Relieve. Move the largest shards of an overfull node to the emptiest nodes.
/// 5. Balance, if there is no other work. Zones take priority. Otherwise the replica counts differ by at most one among
///    up to six nodes, or six per zone if there is one zone for each replica. Larger clusters tolerate some imbalance,
///    so that a change affects fewer nodes: from 16 nodes on, a node holds 75% to 120% of its share, give or take one.
/// 6. Order. List each node first for the same number of shards, which copies no data.
///
/// These safeguards apply:
/// - A node is dead only if the planner has not heard from it for the policy's delay, and its peers have dropped it,
///   because an isolated planner must not replace healthy nodes.
/// - A node that answers is replaced only in the shards that it fails to rejoin, unless its disk has failed, because
///   one broken link must not empty two nodes.
/// - Balancing waits while a node is unreachable, fails to rejoin a shard or has just returned, because a restart
///   should not move data.
/// - A returning node counts as absent for a minute or 20% of the delay, whichever is shorter, so that a node that
///   keeps failing is eventually replaced.
/// - If at least two nodes, and more than 25% of all, are unreachable without having drained, only shards with one
///   replica left are repaired. The cause is probably the network, and copying would overload the remaining nodes.
/// - An unreachable zone still counts in the spreading, unless a shard has one replica left, so that its replicas do
///   not overload the other zones. A node that an operator has removed counts neither as unreachable nor for its zone.
/// - Only an operator may accept data loss, so the planner never changes a shard without a live member, never leaves a
///   shard without nodes, and never recovers a shard.
package struct Planner: Sendable {
    /// Whether a node can hold its shards.
    package enum Condition: Sendable, Hashable {
        case steady
        /// The node is healthy, and had no shards when the planner was last idle.
        case new
        /// The node was silent or stalled a short time ago.
        case returned
        /// The node is shutting down.
        case draining
        /// The node answers, but its disk is failing, or it does not join shards that the map assigns to it.
        case stalled
        /// The node has failed to join its shards for the policy's replacement delay.
        case unfit
        /// The node's disk has been failing for the policy's replacement delay.
        case diskFailed
        case silent
        /// The node has not answered for the policy's replacement delay.
        case overdue

        package var answers: Bool { self != .silent && self != .overdue }
        package var isSteady: Bool { self == .steady || self == .new }
        /// Whether the node can be expected to join the shards that are assigned to it.
        package var canJoin: Bool { isSteady || self == .returned }
    }

    /// The health of the nodes, as one node has tracked it over time. It cannot be derived from a single status
    /// response.
    package struct Observation: Sendable {
        package let conditions: [String: Condition]
        /// The nodes that have announced their shutdown.
        package let stopped: Set<String>

        package init(conditions: [String: Condition], stopped: Set<String>) {
            self.conditions = conditions
            self.stopped = stopped
        }
    }

    /// Limits on a node's usage, in percent of its memory for records. The limits for receiving shards and for giving
    /// them away differ, so that shards do not move back and forth.
    package enum Fill {
        /// How full a node may become by receiving a shard in an emergency, when the shard's members are shutting down.
        static let rescue = 95
        /// How full a node may become by any other move. A node that grows beyond this gives shards away.
        package static let limit = 80
        /// A node receives shards from an overfull node only while it stays below this threshold.
        static let relief = 75
        /// An overfull node gives shards away until it is down to this threshold.
        static let relieved = 70
        /// A node receives shards that merely even out the replica counts only while it stays below this threshold.
        static let balance = 60
    }

    /// The memory usage that a node reports, in bytes.
    package struct Memory: Sendable {
        /// The estimated overhead of a record, in addition to its key and value.
        private static let recordBytes = 70

        fileprivate let usedBytes: Int
        fileprivate let limitBytes: Int
        fileprivate var shardBytes: [Int: Int] = [:]

        /// - Parameter limitBytes: the node's memory limit for records, or 0 if it has none.
        package init(usedBytes: UInt64, limitBytes: UInt64) {
            self.usedBytes = Int(clamping: usedBytes)
            self.limitBytes = Int(clamping: limitBytes)
        }

        /// - Parameter bytes: the total size of the shard's keys and values.
        package mutating func add(shard: Int, keys: UInt64, bytes: UInt64) {
            shardBytes[shard] = Self.bytes(keys: Int(clamping: keys), bytes: Int(clamping: bytes))
        }

        /// The node's memory usage beyond the estimated size of its shards plus 12.5 %. Most of it belongs to shards
        /// that have moved away, and will be freed later.
        fileprivate var excessBytes: Int { max(0, usedBytes - shardBytes.values.reduce(0, +) / 8 * 9) }

        /// Estimates the memory for `keys` records whose keys and values total `bytes`.
        package static func bytes(keys: Int, bytes: Int) -> Int { bytes + keys * recordBytes }
    }

    /// The maximum number of unfinished incoming copies per node. An urgent move for a shard at its minimum of members
    /// may exceed it.
    package static let incomingMax = 16

    package var policy: ClusterPolicy
    /// The current shard map, or nil before the cluster is bootstrapped.
    package var map: ShardMap?
    /// Each shard's view, indexed from 0. An element is nil if its shard never had a view.
    package var views: [ShardView?]
    package var registrations: [String: (node: NodeRegistration, incarnation: UInt64)]
    /// The health of each node, by name. A node without an entry counts as `.silent`.
    package var conditions: [String: Condition]
    /// The nodes that have announced their shutdown. Their silence is no sign of a fault in the network.
    package var stopped: Set<String> = []
    /// Each node's memory usage. A node that is missing from it receives no replicas. If the whole dictionary is nil,
    /// memory was not measured, and every node is assumed to have room.
    package var memory: [String: Memory]?
    package var isPaused: Bool
    /// The `hashTags` setting for the first map. Later maps inherit it.
    package var hashTags = true

    /// - Parameter wallMilliseconds: the time since 1970.
    package init(
        policy: ClusterPolicy,
        map: ShardMap?,
        views: [ShardView?],
        registrations: [String: (node: NodeRegistration, incarnation: UInt64)],
        conditions: [String: Condition],
        wallMilliseconds: UInt64
    ) {
        self.policy = policy
        self.map = map
        self.views = views
        self.registrations = registrations
        self.conditions = conditions
        isPaused = wallMilliseconds < policy.pausedUntilMilliseconds
    }

    /// - Throws: if a registration has a name, a zone or an address that no map may have.
    package func plan() throws(ShardMapError) -> Plan {
        let present = registrations.keys.filter { conditions[$0]?.answers == true && !policy.removed.contains($0) }
        let wanted = max(policy.nodeCount, policy.replicas)
        if map == nil, present.count < wanted {
            return Plan(reasons: [.firstMapWaits(present: present.count, wanted: wanted)])
        }
        // A planner with outdated views may have taken a member out of the map. That node returns to it.
        let members = Set(views.lazy.flatMap { $0?.members ?? [] }.map(\.node)).filter { registrations[$0] != nil }
        var round = Round(self, names: members.union(present).union(map?.nodes.keys.map(\.self) ?? []))
        if isPaused && map != nil { round.reasons.append(.paused) } else { round.decide() }
        let idle = policy.removed.filter { name in
            conditions[name]?.canJoin == true && map?.nodes[name] == nil
                && views.allSatisfy { $0?.replica(name) == nil }
        }
        if !idle.isEmpty { round.reasons.append(.removedRuns(nodes: idle.sorted(by: NaturalOrder.precedes))) }
        return try round.plan()
    }

    fileprivate func address(of name: String) -> NodeAddress { registrations[name]?.node.address ?? map!.nodes[name]! }

    /// The zone from the node's registration, or else from the map.
    fileprivate func zone(of name: String) -> String? { registrations[name]?.node.zone ?? map?.zones[name] }
}

/// One run of the planner. Nodes and shards are numbers from 0.
private struct Round {
    private let input: Planner
    private let names: [String]
    private let conditions: [Planner.Condition]
    /// For each shard, the members in its view, and the subset of them that are reachable and have not restarted.
    private let members: [[Int]]
    private let live: [[Int]]
    /// Whether each node is to be replaced as dead. That requires both that the planner cannot reach it, and that the
    /// shards with live members have dropped it.
    private let isDead: [Bool]
    /// For each node, the number of replicas that it has yet to copy.
    private var incoming: [Int]
    private var placement: Placement
    var reasons: [Plan.Reason] = []

    init(_ input: Planner, names known: Set<String>) {
        self.input = input
        let names = known.sorted(by: NaturalOrder.precedes)
        let numbers = Dictionary(uniqueKeysWithValues: zip(names, 0...))
        let conditions = names.map { input.conditions[$0] ?? .silent }
        let incarnations = names.map { input.registrations[$0]?.incarnation ?? 0 }
        let lists = input.views.indices.map { (input.map?.members(of: $0 + 1) ?? []).map { numbers[$0]! } }
        let members = input.views.map { $0?.members.compactMap { numbers[$0.node] } ?? [] }
        let live = input.views.map { view -> [Int] in
            guard let view else { return [] }
            return view.members.compactMap { member in
                numbers[member.node].flatMap {
                    conditions[$0].answers && incarnations[$0] <= member.incarnation ? $0 : nil
                }
            }
        }
        var nodes = zip(names, conditions).map { name, condition in
            let host = input.address(of: name).host
            let isLeaving = input.policy.removed.contains(name)
            let memory = input.memory?[name]
            let isAvailable = !isLeaving && (input.memory == nil || memory != nil)
            var node = Placement.Node(zone: input.zone(of: name) ?? host, host: host)
            node.isTarget = isAvailable && (condition.isSteady || input.map == nil && condition.answers)
            node.isReserve = isAvailable && condition.canJoin
            node.isLeaving = isLeaving
            node.usedBytes = memory?.usedBytes ?? 0
            node.limitBytes = memory?.limitBytes ?? 0
            node.outgoingBytes = memory?.excessBytes ?? 0
            return node
        }
        var shardBytes = [Int](repeating: 0, count: lists.count)
        for memory in (input.memory ?? [:]).values {
            for (shard, bytes) in memory.shardBytes where shardBytes.indices.contains(shard - 1) {
                shardBytes[shard - 1] = max(bytes, shardBytes[shard - 1])
            }
        }
        var isDead = nodes.indices.map { conditions[$0] == .overdue || nodes[$0].isLeaving && !conditions[$0].answers }
        var incoming = [Int](repeating: 0, count: names.count)
        for shard in lists.indices where !live[shard].isEmpty {
            for node in members[shard] { isDead[node] = false }
            for node in live[shard] where !lists[shard].contains(node) {
                nodes[node].outgoingBytes += shardBytes[shard]
            }
            for node in lists[shard] where !live[shard].contains(node) {
                incoming[node] += 1
                nodes[node].usedBytes += shardBytes[shard]
            }
        }
        let replicas = Array(repeating: input.policy.replicas, count: lists.count)
        placement = Placement(nodes: nodes, lists: lists, replicas: replicas, shardBytes: shardBytes)
        placement.isMovable = lists.indices.map { shard in
            let list = lists[shard]
            return list.count == members[shard].count && list.allSatisfy(live[shard].contains)
        }
        placement.movesEachShardOnce = input.map != nil
        self.names = names
        self.conditions = conditions
        self.members = members
        self.live = live
        self.isDead = isDead
        self.incoming = incoming
    }

    // MARK: The steps

    mutating func decide() {
        let used = Set(placement.lists.joined()).filter { !placement.nodes[$0].isLeaving }.sorted()
        let silent = used.filter { !conditions[$0].answers }
        let isBraking = silent.count { !input.stopped.contains(names[$0]) } > max(1, used.count / 4)
        if input.map == nil, members.allSatisfy(\.isEmpty) { placement.layOut() }
        var stuck = repair(isBraking: isBraking)
        keepMinimums()
        if isBraking {
            reasons.append(.tooManySilent(nodes: silent.map { names[$0] }, of: used.count))
        } else {
            stuck += emptyAndSpread()
            placement.relieveFullNodes()
        }
        let hasMoved = placement.lists != placement.original
        if hasMoved { Rebalancer.level(&placement) }
        // Do not rebalance while a node may still come back, so that a restart moves no shards.
        let awaited = isBraking ? [] : silent.filter { !isDead[$0] }
        let returned = names.indices.filter { conditions[$0] == .returned && !placement.nodes[$0].isLeaving }
        let isUnsettled = used.contains { [.returned, .draining, .stalled].contains(conditions[$0]) }
        if input.map == nil {
            placement.spreadPrimaries()
        } else if !hasMoved, !isBraking, awaited.isEmpty, !isUnsettled {
            Rebalancer.balance(&placement)
            if placement.lists == placement.original, !isCopying { placement.spreadPrimaries() }
        }
        if !awaited.isEmpty { reasons.append(reason(awaiting: awaited)) }
        let stalled = used.filter { conditions[$0] == .stalled }
        if !stalled.isEmpty {
            let others = names.indices.count { !stalled.contains($0) && isRunningAndStaying($0) }
            reasons.append(.stalled(nodes: stalled.map { names[$0] }, isRemovable: others >= input.policy.replicas))
        }
        let failed = names.indices.filter { conditions[$0] == .diskFailed && !placement.nodes[$0].isLeaving }
        if !failed.isEmpty { reasons.append(.diskFailed(nodes: failed.map { names[$0] })) }
        if !stuck.isEmpty { reasons.append(.noTarget(shards: Set(stuck).sorted().map { $0 + 1 })) }
        if !placement.fullNodes.isEmpty { reasons.append(.full(nodes: placement.fullNodes.sorted().map { names[$0] })) }
        // Report a recently returned node only if its waiting period delays a move.
        let waiting = returned.filter { !stuck.isEmpty || !used.contains($0) }
        if !waiting.isEmpty, input.map != nil { reasons.append(.returned(nodes: waiting.map { names[$0] })) }
    }

    /// Explains the wait for silent nodes. The reason promises a replacement only if enough other nodes are running.
    private func reason(awaiting awaited: [Int]) -> Plan.Reason {
        let nodes = awaited.map { names[$0] }
        let others = names.indices.count(where: isRunningAndStaying)
        return others < input.policy.replicas ? .noSpare(nodes: nodes, others: others) : .silent(nodes: nodes)
    }

    private func isRunningAndStaying(_ node: Int) -> Bool {
        conditions[node].answers && !placement.nodes[node].isLeaving
    }

    private var isCopying: Bool { names.indices.contains { incoming[$0] > 0 && conditions[$0].answers } }

    /// All shards, ordered by ascending number of live members, and then along the ring.
    private var byUrgency: [Int] {
        placement.ring.shards { live[$0].count < placement.original[$0].count }.sorted {
            live[$0].count < live[$1].count
        }
    }

    /// Replaces the nodes that will not become members, and gives each shard the policy's number of nodes.
    /// - Returns: the shards for which no node was found.
    private mutating func repair(isBraking: Bool) -> [Int] {
        let replicas = input.policy.replicas
        var stuck: [Int] = []
        var untouched: [Int] = []
        for shard in byUrgency {
            let list = placement.lists[shard]
            var dead = list.filter { isDead[$0] || isGivingUp($0) && !members[shard].contains($0) }
            if dead.isEmpty && list.count >= replicas { continue }
            // A shard without a live member is left alone, as there is nothing to copy from. But if an operator has
            // removed all its nodes, it needs new ones to run the recovery.
            let isGivenUp = dead.count == list.count && list.allSatisfy { placement.nodes[$0].isLeaving }
            if live[shard].isEmpty, input.views[shard]?.members.isEmpty == false, !isGivenUp {
                untouched.append(shard + 1)
                continue
            }
            while placement.lists[shard].count > replicas, let node = dead.popLast() {
                placement.move(shard, from: node, to: nil)
            }
            let places: [Int?] = dead + Array(repeating: nil, count: max(0, replicas - list.count))
            for old in places {
                let isLast = placement.lists[shard].count { conditions[$0].answers } < 2
                if isBraking && !isLast && old.map({ placement.nodes[$0].isLeaving }) != true { continue }
                // Prefer a member that was about to leave the shard, because it already has the data.
                if let member = live[shard].first(where: {
                    placement.nodes[$0].isTarget && placement.fits($0, shard, for: old, .zonesAndHosts)
                }) {
                    placement.move(shard, from: old, to: member)
                } else if !placement.place(shard, for: old, [.zonesAndHosts, .zones] + (isLast ? [.none] : [])) {
                    stuck.append(shard)
                }
            }
        }
        if !untouched.isEmpty { reasons.append(.noLiveMember(shards: untouched.sorted())) }
        return stuck
    }

    private func isGivingUp(_ node: Int) -> Bool {
        placement.nodes[node].isLeaving || conditions[node] == .unfit || conditions[node] == .diskFailed
    }

    private func minimum(of shard: Int) -> Int { input.map?.minMembers(of: shard + 1) ?? 1 }

    /// Counts the shard's members that answer and are not shutting down.
    private func stayingCount(_ shard: Int) -> Int { live[shard].count { conditions[$0] != .draining } }

    /// Replaces nodes without the policy's delay where a shard cannot afford to wait. A shard at its minimum of members
    /// may use a node that has just joined the cluster (`.new`). A shard that a shutdown would take below its minimum
    /// may use any node that can join.
    private mutating func keepMinimums() {
        for shard in byUrgency where !live[shard].isEmpty && stayingCount(shard) <= minimum(of: shard) {
            func absent() -> [Int] {
                placement.lists[shard].filter { !conditions[$0].canJoin && !members[shard].contains($0) }
            }
            for old in absent() { _ = placement.place(shard, for: old) { [conditions] in conditions[$0] == .new } }
            let draining = live[shard].filter { conditions[$0] == .draining }
            if draining.isEmpty { continue }
            let staying = placement.lists[shard].count { node in
                conditions[node].canJoin || live[shard].contains(node) && !draining.contains(node)
            }
            let places = absent() + draining.filter(placement.lists[shard].contains)
            for old in places.prefix(max(0, minimum(of: shard) - staying)) {
                _ = placement.place(shard, for: old, [.zonesAndHosts, .zones, .none], isRescue: true)
            }
        }
    }

    /// Moves replicas off nodes that were removed or whose disks have failed, and out of zones or hosts that hold too
    /// many of one shard. It also drops replicas beyond the policy's count.
    /// - Returns: the shards for which no node was found.
    private mutating func emptyAndSpread() -> [Int] {
        var stuck: [Int] = []
        var waiting: [Int] = []
        let leavers = placement.original.map { list in
            list.first { placement.nodes[$0].isLeaving || conditions[$0] == .diskFailed }
        }
        for shard in placement.ring.shards(keepingTogether: { leavers[$0] != nil }) {
            let list = placement.original[shard]
            let leaving = leavers[shard]
            guard !list.isEmpty, list == placement.lists[shard] else { continue }
            let isTooLong = list.count > input.policy.replicas
            if !placement.isMovable[shard] {
                if leaving != nil || isTooLong || placement.crowdsZone(shard) { waiting.append(shard + 1) }
            } else if isTooLong {
                placement.move(shard, from: leaving ?? placement.mostDispensable(shard), to: nil)
            } else if let leaving {
                if !placement.place(shard, for: leaving) { stuck.append(shard) }
            } else {
                placement.spread(shard)
                if list == placement.lists[shard], placement.crowdsZone(shard) { stuck.append(shard) }
            }
        }
        if !waiting.isEmpty { reasons.append(.notWhole(shards: waiting.sorted())) }
        for node in Set(stuck.compactMap { leavers[$0] }).sorted() where conditions[node] != .diskFailed {
            keepZones(of: leavers.indices.filter { leavers[$0] == node }, at: node)
        }
        return stuck
    }

    /// Takes back the moves that would leave a shard in one zone, because their source cannot be emptied anyway.
    private mutating func keepZones(of shards: [Int], at source: Int) {
        func zoneCount(_ list: [Int]) -> Int { Set(list.map { placement.zones.numbers[$0] }).count }
        for shard in shards where zoneCount(placement.original[shard]) > 1 && zoneCount(placement.lists[shard]) == 1 {
            let list = placement.lists[shard]
            guard !list.contains(source), conditions[source].canJoin,
                let target = list.first(where: { !placement.original[shard].contains($0) })
            else { continue }
            placement.move(shard, from: target, to: source)
        }
    }

    // MARK: The next map

    /// Builds the plan from as many moves as the target nodes can copy at once, and postpones the rest. A node normally
    /// gets more moves only once its backlog is down to half of `incomingMax`, which keeps map changes rare.
    mutating func plan() throws(ShardMapError) -> Plan {
        var plan = Plan(reasons: reasons)
        var lists = placement.lists
        let isBusy = incoming.map { $0 > Planner.incomingMax / 2 }
        let order = lists.indices.filter { lists[$0] != placement.original[$0] }
            .sorted { (live[$0].count, placement.moveNumbers[$0]) < (live[$1].count, placement.moveNumbers[$1]) }
        for shard in order {
            let before = placement.original[shard]
            var gone = before.filter { !lists[shard].contains($0) }[...]
            for new in lists[shard] where !before.contains(new) {
                let old = gone.popFirst()
                let move = Plan.Move(shard: shard + 1, from: old.map { names[$0] }, to: names[new])
                let needsCopy = !live[shard].isEmpty && !live[shard].contains(new)
                let isUrgent = live[shard].count == 1 && before.count > 1
                let cannotWait =
                    stayingCount(shard) <= minimum(of: shard)
                    && (conditions[new] == .new || stayingCount(shard) < live[shard].count)
                    && old.map { !conditions[$0].canJoin } == true
                if needsCopy, !cannotWait, incoming[new] >= Planner.incomingMax || isBusy[new] && !isUrgent {
                    plan.laterMoves.append(move)
                    lists[shard] = lists[shard].compactMap { $0 == new ? old : $0 }
                } else {
                    plan.moves.append(move)
                    if needsCopy { incoming[new] += 1 }
                }
            }
            plan.moves += gone.map { Plan.Move(shard: shard + 1, from: names[$0], to: nil) }
        }
        let next = try makeMap(lists)
        if input.map?.hasSameContent(as: next) != true { plan.map = next }
        return plan
    }

    /// Builds the map from each shard's list of nodes. A silent or removed node stays in the map while a list or a view
    /// names it, because clients need its address.
    private func makeMap(_ lists: [[Int]]) throws(ShardMapError) -> ShardMap {
        // While any assigned node is unreachable, keep silent nodes in the map even if they have no shards. The
        // unreachable node may run a rival planner that still hears them, and the two planners would remove and add
        // them endlessly.
        let mayHaveRival = lists.joined().contains { !conditions[$0].answers }
        var isKept = names.indices.map { (mayHaveRival || conditions[$0].answers) && !placement.nodes[$0].isLeaving }
        for list in [lists, members].joined() { for node in list { isKept[node] = true } }
        let kept = names.indices.filter { isKept[$0] }
        var addresses: [String: NodeAddress] = [:]
        var taken: Set<NodeAddress> = []
        func incarnation(_ node: Int) -> UInt64 { input.registrations[names[node]]?.incarnation ?? 0 }
        for node in kept.sorted(by: { (incarnation($0), $0) > (incarnation($1), $1) }) {
            // A new node may reuse a dead node's address, but addresses in a map must be unique. The node with the
            // older registration gets a placeholder.
            addresses[names[node]] = taken.claim(input.address(of: names[node]))
        }
        var zones: [String: String] = [:]
        for node in kept { zones[names[node]] = input.zone(of: names[node]) }
        return try ShardMap(
            after: input.map,
            hashTags: input.map?.hashTags ?? input.hashTags,
            minMembers: input.policy.minMembers,
            nodes: addresses,
            zones: zones,
            lists: lists.map { $0.map { names[$0] } }
        )
    }
}

extension Planner.Memory {
    package init(_ status: GetStatusResponse) {
        self.init(usedBytes: status.memoryBytes, limitBytes: status.memoryLimitBytes)
        for shard in status.shards { add(shard: shard.shard, keys: shard.keys + shard.tombstones, bytes: shard.bytes) }
    }
}
