package import KVCore
package import KVMetadata
package import KVPlanner
package import KVShardMap
import KVWire

/// A snapshot of the replication coordinator's state, for the node's status, its health probes and its shutdown.
///
/// The shard map says which nodes should hold a shard, and the shard's view lists those that do. A view's members are
/// its in-sync replicas.
package struct MembershipStatus: Sendable {
    /// Why this node does not serve a shard that the map assigns to it.
    package enum Wait: Sendable, Hashable {
        /// The shard cannot continue until these nodes answer.
        case nodes([String])
        /// The shard continues without these nodes if they do not answer within `ReplicationTimes.absence`.
        case dispensableNodes([String])
        /// These members have started without their data directories.
        case disks([String])
        /// These nodes had writes that no exact copy is known to have, and their copies are damaged or were catching
        /// up.
        case incompleteDisks([String])
    }

    private let known: ClusterState
    private let replicas: [Replica]
    private let planning: PlanningSchedule
    private let nodesInRepair: Set<String>

    private var roster: Roster { known.roster }
    var links: LinkMonitor { known.links }

    init(_ known: ClusterState, _ replicas: [Replica], _ planning: PlanningSchedule, _ neighborhood: TopologySummary) {
        nodesInRepair = neighborhood.nodesInRepair
        self.known = known
        self.planning = planning
        self.replicas = replicas
    }

    // MARK: The cluster

    /// The shard map in force; nil before the first.
    package var map: ShardMap? { roster.map }
    /// The epoch of the shard map, or 0 before the first map.
    package var epoch: UInt64 { roster.epoch }
    /// The planner's policy, or nil if the cluster follows a map file.
    package var policy: ClusterPolicy? { roster.policy }
    package var exposures: [ShardMap.Exposure] { roster.exposures }
    /// Whether this process has read its own registration back from the registry.
    package var isRegistered: Bool { roster.incarnation > 0 }
    /// Whether a newer process has registered under this node's name.
    package var isReplaced: Bool { roster.isReplaced }
    package var isLeaving: Bool { known.isLeaving }
    package var disk: DiskCondition { known.disk }

    package func hasDisk(_ node: String) -> Bool { roster.hasDisk(node) }

    package var hasAnyDisk: Bool { roster.registrations.keys.contains(where: roster.hasDisk) }

    /// The addresses of all known nodes, including registered nodes that are no longer in the shard map.
    package var addresses: [String: NodeAddress] {
        Set(roster.registrations.keys).union(map?.nodeNames ?? []).reduce(into: [:]) { $0[$1] = roster.address(of: $1) }
    }

    /// The Redis ports of this node and of the map's nodes, where they have one.
    package var redisAddresses: [String: NodeAddress] {
        roster.registrations.filter { $0.key == roster.node || roster.isInMap($0.key) }.compactMapValues(
            \.node.redisAddress
        )
    }

    /// The masters for Redis Cluster clients, without `isAgreed`. It is nil unless this process has registered a Redis
    /// port.
    package var redisMasters: RedisMasters? {
        guard isRegistered, roster.registrations[known.node]?.node.redisAddress != nil else { return nil }
        let names = (map?.nodes.keys.sorted() ?? [known.node]).filter {
            roster.registrations[$0]?.node.redisClusterAddress != nil && policy?.removed.contains($0) != true
        }
        // Such a node must not claim all slots. It is more likely that all others serve.
        let isAlone = 2 * links.calledNodes.count(where: links.isLost) > links.calledNodes.count && isCutOff
        // The last node to stop keeps the slots, so that clients still know a Cluster port after the restart.
        let isLast = names.allSatisfy { $0 == known.node || links.isAway($0) }
        let isMaster = names.contains(known.node) && (!isLeaving || isLast) && !isAlone
        func describe(_ name: String) -> RedisMasters.Node? {
            guard let registration = roster.registrations[name]?.node, let ordinary = registration.redisAddress,
                let cluster = registration.redisClusterAddress
            else { return nil }
            let isServing = name == known.node ? isMaster : isAlone || !links.isAway(name)
            return .init(name: name, clusterAddress: cluster, ordinaryAddress: ordinary, isServing: isServing)
        }
        let nodes = names.compactMap(describe)
        // MOVED to an address that several ports share, such as a load balancer's, could lead back to its sender. So
        // each node then names only itself.
        let serving = nodes.filter(\.isServing)
        let ownAddresses = Set(serving.map(\.clusterAddress)).subtracting(serving.map(\.ordinaryAddress))
        let listed = ownAddresses.count == serving.count ? nodes : nodes.filter { $0.name == known.node }
        var masters = RedisMasters(own: describe(known.node), nodes: listed)
        masters.isCutOff = isAlone
        return masters
    }

    // MARK: Other nodes

    /// The hash of another node's `redisMasters`, or nil if it is not in contact.
    package func mastersHash(of node: String) -> UInt64? { links.mastersHash(of: node) }

    /// The link status of each peer that is in the shard map, or that a shard is waiting for.
    package var peers: [PeerStatus] {
        let awaited = Set(replicas.flatMap(awaited))
        return links.statuses(roster) { roster.isInMap($0) || awaited.contains($0) }
    }

    /// The other nodes of the shard map. It visits every shard.
    package var peerObservations: [PeerObservation] {
        var peers = links.observations(roster)
        let indices = Dictionary(uniqueKeysWithValues: zip(peers.map(\.node), peers.indices))
        for replica in replicas {
            for owner in roster.owners(of: replica.shard) {
                guard let index = indices[owner] else { continue }
                if replica.view?.resigned == peers[index].process { peers[index].hasResigned = true }
                switch replica.view?.member(owner)?.process {
                case nil: peers[index].lacking.insert(replica.shard)
                case peers[index].process: peers[index].held.insert(replica.shard)
                default: peers[index].heldEarlier.insert(replica.shard)
                }
            }
        }
        return peers
    }

    /// Whether the node has been silent for two lease periods, or has exited.
    package func isLost(_ node: String) -> Bool { links.isLost(node) }

    /// The nodes that at least half of their partners report as much slower than other peers.
    package var slowNodes: [String] { links.slowNodes.sorted() }

    /// Whether some peer is short of memory for its deduplication tables, which keep the results of writes to
    /// deduplicate retries.
    package var peerHasCrowdedCalls: Bool {
        links.calledNodes.contains { links.capacity(of: $0).hasCrowdedCalls && links.isInContact($0) }
    }

    /// The other nodes of the shard map that have ever started, or nil before the first map.
    package var registeredPeers: [String]? {
        roster.map?.nodes.keys.filter { $0 != roster.node && roster.registrations[$0] != nil }
    }

    // MARK: Shards

    package func state(of shard: Int) -> ShardState {
        switch replicas[shard - 1].role {
        case .outside: roster.owners(of: shard).contains(known.node) ? .waiting : .absent
        case .joining: .joining
        case .member: known.wants(shard) ? .serving : .leaving
        }
    }

    /// Returns the membership part of a shard's status, without sizes or copy progress. It is nil if the shard is
    /// neither hosted by this node nor assigned to it.
    package func status(of shard: Int) -> ShardStatus? {
        guard state(of: shard) != .absent else { return nil }
        var status = ShardStatus(shard: shard, state: state(of: shard))
        let view = replicas[shard - 1].clientView(roster)
        status.view = view.number
        status.members = view.members
        status.joining = view.joining
        status.awaited = awaited(replicas[shard - 1])
        status.lostRanges = (self.view(of: shard)?.lostRanges ?? []).map {
            LostRange(
                position: $0.position,
                view: $0.view,
                repairedIn: $0.repairedIn,
                isReported: self.view(of: shard)?.loss?.view == $0.view,
                repairedThrough: $0.repairedThrough
            )
        }
        return status
    }

    package func view(of shard: Int) -> ShardView? { replicas[shard - 1].view }

    /// Counts a shard's in-sync replicas that are not shutting down, and tells whether the shard map asks for more.
    package func urgency(of shard: Int) -> (members: Int, lacksReplica: Bool) {
        let members = replicas[shard - 1].view?.members.count { !links.condition(of: $0.node).isLeaving } ?? 0
        return (members, members < roster.owners(of: shard).count)
    }

    /// Whether this node is joining a shard, or is about to join one again.
    package var isJoining: Bool { replicas.contains { $0.joiner != nil || $0.outsider?.copy == .inTheWay } }

    /// Whether this node's copy of the shard may fill the node, and so stop the Sets of its other shards (R13). It may
    /// if the shard's members are nearly full too, or if the shard refuses writes without it, and old copies that a
    /// recovery may need take the room. Otherwise the shard does not fit this node.
    package func mayFillMemory(with shard: Int) -> Bool {
        guard let view = replicas[shard - 1].view, !known.areMembersNearlyFull(in: view) else { return true }
        return view.hasTooFewMembers && replicas.contains { $0.member == nil && needsCopy(of: $0.shard) }
    }

    /// How a shard's lack of memory may end (R13).
    package enum MemoryShortage {
        /// Only by a delete, or a higher limit.
        case lasting
        /// Each full member that answers has records that the end of a repair may free.
        case untilRepaired
        /// All full members are silent, so that they will report again or be dropped. No write commits before that.
        case unconfirmed
    }

    /// - Parameter isFullHere: whether this node lacks the memory for the write.
    package func memoryShortage(in shard: Int, isFullHere: Bool, now: MonotonicTime) -> MemoryShortage {
        let members = replicas[shard - 1].view?.members.map(\.node) ?? []
        let full = members.filter { $0 == known.node ? isFullHere : !links.condition(of: $0).hasRoom }
        guard !full.isEmpty, known.keeps(.makingRoom) else { return .lasting }
        let recently = now.earlier(by: known.times.silence)
        let answering = full.filter { $0 == known.node || links.hasAnswered($0, since: recently) }
        if answering.isEmpty { return .unconfirmed }
        return answering.allSatisfy(nodesInRepair.contains) ? .untilRepaired : .lasting
    }

    /// The followers for which this primary refuses new data, according to their last heartbeat responses. Bit N of
    /// `databases` is set if Redis database N has reached its limit at the follower.
    package var fullFollowers: [(node: String, isOutOfMemory: Bool, databases: UInt16)] {
        links.calledNodes.compactMap { name in
            let condition = links.condition(of: name)
            guard !condition.hasRoom || condition.fullDatabases != 0, links.isInContact(name),
                replicas.contains(where: { $0.isFirstMember && $0.view?.member(name) != nil })
            else { return nil }
            return (name, !condition.hasRoom, condition.fullDatabases)
        }
    }

    /// Whether a recovery of the shard may need the copy on this node's disk (R15).
    package func needsCopy(of shard: Int) -> Bool {
        replicas[shard - 1].view.map { $0.needsCopy(of: known.node) || ShardRecovery.isNeeded(in: $0, known) } ?? true
    }

    /// The number of local shards for which some node in the shard map is not an in-sync replica.
    package var underReplicatedCount: Int {
        replicas.count { replica in
            replica.joined > 0 && roster.owners(of: replica.shard).contains { replica.view?.member($0) == nil }
        }
    }

    /// The possible data losses from shard recoveries that no operator has acknowledged yet.
    package var losses: [(shard: Int, loss: ShardView.Loss)] {
        replicas.compactMap { replica in replica.view?.loss.map { (replica.shard, $0) } }
    }

    /// The shards that are stuck at this node, each with the nodes or disks that it waits for.
    package var waits: [(shard: Int, wait: Wait)] {
        replicas.flatMap { replica -> [(shard: Int, wait: Wait)] in
            let plan = replica.recovery?.plan
            let nodes = awaited(replica)
            var waits: [Wait] = []
            if let plan, plan.hasLostAllMembers, plan.winner != nil, !plan.missingDisks.isEmpty,
                !plan.awaited.contains(where: known.reaches)
            {
                waits.append(.disks(plan.missingDisks))
            } else if let plan, plan.awaited.isEmpty, !plan.incompleteDisks.isEmpty {
                waits.append(.incompleteDisks(plan.incompleteDisks))
            }
            if !nodes.isEmpty, known.now > replica.learnedAt + known.times.isolation {
                waits.append(plan?.mayLeaveOutAwaited == true ? .dispensableNodes(nodes) : .nodes(nodes))
            }
            return waits.map { (replica.shard, $0) }
        }
    }

    /// The shards that should long have dropped the replicas that this node's group cannot reach, and their nodes.
    package var overdueFailover: (shards: [Int], nodes: [String])? {
        var shards = [Int]()
        var nodes = Set<String>()
        for replica in replicas {
            guard let split = known.partitions[replica.shard], known.now >= split.since + known.times.overdueFailover
            else {
                continue
            }
            shards.append(replica.shard)
            nodes.formUnion(split.leftOut)
        }
        return shards.isEmpty ? nil : (shards, nodes.sorted())
    }

    /// The shards that refuse writes for lack of members, each with the reason and the missing nodes. Only the primary
    /// reports a shard, because another node may have a stale view.
    package var belowMinimum: [(shard: Int, reason: String, missing: [String])] {
        replicas.compactMap { replica in
            guard replica.isFirstMember, let view = replica.view, let reason = view.tooFewMembersText else {
                return nil
            }
            return (replica.shard, reason, roster.owners(of: replica.shard).filter { view.member($0) == nil }.sorted())
        }
    }

    /// The peers that this node is waiting for before it can serve the shard: those that a recovery awaits, or else the
    /// unreachable members.
    private func awaited(_ replica: Replica) -> [String] {
        guard [.waiting, .joining].contains(state(of: replica.shard)), let view = replica.view else { return [] }
        let nodes = replica.recovery?.plan.awaited ?? view.members.map(\.node).filter { !known.reaches($0) }
        return nodes.filter { $0 != known.node }.sorted()
    }

    // MARK: Readiness

    /// Whether this node can answer or forward the requests for at least half of its own shards, or half of all shards.
    /// Requiring every shard would let one unavailable shard fail the readiness probes of all nodes.
    package var canServe: Bool {
        guard map != nil, isRegistered, !isReplaced else { return false }
        var own = (count: 0, usable: 0)
        var all = own
        var isThere: [UInt64: Bool] = [:]
        for replica in replicas {
            let owners = roster.owners(of: replica.shard)
            let members = replica.view?.members ?? []
            if owners.isEmpty { continue }
            for member in members where isThere[member.process] == nil {
                isThere[member.process] =
                    !roster.hasExitedOrRestarted(member)
                    && (known.reaches(member.node) || links.isStarting(member.node))
            }
            let usable = !members.isEmpty && members.allSatisfy { isThere[$0.process] == true } ? 1 : 0
            all = (all.count + 1, all.usable + usable)
            if owners.contains(known.node) { own = (own.count + 1, own.usable + usable) }
        }
        return 2 * all.usable >= all.count || own.count > 0 && 2 * own.usable >= own.count
    }

    /// Whether this node's own network may be at fault: it hears no majority, and cannot serve. A host that refuses a
    /// connection is heard.
    package var isCutOff: Bool { 2 * links.silentNodes.count { !$0.isRefused } > links.calledNodes.count && !canServe }

    /// Which requests the network may be holding up on their way to this node.
    package var connectivity: Connectivity {
        let unanswered = links.silentNodes.filter { !links.getsAnswers($0.node, from: known.node) }
        let silent = Dictionary(unanswered.map { ($0.node, $0.since) } + links.unheardNodes, uniquingKeysWith: min)
        return Connectivity(
            silentPeers: silent.merging(links.departedNodes, uniquingKeysWith: min),
            isolation: isolation(from: Set(silent.keys))
        )
    }

    /// Unlike `isCutOff`, this counts a refused connection as silence, because a firewall that rejects packets looks
    /// like a stopped process.
    private func isolation(from silent: Set<String>) -> Connectivity.Isolation {
        guard 2 * silent.count > links.calledNodes.count else { return .none }
        let acceptsWrites = replicas.contains { replica in
            guard replica.member != nil, let view = replica.view else { return false }
            return !view.hasTooFewMembers && !view.members.contains { silent.contains($0.node) }
        }
        guard acceptsWrites, canServe else { return .cutOff }
        return silent.allSatisfy(links.isStoppedOrJustStarted) ? .none : .acceptingWrites
    }

    /// The assigned shards that this node does not serve yet, and can copy from a running member.
    package var shardsToCopy: [Int] {
        replicas.filter { replica in
            guard [.waiting, .joining].contains(state(of: replica.shard)), let view = replica.view else { return false }
            return view.members.contains {
                $0.node != known.node && !roster.hasExitedOrRestarted($0) && !links.isLost($0.node)
            }
        }.map(\.shard)
    }

    /// Why this new node still lacks its share of the shards. It is nil if the node started with shards or has received
    /// them.
    package var awaitedShare: PlacementWaitReason? { planning.awaitedShare(known) }

    /// The node that runs the planner.
    package var firstPlanner: String { PlanningSchedule.firstPlanner(known, replicas) }

    /// The health of all nodes as this node sees it, as input for the planner.
    package var plannerObservation: Planner.Observation { planning.observation(known) }

    // MARK: Shutdown

    /// Whether a shutdown should keep waiting, because another node is taking over one of this process's shards. A node
    /// that the map assigns to the shard gets two lease periods to begin its copy. A new process may be in sync before
    /// it has answered a heartbeat, so it gets the time to say whether it stays.
    package var isHandoverPending: Bool {
        let changedAt = replicas.reduce(known.drain?.lowerBound ?? .zero) { max($0, $1.learnedAt) }
        return replicas.contains { replica in
            guard replica.member != nil, let view = replica.view else { return false }
            if view.members.contains(where: { mayStay($0.node) }) { return true }
            let wanted = known.now < changedAt + 2 * known.times.lease ? roster.owners(of: replica.shard) : []
            return (view.replicas.map(\.node) + wanted).contains { known.isStaying($0) || links.hasNewProcess($0) }
                || ViewRules(replica, known).awaitsSuccessor(in: view)
        }
    }

    /// Unlike `isStaying`, this holds through a brief silence, which may be this node's own stall.
    private func mayStay(_ name: String) -> Bool { name != known.node && !links.isLost(name) && !links.isAway(name) }

    /// Whether this node needs peers to commit writes, and all of them are lost, stopped or shutting down.
    package var isStranded: Bool {
        links.calledNodes.allSatisfy(links.isAway)
            && replicas.contains { $0.member != nil && (roster.map?.minMembers(of: $0.shard) ?? 1) > 1 }
    }

    /// The shards that will have no reachable in-sync replica once this process exits.
    package var lastHeldShards: [Int] {
        replicas.filter { $0.member != nil && $0.view?.members.map(\.node).contains(where: known.isStaying) != true }
            .map(\.shard)
    }
}

/// A summary of what `MembershipStatus.canServe` depends on. Comparing two of them visits no shard.
package struct ServingConditions: Sendable, Equatable {
    let change: UInt64
    let revision: UInt64
    let contacts: [Bool]
}
