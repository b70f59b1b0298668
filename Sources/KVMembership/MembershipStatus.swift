import KVCore
package import KVSharding
package import KVWire

/// What a coordinator knows at one moment, for the node's status, its probes and its shutdown.
package struct MembershipStatus: Sendable {
    /// Why a shard that the map wants at this node is not served here.
    package enum Wait: Sendable, Hashable {
        /// These nodes have to answer.
        case nodes([String])
        /// The shard goes on without these nodes if they do not answer within the time for absences.
        case dispensableNodes([String])
        /// These members have started without their data directories.
        case disks([String])
    }

    private let known: Knowledge
    private let replicas: [Replica]
    private let planning: PlanningSchedule

    private var roster: Roster { known.roster }
    var links: LinkMonitor { known.links }

    init(_ known: Knowledge, _ replicas: [Replica], _ planning: PlanningSchedule) {
        self.known = known
        self.planning = planning
        self.replicas = replicas
    }

    // MARK: The cluster

    /// The shard map in force; nil before the first.
    package var map: ShardMap? { roster.map }
    /// Its number; 0 before the first.
    package var epoch: UInt64 { roster.epoch }
    /// Nil = the cluster follows a map file.
    package var policy: ClusterPolicy? { roster.policy }
    package var exposures: [ShardMap.Exposure] { roster.exposures }
    /// This process has read its own registration.
    package var isRegistered: Bool { roster.incarnation > 0 }
    /// Another process has registered under this node's name.
    package var isReplaced: Bool { roster.isReplaced }
    package var isLeaving: Bool { known.isLeaving }
    package var disk: DiskCondition { known.disk }

    package func hasDisk(_ node: String) -> Bool { roster.hasDisk(node) }

    /// Where the nodes are, also those that the map does not name any more.
    package var addresses: [String: NodeAddress] {
        Set(roster.registrations.keys).union(map?.nodeNames ?? []).reduce(into: [:]) { $0[$1] = roster.address(of: $1) }
    }

    // MARK: Other nodes

    /// One observation for each other node of the map, and for each that a shard waits for.
    package var peers: [PeerStatus] {
        let awaited = Set(replicas.flatMap(awaited))
        return links.statuses(roster) { roster.isInMap($0) || awaited.contains($0) }
    }

    /// It has been silent for two leases, or has ended.
    package func isLost(_ node: String) -> Bool { links.isLost(node) }

    /// The nodes that answer most others much more slowly than the rest do.
    package var slowNodes: [String] { links.slowNodes.sorted() }

    /// The call tables of some other node are short of memory.
    package var peerHasCrowdedCalls: Bool {
        links.calledNodes.contains { links.capacity(of: $0).hasCrowdedCalls && links.isInContact($0) }
    }

    /// How long another node's disk has lately taken to flush durable writes.
    package func flushMilliseconds(of node: String) -> Int { links.capacity(of: node).flushMilliseconds }

    /// How far its wall clock is ahead of this node's, in milliseconds; nil = it has never answered.
    package func clockAhead(of node: String) -> Int64? { links.clockAhead(of: node) }

    /// A greater difference between wall clocks is reported, in milliseconds.
    package static var clockTolerance: UInt64 { LinkMonitor.clockTolerance }

    // MARK: Shards

    package func state(of shard: Int) -> ShardState {
        switch replicas[shard - 1].role {
        case .outside: roster.owners(of: shard).contains(known.node) ? .waiting : .absent
        case .joining: .joining
        case .member: known.wants(shard) ? .serving : .leaving
        }
    }

    /// Without what the node's stores and copies add; nil = this node has nothing to do with the shard.
    package func status(of shard: Int) -> ShardStatus? {
        guard state(of: shard) != .absent else { return nil }
        var status = ShardStatus(shard: shard, state: state(of: shard))
        let view = replicas[shard - 1].clientView(roster)
        (status.view, status.members, status.joining) = (view.number, view.members, view.joining)
        status.awaited = awaited(replicas[shard - 1])
        return status
    }

    /// How many members a shard has that stay, and whether the map wants more.
    package func urgency(of shard: Int) -> (members: Int, lacksReplica: Bool) {
        let members = replicas[shard - 1].view?.members.count { !links.condition(of: $0.node).isLeaving } ?? 0
        return (members, members < roster.owners(of: shard).count)
    }

    /// The shards with a replica here that lack another one which the map wants.
    package var underReplicatedCount: Int {
        replicas.count { replica in
            replica.joined > 0 && roster.owners(of: replica.shard).contains { replica.view?.member($0) == nil }
        }
    }

    /// The losses that no operator has acknowledged yet.
    package var losses: [(shard: Int, loss: ShardView.Loss)] {
        replicas.compactMap { replica in replica.view?.loss.map { (replica.shard, $0) } }
    }

    /// What shards have been waiting for, for more than a moment.
    package var waits: [(shard: Int, wait: Wait)] {
        replicas.flatMap { replica -> [(shard: Int, wait: Wait)] in
            let (plan, nodes) = (replica.recovery?.plan, awaited(replica))
            var waits: [Wait] = []
            if let plan, plan.hasLostAllMembers, plan.winner != nil, !plan.missingDisks.isEmpty,
                !plan.awaited.contains(where: known.reaches)
            {
                waits.append(.disks(plan.missingDisks))
            }
            if !nodes.isEmpty, known.now > replica.learnedAt + known.times.isolation {
                waits.append(plan?.mayLeaveOutAwaited == true ? .dispensableNodes(nodes) : .nodes(nodes))
            }
            return waits.map { (replica.shard, $0) }
        }
    }

    /// The shards that refuse writes, why, and the nodes that they lack. Only the primary reports this, because another
    /// node may have a stale view.
    package var belowMinimum: [(shard: Int, reason: String, missing: [String])] {
        replicas.compactMap { replica in
            guard replica.isFirstMember, let view = replica.view, let reason = view.tooFewMembersText else {
                return nil
            }
            return (replica.shard, reason, roster.owners(of: replica.shard).filter { view.member($0) == nil }.sorted())
        }
    }

    /// The other nodes for whose records, or answers, a shard waits here.
    private func awaited(_ replica: Replica) -> [String] {
        guard [.waiting, .joining].contains(state(of: replica.shard)), let view = replica.view else { return [] }
        let nodes = replica.recovery?.plan.awaited ?? view.members.map(\.node).filter { !known.reaches($0) }
        return nodes.filter { $0 != known.node }.sorted()
    }

    // MARK: Readiness

    /// It can answer or forward the requests for half of its own shards, or for half of all shards. So a shard that
    /// fails at all nodes makes none of them unready.
    package var canServe: Bool {
        guard map != nil, isRegistered, !isReplaced else { return false }
        var own = (count: 0, usable: 0)
        var all = own
        var isThere: [UInt64: Bool] = [:]
        for replica in replicas {
            let (owners, members) = (roster.owners(of: replica.shard), replica.view?.members ?? [])
            if owners.isEmpty { continue }
            for member in members where isThere[member.process] == nil {
                isThere[member.process] =
                    !roster.isOver(member) && (known.reaches(member.node) || links.isStarting(member.node))
            }
            let usable = !members.isEmpty && members.allSatisfy { isThere[$0.process] == true } ? 1 : 0
            all = (all.count + 1, all.usable + usable)
            if owners.contains(known.node) { own = (own.count + 1, own.usable + usable) }
        }
        return 2 * all.usable >= all.count || own.count > 0 && 2 * own.usable >= own.count
    }

    /// The shards that this node lacks, and can get from a node that runs.
    package var shardsToCopy: [Int] {
        replicas.filter { replica in
            guard [.waiting, .joining].contains(state(of: replica.shard)), let view = replica.view else { return false }
            return view.members.contains { $0.node != known.node && !roster.isOver($0) && !links.isLost($0.node) }
        }.map(\.shard)
    }

    /// Nil = this node has started with shards, or the planner has given it its share.
    package var awaitedShare: AwaitedShare? { planning.awaitedShare(known) }

    /// The node that runs the planner.
    package var firstPlanner: String { PlanningSchedule.firstPlanner(known, replicas) }

    /// What this node would tell the planner of the nodes.
    package var plannerObservation: Planner.Observation { planning.observation(known) }

    // MARK: Shutdown

    /// Another node takes over a shard of this process: as a member, or while it copies. A node that the map wants has
    /// a moment to begin its copy.
    package var isHandoverPending: Bool {
        let changedAt = replicas.reduce(known.drain?.lowerBound ?? .zero) { max($0, $1.learnedAt) }
        return replicas.contains { replica in
            guard replica.member != nil, let view = replica.view else { return false }
            let wanted = known.now < changedAt + 2 * known.times.lease ? roster.owners(of: replica.shard) : []
            return (view.replicas.map(\.node) + wanted).contains(where: known.isStaying)
                || ViewRules(replica, known).awaitsSuccessor(in: view)
        }
    }

    /// The shards of which this process is a member, and no other one that stays.
    package var lastHeldShards: [Int] {
        replicas.filter { $0.member != nil && $0.view?.members.map(\.node).contains(where: known.isStaying) != true }
            .map(\.shard)
    }
}
