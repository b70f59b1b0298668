package import KVRegistry
package import KVSharding
import KVCore
import KVStorage
import KVWire
import Synchronization

/// Runs the coordinator's actions: first the local ones, in order, and then the requests to other nodes.
extension Node {
    /// The effects of a step outside of the node's own state.
    struct Outcome {
        var heartbeat: HeartbeatResponse?
        var recovery: RecoverResponse?
    }

    // MARK: For the server's process

    /// What the registry holds, at first, or what changed in it.
    package func registryChanged(_ entries: [RegistryEntry]) {
        settings.take(entries)
        step(.registry(entries))
    }

    /// Runs the timers. Call it about every 50 ms.
    package func tick() {
        step(.tick)
        tickStreams()
        if !hasRoom { reportFullMemory() }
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

    /// The shard map in force; nil before the first.
    package var map: ShardMap? { replication.withLock { $0.map } }

    /// The number of the map in force, 0 before the first.
    package var mapEpoch: UInt64 { replication.withLock { $0.epoch } }

    /// Where the nodes of the cluster are, those that the map does not name any more too.
    package var addresses: [String: NodeAddress] {
        replication.withLock { coordinator in
            let names = Set(coordinator.registrations.keys).union(coordinator.map?.nodes.keys.map(\.self) ?? [])
            return names.reduce(into: [:]) { $0[$1] = coordinator.address(of: $1) }
        }
    }

    /// Another process has registered under this node's name: this one is to end.
    package var isReplaced: Bool { replication.withLock { $0.isReplaced } }

    /// The node is shutting down: it gives up its replicas where others have the shard. Wait while `isHandoverPending`,
    /// as long as that is worth it.
    package func beginDraining() {
        info.statusInputs.withLock { $0.isDraining = true }
        step(.leave)
    }

    package var isHandoverPending: Bool { replication.withLock { $0.isHandoverPending } }

    /// The shards that have no member left if this process ends now.
    package var lastHeldShards: [Int] { replication.withLock { $0.lastHeldShards } }

    /// Why the newest map was refused, for the status; empty = it is in force.
    package func setMapError(_ message: String) { info.statusInputs.withLock { $0.mapError = message } }

    /// Why the registry can't be read, for the status; nil = it can.
    package func setRegistryFailure(_ message: String?) {
        setProblems(message.map { [.registryFails(at: name, $0)] } ?? [], from: "registry")
    }

    /// S2, S7: takes on the views that a primary sends.
    func take(views: [HeartbeatResponse.ViewEntry]) {
        guard !views.isEmpty, replication.withLock({ $0.incarnation > 0 }) else { return }
        let shards = views.filter { $0.key.hasPrefix("shard/") }
        step(.registry(shards.map { RegistryEntry(key: $0.key, value: $0.value, revision: $0.revision) }))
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
        case .host(let shard, _): host(shard)
        case .eraseCopy(let shard): eraseCopy(shard)
        case .drop(let shard): drop(shard)
        case .publish(let shard, let publication): publish(shard, publication)
        case .lease(let shard, let until): table.gate(shard).pointee.readsUntil.store(until, ordering: .relaxed)
        case .answerHeartbeat(var response):
            response.hasRoom = hasRoom
            response.unflushedMilliseconds = log?.unflushed(now: environment.now) ?? 0
            outcome.heartbeat = response
        case .answerRecover(let response): outcome.recovery = response
        case .report, .askForGrant, .replace, .readRegistry, .findEnded, .copy, .gather, .setAside: return false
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
        case .replace(let changes): environment.replace(changes) { self.step(.replaced($0)) }
        case .readRegistry: environment.readRegistry { self.registryChanged($0) }
        case .findEnded(let processes):
            environment.findEnded(processes) { ended in
                if !ended.isEmpty { self.step(.ended(ended)) }
            }
        case .copy(let shard, let joined, let source): copy(shard, joined: joined, from: source)
        case .gather(let shard, let view, let name, let part): gather(shard, view: view, from: name, part)
        case .setAside(let name): setAside(name)
        case .host, .eraseCopy, .drop, .publish, .lease, .answerHeartbeat, .answerRecover: break
        }
    }

    /// R13: below its memory limit, with something to spare for what is under way.
    var hasRoom: Bool { pool.limitBytes == 0 || pool.allocatedBytes < pool.limitBytes - pool.limitBytes / 64 }
}
