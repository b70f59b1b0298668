import KVMembership
package import KVRegistry
package import KVSharding
import KVCore
import KVDiskLog
import KVStorage
import KVWire
import Synchronization

/// Runs the coordinator's actions: first the local ones, in order, and then the requests to other nodes.
extension Node {
    /// The effects of a step outside of the node's own state.
    struct Outcome {
        var heartbeat: HeartbeatResponse?
        var positions: GetPositionsResponse?
        var recovery: RecoverResponse?
    }

    // MARK: For the server's process

    /// What the registry holds, at first, or what changed in it.
    package func registryChanged(_ entries: [RegistryEntry]) {
        settings.take(entries)
        step(.level(isDurable: settings.durability == .durable))
        step(.registry(entries))
    }

    /// Runs the timers. Call it about every 50 ms.
    package func tick() {
        step(.tick(memoryPercent: memoryPercent))
        tickStreams()
        if !hasRoom { reportFullMemory() }
        budget.tick(now: environment.now)
        budget.peerHasCrowdedCalls.store(membership { $0.peerHasCrowdedCalls }, ordering: .relaxed)
        if let log {
            budget.log.store(log.records.bufferedBytes, ordering: .relaxed)
            log.records.limitBuffer(to: 2 * budget.maxUnflushedBytes)
        }
        planIfDue()
        watchDisk()
        log?.noteClocks(now: environment.now, wall: environment.wall)
    }

    /// Tells the operator, at most once a minute.
    func reportFullMemory() {
        let now = environment.now
        guard now >= upkeep.nextMemoryReport.load(ordering: .relaxed) else { return }
        upkeep.nextMemoryReport.store(now + 60_000, ordering: .relaxed)
        report(.memoryFull(limitBytes: pool.limitBytes))
    }

    /// Reads what the coordinator knows. `body` runs under its lock, so that no step has to copy that state.
    func membership<Result: Sendable>(_ body: (MembershipStatus) -> Result) -> Result {
        replication.withLock { body($0.status) }
    }

    /// The shard map in force; nil before the first.
    package var map: ShardMap? { membership { $0.map } }

    /// The number of the map in force, 0 before the first.
    package var mapEpoch: UInt64 { membership { $0.epoch } }

    /// Where the nodes of the cluster are, those that the map does not name any more too.
    package var addresses: [String: NodeAddress] { membership { $0.addresses } }

    /// Another process has registered under this node's name: this one is to end.
    package var isReplaced: Bool { membership { $0.isReplaced } }

    /// The node is shutting down: it gives up its replicas where others have the shard. Wait while `isHandoverPending`,
    /// for at most `milliseconds`.
    package func beginDraining(milliseconds: UInt64 = 10_000) {
        info.statusInputs.withLock { $0.isDraining = true }
        step(.leave(by: environment.now + milliseconds))
    }

    package var isHandoverPending: Bool { membership { $0.isHandoverPending } }

    /// The shards that have no member left if this process ends now.
    package var lastHeldShards: [Int] { membership { $0.lastHeldShards } }

    /// Those of them that have records.
    package var lastCopies: [Int] {
        lastHeldShards.filter { shard in
            withStores { table.store(shard)?.takeUnretainedValue().statistics.liveCount ?? 0 > 0 }
        }
    }

    /// Why the newest map was refused, for the status; empty = it is in force.
    package func setMapError(_ message: String) { info.statusInputs.withLock { $0.mapError = message } }

    /// Why the registry can't be read, for the status; nil = it can.
    package func setRegistryFailure(_ message: String?) {
        setProblems(message.map { [.registryFails(at: name, $0)] } ?? [], from: "registry")
    }

    /// S2, S7: takes on the views that a primary sends.
    func take(views: [HeartbeatResponse.ViewEntry]) {
        guard !views.isEmpty, membership({ $0.isRegistered }) else { return }
        let shards = views.filter { $0.key.hasPrefix("shard/") }
        step(.registry(shards.map { RegistryEntry(key: $0.key, value: $0.value, revision: $0.revision) }))
    }

