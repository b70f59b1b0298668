import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVRegistry
import KVReplica
import KVShardMap
import KVStorage
import KVWire
import Synchronization

/// Connects the `ReplicationCoordinator`, a pure state machine, to the rest of the node.
///
/// `step` gives the coordinator one input, and performs the actions that it returns. Changes to local replicas happen
/// in order, under the coordinator's lock. I/O starts after the lock is released, and its result is a later input.
/// Rules such as R10 are those of docs/internals/replication.md.
///
/// A view is a numbered list of a shard's replicas. A kept copy is
/// the data that remains after a replica is dropped; a copy's position is its last version.
final class MembershipDriver: Sendable {
    /// The coordinator's response, if the input of a step was a request.
    private struct Outcome {
        var heartbeat: HeartbeatResponse?
        var positions: GetPositionsResponse?
        var recovery: RecoverResponse?
    }

    let gate: RegistryGate
    let memory: JoinMemoryGuard
    let loader: DiskCopyLoader
    private let node: NodeContext
    private let replicas: LocalReplicas
    private let copies: ShardCopyManager
    private let quarantine: QuarantineWriter
    private let coordinator: Mutex<ReplicationCoordinator>
    /// Whether the process has had to wait for a stale registry.
    private let hasRecalledRegistry = Atomic(false)

    /// - Parameter intactSince: the registration number since which the node has always shut down cleanly, or nil.
    init(
        _ node: NodeContext,
        replicas: LocalReplicas,
        copies: ShardCopyManager,
        quarantine: QuarantineWriter,
        registry: RegistryCopy,
        intactSince: UInt64?,
        now: MonotonicTime
    ) {
        self.node = node
        self.replicas = replicas
        self.copies = copies
        self.quarantine = quarantine
        gate = RegistryGate(node, copy: registry)
        memory = JoinMemoryGuard(node, reclamation: replicas.reclamation)
        loader = DiskCopyLoader(node, replicas: replicas)
        coordinator = Mutex(
            ReplicationCoordinator(
                node: node.name,
                process: node.process,
                shardCount: node.shardCount,
                isDurable: node.settings.value.durability == .durable,
                times: node.times,
                disabled: node.ablations,
                intactSince: intactSince,
                now: now,
                copies: { replicas.copyState(of: $0) }
            )
        )
    }

    // MARK: Reading

    /// Reads the coordinator's status. `body` runs under its lock, which avoids copying the state.
    func read<Result: Sendable>(_ body: (MembershipStatus) -> Result) -> Result {
        coordinator.withLock { body($0.status) }
    }

    /// Runs `body` under the coordinator's lock, so no replica is created or dropped meanwhile. Inputs must go through
    /// `step` instead, which performs their actions.
    func withCoordinator<Result: Sendable>(_ body: (inout ReplicationCoordinator) -> Result) -> Result {
        coordinator.withLock { body(&$0) }
    }

    /// The store of the shard's replica or kept copy, the position that the write-ahead log has for it, and that of the
    /// consistent copy which only the disk has. Read its records only inside `LocalReplicas.withStores`, and only while
    /// it is not retired.
    func copy(of shard: Int) -> (records: ShardRecords, loggedPosition: CopyPosition, diskCopy: Version?)? {
        coordinator.withLock { _ in
            replicas.keptCopy(of: shard).map { ($0.records, $0.position, $0.diskCopy) }
                ?? replicas.withReplica(shard) { replica in
                    let position = replica.loggedPosition
                    let diskCopy = replica.diskCopy
                    return replica.records.map { ($0, position, diskCopy) }
                }
        }
    }

    // MARK: Inputs

    /// Applies entries of the registry: all of them at first, and later the changed ones.
    /// - Returns: false if they are of a generation that this node rejects (R19).
    @discardableResult
    func registryChanged(_ entries: [RegistryEntry]) -> Bool {
        guard gate.admit(entries) else { return false }
        apply(entries)
        return true
    }

    /// Applies the disk's copy of the registry, so that a process which cannot register knows its cluster (R19).
    func recallRegistry() {
        hasRecalledRegistry.store(true, ordering: .relaxed)
        apply(gate.copy.entries)
    }

    /// Whether the process still waits for a sound registry. It must answer no heartbeat meanwhile: nodes whose
    /// registry works would take its earlier process for reachable, and never drop it.
    var waitsForRegistry: Bool { hasRecalledRegistry.load(ordering: .relaxed) && !read { $0.isRegistered } }

    private func apply(_ entries: [RegistryEntry]) {
        node.revocations.take(entries)
        node.settings.take(entries)
        adoptViews(among: entries)
        step(.registry(entries))
        // The entries name the voters. Count now, because a replica may begin before the next tick, and would write
        // relative deadlines although a majority has answered.
        updateClock()
    }

