// Terms: a view is the numbered list of a shard's replicas, stored in the registry. Its members are the in-sync
// replicas, and the first member is the primary. A member serves reads under a lease, which needs a grant from every
// other replica. A kept copy is the data that a node retains after leaving a view. A step is the handling of one input.
// Tags such as R7 name rules of docs/internals/replication.md.

package import KVCore
import KVMetadata
package import KVRegistry
import KVShardMap
import KVWire

/// The state machine that manages the membership of a node's shards. It turns inputs into actions, and does no I/O.
///
/// Each input marks the shards that it affects. One loop then reconciles the marked shards, and their actions are
/// returned together. Inputs may arrive late, twice or out of order.
package struct ReplicationCoordinator: Sendable {
    /// Returns the current state of the node's data for a shard, whether a replica or a kept copy, or nil if it has
    /// none.
    package typealias CopyLookup = @Sendable (_ shard: Int) -> CopyState?

    /// The actions and the follow-up work collected during the current step.
    private struct Output {
        var actions: [ReplicationAction] = []
        /// For each node, the shards for which a recovery must ask how up to date that node's copy is.
        var questions: [String: [Int]] = [:]
        /// Whether a lease may have a new end, or new shards.
        var hasStaleLeases = false
        /// The shards whose copies were evicted, and those that were recovered. They are collected so that one event
        /// covers many shards.
        var evicted: [Int] = []
        var recovered: [RecordLoss?: [Int]] = [:]
    }

    /// The maximum number of shards that this node copies concurrently. KVNode applies a lower limit to large shards.
    private static let maxCopies = 16
    /// The maximum number of primaries handed over per heartbeat interval. Each handover briefly delays the shard's
    /// writes.
    private static let maxHandovers = 32
    /// The size at which a GetPositions request is split.
    private static let maxQuestionBytes = 32 << 10
    private static let retryMilliseconds: UInt64 = 100
    /// After this many failures, a copy is no longer reported to the planner as making progress.
    private static let maxCopyFaults = 8

    private let lookUpCopy: CopyLookup
    private let inheritedSince: UInt64?
    /// Whether a copy has gone back to an earlier position, because the disk lacked its last entries (R9).
    private var hasLostEntries = false
    private var known: ClusterState
    private var replicas: [Replica]
    private var proposals = Proposals()
    private var planning: PlanningSchedule
    private var queue = WorkQueue()
    private var output = Output()

    /// The greatest registry revision that this process has seen. It reveals a registry restored from an old backup
    /// (R12).
    package private(set) var registryRevision: UInt64 = 0
    /// The registry keys whose newest values cannot be decoded, and why. If such a value is a shard's view, this node
    /// proposes no change to it and holds no read lease for the shard.
    package private(set) var unreadableValues: [String: (revision: UInt64, reason: String)] = [:]
    /// The number of views that this process has adopted, over all shards. A peer sends back the last count that it
    /// saw, and receives only the views adopted since.
    private var changeCount: UInt64 = 0
    private var neighborhood = TopologySummary()
    /// The `changeCount` and the map's epoch from which `neighborhood` was computed.
    private var neighborhoodSource: (change: UInt64, epoch: UInt64) = (0, 0)
    /// For each shard, the state that was last published to the rest of the node.
    private var published: [ReplicaState?]
    private var leases = Leases()
    private var copying: Set<Int> = []
    /// The shards that have dropped this node since the last tick. Their views arrive in slices, but make one event.
    private var unreportedDrops: [Int] = []
    private var lastCopyID: UInt64 = 0
    private var proposedAt = MonotonicTime.zero
    private var findEndedAt = MonotonicTime.zero
    private var reportFailoverAt = MonotonicTime.zero
    private var visitPrimariesAt = MonotonicTime.zero

    /// - Parameters:
    ///   - process: a random id for this process, greater than 0.
    ///   - intactSince: the incarnation (restart number) since which every process of this node has closed its
    ///     write-ahead log cleanly, or nil if the previous process did not.
    ///   - copies: looks up the node's data for a shard. It runs during steps, so it must not call the coordinator.
    package init(
        node: String,
        process: UInt64,
        shardCount: Int,
        isDurable: Bool,
        times: ReplicationTimes,
        disabled: Ablations = [],
        intactSince: UInt64? = nil,
        now: MonotonicTime,
        copies: @escaping CopyLookup
    ) {
        lookUpCopy = copies
        inheritedSince = intactSince
        known = ClusterState(node: node, process: process, times: times, disabled: disabled, now: now)
        known.isDurable = isDurable
        replicas = (1...shardCount).map { Replica(shard: $0, hasCopy: copies($0) != nil) }
        planning = PlanningSchedule(shardCount: shardCount, times: times, now: now)
        published = Array(repeating: nil, count: shardCount)
    }

    package var status: MembershipStatus { MembershipStatus(known, replicas, planning, neighborhood) }

    package var servingConditions: ServingConditions {
        ServingConditions(change: changeCount, revision: registryRevision, contacts: known.links.contacts)
    }

    /// The incarnation (restart number) since which the node has lost no data. Unless it was passed to `init`, it is
    /// this process's own incarnation, or nil until the process has registered.
    package var intactSince: UInt64? {
        let own = known.roster.incarnation
        return hasLostEntries ? own + 1 : inheritedSince ?? (own > 0 ? own : nil)
    }

    /// - Parameter earliestWall: the earliest time that may be the right one, if the nodes' clocks leave a doubt.
    package mutating func step(
        _ input: ReplicationInput,
        now: MonotonicTime,
        wall: WallTime,
        earliestWall: WallTime? = nil
    ) -> [ReplicationAction] {
        known.links.advance(to: now)
        known.wall = wall
        known.earliestWall = earliestWall ?? wall
        take(input)
        refreshLinks()
        if known.links.hasUrgentHeartbeat { askForGrants() }
        while case let shards = queue.takeMarked(), !shards.isEmpty {
            for shard in shards { reconcile(shard) }
        }
        propose()
        renewLeases()
        askForPositions()
        reportTogether()
        return exchange(&output, with: Output()).actions
    }

    // MARK: The planner

    /// Returns a planning round if one is due. The caller runs it, and then calls `endRound`.
    package mutating func beginRound() -> PlanningRound? {
        planning.begin(known, replicas, revision: registryRevision, change: changeCount)
    }

    /// Records the outcome of a planning round.
    /// - Parameter wantsChange: whether the plan produced a new map, even if it was not written.
    package mutating func endRound(_ round: PlanningRound, wantsChange: Bool) {
        planning.end(round, wantsChange: wantsChange, known)
    }

    /// Whether this node is the leading planner, which reports the obstacles to the plan.
    package var isFirstPlanner: Bool { planning.isFirstPlanner }

    // MARK: Inputs

    private var now: MonotonicTime { known.now }

    private subscript(shard: Int) -> Replica {
        // With `_read`, Swift 6.3 copies a large field of the replica only after it has freed the accessor's frame.
        get { replicas[shard - 1] }
        _modify { yield &replicas[shard - 1] }
    }

    /// Changes a shard's replica, and has it reconciled.
    private mutating func update(_ shard: Int, _ body: (inout Replica) -> Void) {
        body(&replicas[shard - 1])
        queue.mark(shard)
    }

    private mutating func emit(_ action: ReplicationAction) { output.actions.append(action) }

    private mutating func markAll() { queue.mark(1...replicas.count) }

    private mutating func markShards(of name: String) {
        queue.mark(replicas.lazy.filter { $0.view?.replica(name) != nil }.map(\.shard))
    }

    private mutating func refreshLinks() {
        let before = known.links.matrix
        let accusations = known.links.accusations
        known.links.refresh(known.roster)
        for (name, accusers) in known.links.accusations where accusers != accusations[name] { markShards(of: name) }
        let matrix = known.links.matrix
        let now = now
        guard matrix != before else { return }
        known.partitions.follow(matrix, now: now)
        // A host that falls silent may carry the member of etcd that this node uses. A read finds another one, before
        // the failover needs it.
        if !known.links.row.late.isEmpty || !known.links.row.down.isEmpty, known.registry.ask(now: now) {
            emit(.readRegistry)
        }
        for link in matrix.down.symmetricDifference(before.down) {
            let ends = [link.first, link.second].filter { $0 != known.node }
            queue.mark(
                replicas.lazy.filter { replica in ends.allSatisfy { replica.view?.replica($0) != nil } }.map(\.shard)
            )
        }
    }

    private mutating func take(_ input: ReplicationInput) {
        let now = now
        switch input {
        case .registry(let entries): for entry in entries { take(entry) }
        case .replaced(let result): proposalsEnded(result)
        case .registryAnswered(let askedAt):
            known.registry.answered(askedAt: askedAt, now: now)
            output.hasStaleLeases = true
        case .tick(let memoryPercent): tick(memoryPercent: memoryPercent)
        case .heartbeat(let request): emit(.answerHeartbeat(answer(request)))
        case .heartbeatEnded(let name, let sentAt, .success(let answer)): take(answer, from: name, sentAt: sentAt)
        case .heartbeatEnded(let name, let sentAt, .failure(let error)):
            let process = known.links.heartbeatFailed(name, sentAt: sentAt, isRefused: error.reason == .refused)
            // The connection broke, so check whether the peer's process has exited. If it has, the failover need not
            // wait for its lease to expire. Only a cluster on one machine can check this.
            if error.code == .unavailable, process > 0, !known.roster.hasExited(process) { emit(.findEnded([process])) }
        case .ended(let processes):
            known.roster.noteEnded(processes)
            // A shard may also wait for the lease of a process that its view no longer names.
            markAll()
        case .copied(let shard, let id, let result): copyEnded(shard, id: id, result)
        case .gathered(let shard, let view, let name, let isDone):
            guard var takeover = self[shard].takeover, view >= takeover.since else { return }
            takeover.asked.remove(name)
            if isDone { takeover.answered.insert(name) } else { takeover.retryAt = now + Self.retryMilliseconds / 10 }
            update(shard) { $0.takeover = takeover }
        case .handedOver(let shard, let view): update(shard) { $0.completeHandover(in: view) }
        case .positionsWanted(let request): emit(.answerPositions(answer(request)))
        case .positions(let name, let request, let response): take(response, to: request, from: name)
        case .unanswered(let name): known.links.appendTimedOut(name)
        case .answered(let name): known.links.appendSucceeded(name)
        case .disk(let condition):
            known.disk = condition
            markAll()
        case .diskRoom(let isNearlyFull):
            known.isDiskNearlyFull = isNearlyFull
            markAll()
        case .quarantine(let shard, let isEmpty): quarantineEnded(shard, isEmpty: isEmpty)
        case .reloaded(let shard): reloadEnded(shard)
        case .memoryIsShort(let isOverLimit, let percent): makeRoom(isOverLimit: isOverLimit, livePercent: percent)
        case .raiseView(let shard, let above):
            let highest = max(self[shard].primary?.raiseAbove ?? 0, above)
            update(shard) { $0.primary?.raiseAbove = highest }
        case .repaired(let shard, let ranges, let lastLoss):
            if self[shard].view?.lostRanges.last?.view == lastLoss { update(shard) { $0.primary?.repaired = ranges } }
        case .leave(let deadline):
            known.drain = now...max(now, deadline)
            markAll()
        case .recover(let request): emit(.answerRecover(answer(request)))
        }
    }

    private mutating func tick(memoryPercent: Int) {
        if neighborhoodSource != (changeCount, known.roster.epoch) {
            neighborhood = TopologySummary(replicas, known.roster)
            neighborhoodSource = (changeCount, known.roster.epoch)
        }
        let roster = known.roster
        let neighborhood = neighborhood
        output.actions += known.links.tick(roster, neighborhood).map { .report($0) }
        // The planner may run on any node, and follows those that leave or copy, or that no partner watches.
        if known.isLeaving || !copying.isEmpty || neighborhood.partners.isEmpty { known.links.survey() }
        known.capacity = LinkMonitor.Capacity(
            diskFails: known.disk == .failed,
            isCopying: copying.contains { self[$0].joiner?.faults ?? 0 < Self.maxCopyFaults },
            memoryPercent: memoryPercent
        )
        planning.observe(known, replicas, revision: registryRevision, change: changeCount)
        let due = queue.tick(now: now)
        visitPrimaries()
        reportOverdueFailover()
        let dropped = exchange(&unreportedDrops, with: [])
        if !dropped.isEmpty { emit(.report(.wasDropped(shards: dropped.sorted()))) }
        findEnded(in: due + queue.changing)
        askForGrants()
    }

    /// Looks for an overdue failover once in a lease period, and repeats its report once in sixty.
    private mutating func reportOverdueFailover() {
        guard now >= reportFailoverAt, !known.links.matrix.down.isEmpty else { return }
        let overdue = status.overdueFailover
        reportFailoverAt = now + (overdue == nil ? 1 : 60) * known.times.lease
        if let overdue { emit(.report(.failoverOverdue(shards: overdue.shards, nodes: overdue.nodes))) }
    }

    /// Hands shards over to the primaries that the map prefers (S7), which balances the load because a primary does
    /// most of a write's work.
    private mutating func visitPrimaries() {
        guard now >= visitPrimariesAt else { return }
        visitPrimariesAt = now + known.times.heartbeat
        var handovers = 0
        let isSlow = known.links.slowNodes.contains(known.node)
        for shard in isSlow ? Array(1...replicas.count) : neighborhood.borrowedShards {
            guard handovers < Self.maxHandovers, ViewRules(self[shard], known).preferredOrder != nil else { continue }
            update(shard) { $0.primary?.mayHandOver = true }
            handovers += 1
        }
    }

    /// Asks the operating system whether the processes of these shards' replicas have exited. The lease of an exited
    /// process need not be waited out. This works only with a directory registry, whose nodes share one machine.
    private mutating func findEnded(in shards: [Int]) {
        guard now >= findEndedAt else { return }
        let named = shards.compactMap { self[$0].view }.flatMap { $0.replicas + $0.former.map(\.replica) }
        let processes = Set(named.map(\.process)).filter { $0 != known.roster.process && !known.roster.hasExited($0) }
        guard !processes.isEmpty else { return }
        findEndedAt = now + Self.retryMilliseconds / 2
        emit(.findEnded(processes.sorted()))
    }

    // MARK: The registry

    private mutating func take(_ entry: RegistryEntry) {
        registryRevision = max(registryRevision, entry.revision)
        guard entry.revision > unreadableValues[entry.key]?.revision ?? 0 else { return }
        let shard = shard(ofKey: entry.key)
        let parts = shard == nil ? entry.key.split(separator: "/", maxSplits: 1).map(String.init) : []
        do throws(RegistryValueError) {
            if let shard {
                guard entry.revision > self[shard].revision else { return }
                learn(try ShardView(json: entry.value), of: shard, from: entry)
            } else if parts.count == 2, parts[0] == "node" {
                guard entry.revision > known.roster.incarnation(of: parts[1]) else { return }
                let registration = try NodeRegistration(json: entry.value)
                let incarnation = registration.incarnation ?? entry.revision
                guard incarnation > known.roster.incarnation(of: parts[1]) else { return }
                take(registration, of: parts[1], revision: incarnation)
            } else if entry.key == ClusterPolicy.key {
                guard entry.revision > known.roster.policyRevision else { return }
                known.roster.take(try ClusterPolicy(json: entry.value), revision: entry.revision)
                markAll()
            } else if entry.key == "map" {
                guard entry.revision > known.roster.epoch else { return }
                try takeMap(entry)
            }
            unreadableValues[entry.key] = nil
        } catch { unreadableValues[entry.key] = (entry.revision, error.description) }
        if let shard { queue.mark(shard) }
    }

    /// Returns the entries that are views which this node lacks. A registered process may adopt any of them apart from
    /// the others, as if a peer had passed them on. Before it has registered, the list is empty.
    package func newViews(among entries: [RegistryEntry]) -> [RegistryEntry] {
        guard known.roster.incarnation > 0 else { return [] }
        return entries.filter { entry in shard(ofKey: entry.key).map { entry.revision > self[$0].revision } ?? false }
    }

    private func shard(ofKey key: String) -> Int? { Proposals.shard(ofKey: key).flatMap(existing) }

    private func existing(_ shard: Int) -> Int? { replicas.indices.contains(shard - 1) ? shard : nil }

    private mutating func takeMap(_ entry: RegistryEntry) throws(RegistryValueError) {
        guard let map = try? ShardMap(json: entry.value), map.numShards == replicas.count else {
            throw RegistryValueError("it is not a shard map of \(replicas.count) shards")
        }
        known.roster.take(map, revision: entry.revision)
        for name in map.nodeNames where name != known.node { known.links.add(name) }
        markAll()
    }

    private mutating func take(_ registration: NodeRegistration, of name: String, revision: UInt64) {
        let now = now
        known.roster.take(registration, of: name, revision: revision, now: now)
        cancelWriteOffs(of: name)
        if name == known.node { return markAll() }
        known.links.add(name)
        markShards(of: name)
    }

    /// Adopts a shard's view if it is newer, and starts or stops the local replica accordingly.
    private mutating func learn(_ view: ShardView, of shard: Int, from entry: RegistryEntry) {
        registryRevision = max(registryRevision, entry.revision)
        let viewEntry = HeartbeatResponse.ViewEntry(key: entry.key, value: entry.value, revision: entry.revision)
        let old = self[shard]
        guard view.number > old.view?.number ?? 0 else {
            if view == old.view, entry.revision > old.revision { self[shard].refresh(viewEntry) }
            return
        }
        proposals.viewChanged(shard)
        changeCount += 1
        for replica in view.replicas + view.former.map(\.replica) where replica.node != known.node {
            known.links.add(replica.node)
        }
        update(shard) { [changeCount, known] in $0.adopt(view, viewEntry, change: changeCount, known) }
        let new = self[shard]
        if new.source == nil { copying.remove(shard) }
        if old.joined > 0, new.joined != old.joined {
            emit(.drop(shard))
            published[shard - 1] = nil
            if !known.keeps(.keepCopy) { eraseCopy(shard) }
        }
        if new.joined > 0, new.joined != old.joined { emit(.host(shard)) }

        if new.member != nil, old.member == nil || new.joined != old.joined {
            if view.hasEarlierLog, new.joined == view.logStart {
                let loss = view.loss.flatMap { $0.view == view.logStart ? RecordLoss($0) : nil }
                output.recovered[loss, default: []].append(shard)
            }
            emit(.report(.serving(shard: shard, view: view.number, members: view.members.map(\.node))))
        } else if old.joined > 0, new.joined == 0 {
            if known.wants(shard) {
                unreportedDrops.append(shard)
            } else {
                emit(.report(.left(shard: shard, view: view.number)))
            }
        }
    }

    private mutating func reportTogether() {
        if !output.evicted.isEmpty { emit(.report(.evicted(shards: output.evicted.sorted()))) }
        for (loss, shards) in output.recovered.sorted(by: { $0.value[0] < $1.value[0] }) {
            emit(.report(loss.map { .lost(shards: shards.sorted(), $0) } ?? .recovered(shards: shards.sorted())))
        }
    }

    // MARK: Heartbeats (R7, P1)

    private mutating func askForGrants() {
        guard known.roster.incarnation > 0 else { return }
        let roster = known.roster
        let wall = known.wall
        for (name, var request) in known.links.dueHeartbeats(roster, wall: wall) {
            request.accused = known.links.row.accused
            emit(.askForGrant(node: name, request))
        }
    }

    /// Whether a later process of the node has registered. The heartbeats of the earlier one then say nothing about the
    /// link to that node. An incarnation of 0 is a process that has not registered yet.
    private func isReplaced(_ name: String, incarnation: UInt64) -> Bool {
        incarnation > 0 && incarnation < known.roster.incarnation(of: name) && known.keeps(.twins)
    }

    private mutating func take(_ answer: HeartbeatResponse, from name: String, sentAt: MonotonicTime) {
        let now = now
        if isReplaced(name, incarnation: answer.incarnation) {
            _ = known.links.heartbeatFailed(name, sentAt: sentAt, isRefused: false)
            return
        }
        let news = known.links.heartbeatAnswered(name, sentAt: sentAt, answer)
        if news.isFirstContact { markAll() } else if news.isNewProcess || news.hasNewCondition { markShards(of: name) }
        if news.isReturn { cancelWriteOffs(of: name) }
        for entry in answer.views where known.roster.incarnation > 0 {
            take(RegistryEntry(key: entry.key, value: entry.value, revision: entry.revision))
        }
        if answer.isGranted {
            let start = known.keeps(.sentAt) ? sentAt : now
            precondition(start <= now, "R7: no grant counts from a time that is still to come")
            let terms = LeaseGrants.Terms(
                fresh: UInt64(answer.freshMilliseconds),
                valid: UInt64(answer.validMilliseconds)
            )
            known.grants.receive(terms, from: name, process: answer.process, requestedAt: start)
            output.hasStaleLeases = true
        }
        askForGrants()
    }

    private mutating func answer(_ request: HeartbeatRequest) -> HeartbeatResponse {
        let now = now
        let roster = known.roster
        var response = HeartbeatResponse(
            process: roster.process,
            incarnation: roster.incarnation,
            isGranted: false,
            views: [],
            change: changeCount,
            hasRoom: true
        )
        response.isLeaving = known.isLeaving
        response.padding = request.padding
        response.diskFails = known.capacity.diskFails
        response.isDiskNearlyFull = known.isDiskNearlyFull
        response.isCopying = known.capacity.isCopying
        response.memoryPercent = known.capacity.memoryPercent
        // Keep no state for unknown nodes.
        guard roster.incarnation > 0, known.links.isKnown(request.node) else { return response }
        if !isReplaced(request.node, incarnation: request.incarnation), known.links.heartbeatReceived(request) {
            markShards(of: request.node)
        }
        let row = known.links.row
        response.down = row.down
        response.late = row.late
        response.slow = row.slow
        let knownChange = request.knownProcess == roster.process ? request.knownChange : 0
        if knownChange < changeCount, known.keeps(.grantViews) {
            response.views = replicas.compactMap { $0.change > knownChange ? $0.viewEntry : nil }
        }
        let terms = grantTerms(for: request)
        if let terms { known.grants.give(terms, to: request.process, now: now) }
        response.isGranted = terms != nil
        response.freshMilliseconds = Int(terms?.fresh ?? 0)
        response.validMilliseconds = Int(terms?.valid ?? 0)
        response.accused = row.accused
        response.isUnreached = !known.links.isReached(request.node)
        return response
    }

    /// The terms of the grant that a heartbeat gets, or nil if it gets none.
    private func grantTerms(for request: HeartbeatRequest) -> LeaseGrants.Terms? {
        let node = request.node
        guard request.incarnation >= known.roster.incarnation(of: node) else { return nil }
        // A lone member waits for the end of the validity, which must be short if its writes depend on that (P3).
        let validity = neighborhood.sharesOnlyQuorums(with: node) ? known.times.validity : known.times.lease
        return LeaseGrants.Terms(fresh: known.partitions.freshness(for: node, known.times, now: now), valid: validity)
    }

    private mutating func renewLeases() {
        let now = now
        if output.hasStaleLeases { output.actions += leases.renew(known).map { .lease($0.shards, until: $0.end) } }
        if leases.needRegistry, known.registry.ask(now: now) { emit(.readRegistry) }
    }

    /// What the shard's lease depends on, or nil if this node may not answer its reads by any.
    private func leaseTerms(of shard: Int) -> Leases.Terms? {
        guard self[shard].member != nil, !proposals.isResigning(from: shard), !known.roster.isReplaced,
            isReadable(shard), self[shard].pauseEnd(known) == nil
        else { return nil }
        return Leases.Terms(
            grantors: self[shard].others(than: known.node),
            needsRegistry: self[shard].view?.readsNeedRegistry == true && known.keeps(.registryLease)
        )
    }

    // MARK: Reconciling a shard

    private func isReadable(_ shard: Int) -> Bool {
        unreadableValues.isEmpty || unreadableValues[Proposals.key(of: shard)] == nil
    }

    private func rules(for shard: Int) -> ViewRules {
        ViewRules(self[shard], known, isInDoubt: proposals.isInDoubt(shard))
    }

    private mutating func reconcile(_ shard: Int) {
        noteSplit(shard)
        if known.roster.incarnation > 0, known.roster.map != nil, isReadable(shard) {
            reloadIfNeeded(shard)
            settleCopy(shard)
            recoverIfNeeded(shard)
            copyIfNeeded(shard)
            gatherIfNeeded(shard)
            noteCommit(shard)
            if !proposals.isInFlight(shard) {
                switch rules(for: shard).decision {
                case .stay: break
                case .wait: queue.wait(shard, until: self[shard].recovery == nil ? .zero : now + known.times.heartbeat)
                case .change: queue.change(shard)
                }
            }
        }
        publish(shard)
        checkInvariants(of: shard)
    }

    private func checkInvariants(of shard: Int) {
        let replica = self[shard]
        replica.checkInvariants(at: known.node)
        precondition(copying.contains(shard) == (replica.source != nil), "each running copy is counted")
        guard let terms = leases.terms(of: shard) else { return }
        precondition(replica.member != nil, "R7: only a member has a lease")
        precondition(terms.grantors.count + 1 == replica.view?.replicas.count, "R7: all other replicas grant a lease")
        precondition(!proposals.isResigning(from: shard), "P4: a replica that leaves has no lease")
    }

    /// Checks whether the view's no-op entry is committed, which the next view records (R10, R18).
    private mutating func noteCommit(_ shard: Int) {
        guard let view = self[shard].view, view.awaitsCommit || view.isDurable || !view.dropped.isEmpty,
            !self[shard].hasSeenCommit, let commit = lookUpCopy(shard)?.commit
        else { return }
        if commit.view == view.number, commit.count > 0 { self[shard].hasSeenCommit = true }
    }

    /// Tracks which replicas a partition separates from this member's best-connected group (R8).
    private mutating func noteSplit(_ shard: Int) {
        let replicas =
            self[shard].member == nil ? nil : self[shard].view.map { PartitionResolver.Replicas($0, known.roster) }
        let matrix = known.links.matrix
        let now = now
        known.partitions.assign(shard, to: replicas, matrix, now: now)
        guard let choice = known.partitions[shard]?.choice else { return }
        // Groups rank by their links in the whole cluster.
        known.links.survey()
        if choice.hasRival { known.links.probe() }
        if choice.waitLeases > 0, known.registry.ask(now: now) { emit(.readRegistry) }
    }

    private mutating func publish(_ shard: Int) {
        if let end = self[shard].pauseEnd(known) { queue.wait(shard, until: end) }
        if let end = self[shard].leaseWaitEnd(known) {
            RareBranch.waitForDroppedLease.reach()
            queue.wait(shard, until: end)
        }
        let replicaState = ReplicaState(self[shard], known, isBeingDropped: proposals.isResigning(from: shard))
        let terms = leaseTerms(of: shard)
        let isNew = replicaState != published[shard - 1]
        guard isNew || terms != leases.terms(of: shard) else { return }
        // The lease changes first, because the new view may need other grants. It must not lapse meanwhile, or a read
        // on another thread would wait for a commit.
        if leases.terms(of: shard) != nil {
            let isSameReplica = published[shard - 1]?.joined == replicaState.joined
            emit(.lease([shard], until: isSameReplica ? terms?.end(known) ?? .zero : .zero))
        }
        leases.assign(shard, to: terms)
        output.hasStaleLeases = true
        published[shard - 1] = replicaState
        if isNew { emit(.publish(shard, replicaState)) }
    }

    // MARK: Proposals (R2)

    /// Sends all pending view changes to the registry in one batch, unless a batch is already in flight.
    private mutating func propose() {
        guard !proposals.isBusy, !queue.changing.isEmpty, !awaitsMoreCopies else { return }
        if proposals.isPausing(at: now) {
            for shard in queue.changing { queue.wait(shard) }
            return
        }
        var views: [(shard: Int, next: ShardView, hasNewPrimary: Bool)] = []
        for shard in queue.takeChanging() {
            // Decide again, because time has passed since the shard was queued.
            recoverIfNeeded(shard)
            let rules = rules(for: shard)
            guard case .change(let next) = rules.decision else {
                queue.wait(shard)
                continue
            }
            rules.checkInvariants(of: next)
            views.append((shard, next, next.primary != self[shard].view?.primary))
        }
        // A registry may write a batch in parts. Shards with a new primary go first, because they have more steps left.
        var changes: [RegistryChange] = []
        for (shard, next, _) in views.filter(\.hasNewPrimary) + views.filter({ !$0.hasNewPrimary }) {
            let resigns = next.resigned != nil && known.keeps(.resignation)
            changes.append(proposals.add(next, of: shard, replacing: self[shard].revision, resigns: resigns))
            publish(shard)
        }
        guard !changes.isEmpty else { return }
        proposedAt = now
        emit(.replace(changes))
    }

    /// Whether the pending changes should wait for others, which lasts one lease at most. They do if all of them only
    /// make a complete copy a member of a shard that takes writes without it, and other copies are still under way.
    private var awaitsMoreCopies: Bool {
        guard now < proposedAt + known.times.lease else { return false }
        return queue.changing.allSatisfy {
            self[$0].joiner?.progress == .complete && self[$0].view?.hasTooFewMembers == false
        } && replicas.contains { $0.joiner.map { $0.progress != .complete } ?? false }
    }

    private mutating func proposalsEnded(_ result: Result<[RegistryOutcome], RegistryError>) {
        switch result {
        case .success: if proposals.hasFailed { emit(.report(.registryBack)) }
        case .failure(let error):
            if !proposals.hasFailed { emit(.report(.registryFailed(error.message))) }
            known.registry.failed()
            emit(.readRegistry)
        }
        let now = now
        for (shard, outcome) in proposals.end(result, now: now) {
            queue.mark(shard)
            switch outcome {
            case .written(let view, let entry): learn(view, of: shard, from: entry)
            case .conflict(let entry?): take(entry)
            case .conflict(nil), .failed: break
            }
        }
    }

    // MARK: Kept copies (R15, R16)

    /// Backs up a kept copy that has records the shard lacks (R16), or erases one that is no longer needed (R15). A
    /// node whose commit mark is from after a cut has joined since, and so has saved its writes already.
    private mutating func settleCopy(_ shard: Int) {
        let replica = self[shard]
        guard let outsider = replica.outsider, outsider.copy != .none, !outsider.isBusy else { return }
        guard let view = replica.view else { return quarantine(shard, view: 0, erases: true) }
        if view.members.isEmpty { return eraseCopy(shard) }
        let copy = lookUpCopy(shard) ?? CopyState()
        let newest = copy.newest
        if view.hasAbandoned(newest) {
            if outsider.copy != .wasQuarantined, known.keeps(.quarantine) {
                return quarantine(shard, view: view.number, erases: !view.hasEarlierLog)
            }
        } else if let cut = view.cut(behind: copy.lastOwnEntry, newest: newest), cut.view != outsider.savedCut,
            copy.commitMark.view < cut.view, known.keeps(.savedWrites)
        {
            self[shard].outsider?.copy = .beingSaved(cut: cut.view, wereCommitted: copy.commitMark > cut.position)
            let incarnation = known.roster.incarnation
            return emit(.quarantine(shard: shard, view: view.number, incarnation: incarnation, after: cut.position))
        }
        if outsider.hasUnreportedLoss {
            guard let loss = view.loss, loss.kind != .recentWrites else { return }
            self[shard].outsider?.hasUnreportedLoss = false
        }
        // Keep the copy for now, because a recovery may need it.
        if ShardRecovery.isNeeded(in: view, known) { return queue.wait(shard, until: now + known.times.heartbeat) }
        // A copy that is newer than the registry's view means that the registry has lost views, as after a restore.
        // Back the copy up, and then erase it (R12).
        if newest.view > view.number, known.keeps(.quarantine) {
            return quarantine(shard, view: view.number, erases: true)
        }
        if replica.isCandidate || view.holder(known.node) != nil { return }
        let isListed = view.former.contains { $0.replica.node == known.node }
        if !isListed, !known.roster.owners(of: shard).contains(known.node) { return eraseCopy(shard) }
        if outsider.copy == .inTheWay { evictCopy(shard) }
    }

    private mutating func quarantineEnded(_ shard: Int, isEmpty: Bool) {
        switch self[shard].outsider?.copy {
        case .beingQuarantined(erases: true)?: eraseCopy(shard)
        case .beingQuarantined?: update(shard) { $0.outsider?.copy = .wasQuarantined }
        case .beingSaved(let cut, let wereCommitted)?:
            if !isEmpty { (wereCommitted ? RareBranch.savedWritesLost : .writesSaved).reach() }
            update(shard) { replica in
                replica.outsider?.copy = .kept
                replica.outsider?.savedCut = cut
                if wereCommitted, !isEmpty { replica.outsider?.hasUnreportedLoss = true }
            }
        default: break
        }
    }

    /// Frees the old copies (R13). One that a recovery may need goes only if the disk has flushed it. If the members
    /// are about as full, an old copy may well be accurate, and it goes only when the limit is exceeded.
    private mutating func makeRoom(isOverLimit: Bool, livePercent: Int) {
        guard known.keeps(.makingRoom) else { return }
        for replica in replicas where replica.member == nil {
            let shard = replica.shard
            guard let view = replica.view,
                isOverLimit || !known.areMembersNearlyFull(in: view, orAbove: livePercent - 3),
                !ShardRecovery.isNeeded(in: view, known), !replica.isCandidate,
                let copy = lookUpCopy(shard), copy.hasOldRecords
            else { continue }
            if view.needsCopy(of: known.node) {
                guard copy.isOldCopyFlushed, known.disk != .failed, view.member(known.node) == nil else { continue }
                RareBranch.holderEvicts.reach()
            }
            if let joiner = replica.joiner, joiner.progress != .outOfMemory {
                copying.remove(shard)
                evictCopy(shard)
                update(shard) { $0.joiner?.progress = .waiting(until: .zero) }
            } else if let outsider = replica.outsider, !outsider.isBusy, !outsider.hasUnreportedLoss {
                // The copy may have to be saved first.
                settleCopy(shard)
                if self[shard].outsider?.copy == outsider.copy { evictCopy(shard) }
            }
        }
    }

    private mutating func evictCopy(_ shard: Int) {
        RareBranch.copyEvicted.reach()
        emit(.evictCopy(shard))
        output.evicted.append(shard)
        if self[shard].outsider?.copy == .inTheWay { self[shard].outsider?.copy = .kept }
    }

    private mutating func quarantine(_ shard: Int, view: UInt64, erases: Bool) {
        self[shard].outsider?.copy = .beingQuarantined(erases: erases)
        emit(.quarantine(shard: shard, view: view, incarnation: known.roster.incarnation))
    }

    private mutating func eraseCopy(_ shard: Int) {
        emit(.eraseCopy(shard))
        update(shard) { $0.outsider?.copy = .none }
    }

    // MARK: Recovery (R10)

    private mutating func recoverIfNeeded(_ shard: Int) {
        guard self[shard].member == nil, let view = self[shard].view, ShardRecovery.isNeeded(in: view, known),
            known.wants(shard) || hasDiskCopy(shard)
        else {
            self[shard].recovery = nil
            if self[shard].outsider?.copy != .beingReloaded { self[shard].interruptedRecovery = nil }
            return
        }
        let earlier = self[shard].interruptedRecovery
        var recovery =
            self[shard].recovery
            ?? ShardRecovery(view, of: shard, learnedAt: self[shard].learnedAt, continuing: earlier, known)
        for name in recovery.advance(known) { output.questions[name, default: []].append(shard) }
        self[shard].recovery = recovery
        if self[shard].outsider?.copy == .beingReloaded { return }
        self[shard].interruptedRecovery = recovery.needsDiskCopy(known) && hasDiskCopy(shard) ? recovery : nil
    }

    private func hasDiskCopy(_ shard: Int) -> Bool { lookUpCopy(shard)?.hasDiskCopy == true && known.keeps(.diskCopy) }

    /// Loads the disk's consistent copy, once a new view has voided the reports of the inconsistent one (R9). If that
    /// copy may lack writes, the newer records of the inconsistent one are quarantined first.
    private mutating func reloadIfNeeded(_ shard: Int) {
        guard let earlier = self[shard].interruptedRecovery, let view = self[shard].view,
            view.number > earlier.view.number, self[shard].outsider?.isBusy == false, !self[shard].isCandidate,
            ShardRecovery.isNeeded(in: view, known), let copy = lookUpCopy(shard), copy.hasDiskCopy
        else { return }
        self[shard].outsider?.copy = .beingReloaded
        if !earlier.isDiskCopyLossless(known) {
            let incarnation = known.roster.incarnation
            emit(.quarantine(shard: shard, view: view.number, incarnation: incarnation, after: copy.position.version))
        }
        emit(.reload(shard: shard))
    }

    private mutating func reloadEnded(_ shard: Int) {
        guard self[shard].outsider?.copy == .beingReloaded else { return }
        let reported = self[shard].interruptedRecovery?.plan.copies[known.node]?.position.version
        if lookUpCopy(shard)?.position.version != reported { hasLostEntries = true }
        update(shard) {
            $0.outsider?.copy = .kept
            $0.interruptedRecovery = nil
        }
    }

    private mutating func askForPositions() {
        for (name, shards) in output.questions.sorted(by: { $0.key < $1.key }) {
            var request = GetPositionsRequest()
            var bytes = 0
            for shard in shards {
                guard let view = self[shard].view, let entry = self[shard].viewEntry else { continue }
                request.shards.append(.init(shard: shard, view: view.number, entry: entry))
                bytes += entry.value.count + 64
                guard bytes >= Self.maxQuestionBytes else { continue }
                emit(.askForPositions(node: name, request))
                request = GetPositionsRequest()
                bytes = 0
            }
            if bytes > 0 { emit(.askForPositions(node: name, request)) }
        }
    }

    /// Reports how up to date this node's copies are, for a recovery. It omits shards for which this node has a
    /// different view, is a member, or is still backing up its copy.
    private mutating func answer(_ request: GetPositionsRequest) -> GetPositionsResponse {
        var response = GetPositionsResponse(incarnation: known.roster.incarnation, intactSince: intactSince ?? 0)
        guard response.incarnation > 0, known.roster.map != nil else { return response }
        for question in request.shards {
            guard let shard = existing(question.shard), self[shard].view?.number == question.view,
                self[shard].member == nil, self[shard].outsider?.isReportable != false
            else { continue }
            self[shard].isCandidate = true
            let copy = lookUpCopy(shard) ?? CopyState()
            response.positions.append(
                .init(
                    shard: shard,
                    version: copy.position.version,
                    isInconsistent: copy.position.isInconsistent,
                    newestVersion: copy.newest
                )
            )
        }
        return response
    }

    private mutating func take(_ response: GetPositionsResponse?, to request: GetPositionsRequest, from name: String) {
        var reports: [Int: CopyReport] = [:]
        if let response {
            for found in response.positions {
                let copy = CopyState(
                    position: CopyPosition(version: found.version, isInconsistent: found.isInconsistent),
                    newest: found.newestVersion
                )
                reports[found.shard] = CopyReport(
                    incarnation: response.incarnation,
                    intactSince: response.intactSince,
                    copy: copy
                )
            }
        }
        // Ignore a response from a process whose registration this node has not seen. The request is retried later.
        let isCurrent = response?.incarnation == known.roster.incarnation(of: name)
        for question in request.shards where self[question.shard].view?.number == question.view {
            update(question.shard) { [now] in
                $0.recovery?.take(isCurrent ? reports[question.shard] : nil, from: name, now: now)
            }
        }
    }

    private mutating func answer(_ request: RecoverRequest) -> RecoverResponse {
        guard let shard = existing(request.shard) else {
            return RecoverResponse(
                text: "there is no shard \(request.shard): the cluster has \(replicas.count)",
                applies: false
            )
        }
        let (answer, changed) = RecoverEvaluator(replica: self[shard], known: known).evaluate(request)
        if request.isConfirmed, let changed { update(shard) { $0 = changed } }
        return answer
    }

    private mutating func cancelWriteOffs(of name: String) {
        for index in replicas.indices {
            replicas[index].recovery?.cancelWriteOff(of: name)
            replicas[index].interruptedRecovery?.cancelWriteOff(of: name)
        }
    }

    // MARK: A joining replica (S8, R9)

    private mutating func copyIfNeeded(_ shard: Int) {
        guard let joiner = self[shard].joiner, case .waiting(let time) = joiner.progress else { return }
        guard now >= time, copying.count < Self.maxCopies, let source = self[shard].nextSource(known) else {
            return queue.wait(shard)
        }
        self[shard].lastSource = source
        let id = lastCopyID + 1
        lastCopyID = id
        copying.insert(shard)
        self[shard].joiner?.progress = .copying(source: source, id: id)
        emit(.copy(shard: shard, source: source, id: id))
    }

    private mutating func copyEnded(_ shard: Int, id: UInt64, _ result: Result<Void, RPCError>) {
        guard var joiner = self[shard].joiner, case .copying(let source, id) = joiner.progress else { return }
        copying.remove(shard)
        joiner.progress = .complete
        if case .failure(let error) = result {
            // A source that is not ready may just not have seen the new view yet, so retry sooner.
            let isEarly = error.reason == .notReady
            let retryAt = now + (isEarly ? Self.retryMilliseconds / 10 : Self.retryMilliseconds)
            joiner.progress = error.reason == .memoryFull ? .outOfMemory : .waiting(until: retryAt)
            joiner.failedAttempts += 1
            if !isEarly { joiner.faults += 1 }
            // One failure may be this node's own stall.
            joiner.changesSource = isEarly ? joiner.failedAttempts.isMultiple(of: 8) : joiner.faults.isMultiple(of: 2)
            if joiner.failedAttempts.nonzeroBitCount == 1, !isEarly || joiner.failedAttempts > 8 {
                emit(.report(.copyFailed(shard: shard, source: source, error)))
            }
        }
        update(shard) { $0.joiner = joiner }
    }

    // MARK: The primary (S7)

    private mutating func gatherIfNeeded(_ shard: Int) {
        guard var takeover = self[shard].takeover, let view = self[shard].view else { return }
        let missing = self[shard].others(than: known.node).map(\.node).filter { !takeover.answered.contains($0) }
        if missing.isEmpty { return self[shard].completeTakeover() }
        guard now >= takeover.retryAt else { return queue.wait(shard) }
        for name in missing where takeover.asked.insert(name).inserted {
            emit(.gather(shard: shard, view: view.number, node: name))
        }
        self[shard].takeover = takeover
    }
}