    /// R10: the node takes on the views first, so no primary of an earlier view moves a position afterwards.
    func positions(_ request: GetPositionsRequest) -> GetPositionsResponse {
        take(views: request.shards.compactMap(\.entry))
        return step(.positionsWanted(request)).positions ?? GetPositionsResponse()
    }

    // MARK: Steps

    @discardableResult
    func step(_ input: ReplicationInput) -> Outcome {
        let (now, wall) = (environment.now, environment.wall)
        let (outcome, requests) = replication.withLock { coordinator in
            var outcome = Outcome()
            var requests: [ReplicationAction] = []
            for action in coordinator.step(input, now: now, wall: wall) {
                if !perform(action, &outcome) { requests.append(action) }
            }
            return (outcome, requests)
        }
        for request in requests { ask(request) }
        return outcome
    }

    /// - Returns: false = it concerns others, and is done without the lock.
    private func perform(_ action: ReplicationAction, _ outcome: inout Outcome) -> Bool {
        switch action {
        case .host(let shard): host(shard)
        case .eraseCopy(let shard): eraseCopy(shard)
        case .drop(let shard): drop(shard)
        case .publish(let shard, let publication): publish(shard, publication)
        case .lease(let shard, let until): table.gate(shard).pointee.readsUntil.store(until, ordering: .relaxed)
        case .answerHeartbeat(var response):
            (response.hasRoom, response.callsCrowded) = (hasRoom, budget.hasCrowdedCalls)
            response.unflushedMilliseconds = log?.unflushed(now: environment.now) ?? 0
            response.flushMilliseconds = Int(clamping: log?.flushMilliseconds(now: environment.now) ?? 0)
            outcome.heartbeat = response
        case .answerPositions(let response): outcome.positions = response
        case .answerRecover(let response): outcome.recovery = response
        case .report, .askForGrant, .askForPositions, .replace, .readRegistry, .findEnded, .copy, .gather, .flush,
            .setAside:
            return false
        }
        return true
    }

    private func ask(_ action: ReplicationAction) {
        switch action {
        case .report(let event): report(event)
        case .askForGrant(let name, let request):
            let sentAt = environment.now
            environment.send(request, to: name, timeoutMilliseconds: UInt32(times.silence)) { result in
                self.step(.heartbeatEnded(node: name, sentAt: sentAt, result))
            }
        case .askForPositions(name, let request): step(.positions(node: name, request, positions(request)))
        case .askForPositions(let other, let request):
            environment.send(request, to: other, timeoutMilliseconds: UInt32(times.isolation)) { result in
                self.step(.positions(node: other, request, try? result.get()))
            }
        case .replace(let changes): environment.replace(changes) { self.step(.replaced($0)) }
        case .readRegistry:
            environment.readRegistry {
                self.registryChanged($0)
                self.step(.registryAnswered)
            }
        case .findEnded(let processes):
            environment.findEnded(processes) { ended in
                if !ended.isEmpty { self.step(.ended(ended)) }
            }
        case .copy(let shard, let joined, let source, let id): copy(shard, joined: joined, from: source, id: id)
        case .gather(let shard, let view, let name): gather(shard, view: view, from: name)
        case .flush(let shard, let view): flushAllReplicas(of: shard, view: view)
        case .setAside(let shard, let view, let incarnation):
            setAside(AsideName(shard: shard, view: view, incarnation: incarnation))
        case .host, .eraseCopy, .drop, .publish, .lease, .answerHeartbeat, .answerPositions, .answerRecover: break
        }
    }

    /// How full the records' share of the memory is; 0 if it has no limit.
    var memoryPercent: Int {
        pool.limitBytes == 0 ? 0 : Int(100 * Double(pool.allocatedBytes) / Double(pool.limitBytes))
    }

    /// R13: below its memory limit, with something to spare for what is under way.
    var hasRoom: Bool { pool.limitBytes == 0 || pool.allocatedBytes < pool.limitBytes - pool.limitBytes / 64 }
}