    /// Adopts the entries that are new views, and returns when all are in force. It releases the coordinator's lock
    /// after each slice, so that the event loops need not wait for another thread that adopts hundreds.
    private func adoptViews(among entries: [RegistryEntry]) {
        guard !entries.isEmpty else { return }
        forEachSlice(of: coordinator.withLock { $0.newViews(among: entries) }) { step(.registry($0)) }
    }

    private func forEachSlice<Element>(of elements: [Element], _ body: ([Element]) -> Void) {
        for start in stride(from: 0, to: elements.count, by: node.slices.views) {
            body(Array(elements[start...].prefix(node.slices.views)))
        }
    }

    /// Sends changes to the registry. The outcomes count only if they pass the gate (R19).
    func replace(
        _ changes: [RegistryChange],
        _ completion: @escaping @Sendable (Result<[RegistryOutcome], RegistryError>) -> Void
    ) {
        guard gate.isOpen else {
            return node.environment.after(milliseconds: 0) { completion(.failure(.awaitsRebuild)) }
        }
        node.environment.replace(changes) { [gate] result in
            let entries = zip(changes, (try? result.get()) ?? []).compactMap { change, outcome in
                switch outcome {
                case .written(let revision): RegistryEntry(key: change.key, value: change.value, revision: revision)
                case .conflict(let entry): entry
                }
            }
            var rejection = RegistryError.awaitsRebuild
            rejection.isInDoubt = true
            completion(gate.admit(entries) ? result : .failure(rejection))
        }
    }

    /// Counts the nodes' clocks again.
    func updateClock() {
        node.clock.update(voters: read { $0.registeredPeers })
        replicas.deadlines.update(in: replicas)
    }

    /// Takes the time from a peer's answer, before the coordinator acts on that answer.
    private func hearClock(_ answer: HeartbeatResponse, from peer: String, sentAt: MonotonicTime) {
        node.clock.hear(WallTime(milliseconds: answer.wallMilliseconds), from: peer, sentAt: sentAt).map(node.report)
        replicas.deadlines.update(in: replicas)
    }

    /// Adopts the views that came with another node's request (S2, S7).
    func take(views: [HeartbeatResponse.ViewEntry]) {
        guard !views.isEmpty, read({ $0.isRegistered }) else { return }
        let shards = views.filter { $0.key.hasPrefix("shard/") }
        if gate.admit(views: shards, isAnswer: false) { adoptViews(among: shards.map { RegistryEntry($0) }) }
    }

    func heartbeat(_ request: HeartbeatRequest) -> HeartbeatResponse {
        guard let response = outcome(of: .heartbeat(request)).heartbeat else {
            preconditionFailure("a heartbeat is answered by its own step")
        }
        return response
    }

    /// Reports the positions of this node's copies for a recovery (R10). It adopts the request's views first, so that
    /// the primary of an earlier view cannot advance a position afterwards.
    func positions(_ request: GetPositionsRequest) -> GetPositionsResponse {
        take(views: request.shards.compactMap(\.entry))
        if replicas.deadlines.awaitsClocks() { return GetPositionsResponse() }
        return outcome(of: .positionsWanted(request)).positions ?? GetPositionsResponse()
    }

    /// Applies an operator's `shardkv recover`.
    func recover(_ request: RecoverRequest) -> RecoverResponse {
        outcome(of: .recover(request)).recovery ?? RecoverResponse(text: "nothing to do", applies: false)
    }

    /// Starts a round of the planner, if one is due on this node.
    func beginPlanning() -> PlanningRound? { coordinator.withLock { $0.beginRound() } }

    func endPlanning(_ round: PlanningRound, wantsChange: Bool) {
        coordinator.withLock { $0.endRound(round, wantsChange: wantsChange) }
    }

    /// Gives the coordinator an input. The caller must not hold a shard's lock.
    func step(_ input: ReplicationInput) { _ = outcome(of: input) }

    // MARK: Actions

    private func outcome(of input: ReplicationInput) -> Outcome {
        let now = node.environment.now
        let wall = node.clock.wall
        let (outcome, requests) = coordinator.withLock { coordinator in
            var outcome = Outcome()
            var requests: [ReplicationAction] = []
            for action in coordinator.step(input, now: now, wall: wall, earliestWall: node.clock.earliest(at: now)) {
                if !perform(action, &outcome) { requests.append(action) }
            }
            return (outcome, requests)
        }
        for request in requests { ask(request) }
        return outcome
    }

    /// Performs a local action, under the coordinator's lock. Returns false for an action that needs I/O.
    private func perform(_ action: ReplicationAction, _ outcome: inout Outcome) -> Bool {
        switch action {
        case .host(let shard): replicas.host(shard)
        case .eraseCopy(let shard):
            replicas.eraseCopy(shard)
            copies.forget(shard)
        case .evictCopy(let shard):
            replicas.evictCopy(shard)
            copies.noteEviction(of: shard, now: node.environment.now)
        case .drop(let shard): replicas.drop(shard)
        case .publish(let shard, let replicaState):
            replicas.publish(shard, replicaState)
            if replicaState.role.isMember { copies.forget(shard) }
        case .lease(let shards, let until):
            for shard in shards { replicas.table.setLease(of: shard, until: until) }
        case .answerHeartbeat(var response):
            response.wallMilliseconds = node.environment.wall.milliseconds
            response.hasRoom = memory.hasRoom
            response.fullDatabases = replicas.table.settings.databases.databases(fullTo: 100)
            response.callsCrowded = node.budget.hasCrowdedCalls
            response.flushMilliseconds = Int(clamping: node.log?.flushMilliseconds(now: node.environment.now) ?? 0)
            outcome.heartbeat = response
        case .answerPositions(let response): outcome.positions = response
        case .answerRecover(let response): outcome.recovery = response
        case .report, .askForGrant, .askForPositions, .replace, .readRegistry, .findEnded, .copy, .gather, .quarantine,
            .reload:
            return false
        }
        return true
    }

    /// Starts an action that needs I/O, without the coordinator's lock.
    private func ask(_ action: ReplicationAction) {
        switch action {
        case .report(let event): node.report(event)
        case .askForGrant(let name, var request):
            request.revocationsHash = node.revocations.hash
            let sentAt = node.environment.now
            node.environment.send(request, to: name, timeoutMilliseconds: UInt32(node.times.silence)) { result in
                if case .success(let answer) = result {
                    self.node.revocations.take(answer, from: name, sentAt: sentAt)
                    // A node that a rebuild has left out must not take a grant for views that it does not know.
                    guard self.gate.admit(views: answer.views, isAnswer: true) else { return }
                    self.hearClock(answer, from: name, sentAt: sentAt)
                }
                self.step(.heartbeatEnded(node: name, sentAt: sentAt, result))
            }
        case .askForPositions(node.name, let request): step(.positions(node: node.name, request, positions(request)))
        case .askForPositions(let other, let request):
            node.environment.send(request, to: other, timeoutMilliseconds: UInt32(node.times.isolation)) { result in
                self.step(.positions(node: other, request, try? result.get()))
            }
        case .replace(let changes):
            replace(changes) { result in
                guard case .success(let outcomes) = result else { return self.step(.replaced(result)) }
                precondition(outcomes.count == changes.count, "the registry answers each change")
                self.forEachSlice(of: outcomes) { self.step(.replaced(.success($0))) }
            }
        case .readRegistry:
            let askedAt = node.environment.now
            node.environment.readRegistry {
                if self.registryChanged($0) { self.step(.registryAnswered(askedAt: askedAt)) }
            }
        case .findEnded(let processes):
            node.environment.findEnded(processes) { ended in
                if !ended.isEmpty { self.step(.ended(ended)) }
            }
        case .copy(let shard, let source, let id): copy(shard, from: source, id: id)
        case .gather(let shard, let view, let name): gather(shard, view: view, from: name)
        case .quarantine(let shard, let view, let incarnation, let after):
            let name = QuarantineName(shard: shard, view: view, incarnation: incarnation, after: after)
            if !quarantine.enqueue(name) { step(.quarantine(shard: shard, isEmpty: true)) }
        case .reload(let shard): loader.enqueue(shard)
        case .host, .eraseCopy, .evictCopy, .drop, .publish, .lease, .answerHeartbeat, .answerPositions, .answerRecover:
            break
        }
    }

    private func handle(_ shard: Int) -> ReplicaHandle { ReplicaHandle(shard, in: replicas, of: node) }

    /// Fills the shard's joining replica from the member on `source` (S8).
    func copy(_ shard: Int, from source: String, id: UInt64) {
        let copier = ShardCopier(
            handle: handle(shard),
            source: source,
            id: id,
            task: NodeTask(),
            copies: copies,
            membership: self
        )
        copies.start(copier) { self.step(.copied(shard: shard, id: id, $0)) }
    }

    /// As the new primary of `view`, fetches the entries that another replica has and this one lacks (S7).
    func gather(_ shard: Int, view: UInt64, from source: String) {
        TailGatherer(handle(shard), from: source, view: view) { self.step($0) }.fetch()
    }
}
