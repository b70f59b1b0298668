import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVRegistry
import KVReplica
import KVShardMap
import KVStatus
import KVWire
import Synchronization

/// Flushes the node's write-ahead log, monitors the disk's health, and marks the start and the clean stop of the
/// process on it. Rules such as R17 are those of docs/internals/replication.md.
final class NodeDisk: Sendable {
    private let node: NodeContext
    private let log: NodeLog?
    private let replicas: LocalReplicas
    private let membership: MembershipDriver
    private let checkpointer: Checkpointer?
    /// Whether the last report to the operator was that the disk has failed.
    private let isFailureReported = Atomic(false)
    /// What the coordinator was last told about the disk's room.
    private let wasNearlyFull = Atomic(false)
    private let verdict: Mutex<DiskHealth>

    init(_ node: NodeContext, replicas: LocalReplicas, membership: MembershipDriver, checkpointer: Checkpointer?) {
        self.node = node
        log = node.log
        self.replicas = replicas
        self.membership = membership
        self.checkpointer = checkpointer
        verdict = Mutex(DiskHealth(times: node.times))
    }

    // MARK: Flushing

    /// Writes and syncs all new records as one group commit, and returns whether the disk is healthy. It blocks.
    @discardableResult
    func flushLog() -> Bool {
        guard let log else { return false }
        let loops = log.flush(
            clock: { node.environment.now },
            stopwatch: { node.environment.stopwatch },
            wasPaused: { node.timerGaps.explainsWait(milliseconds: $0, now: node.environment.now) }
        )
        replicas.inboxes.wake(loops)
        let reason = log.records.state.reason
        if isFailureReported.exchange(reason != nil, ordering: .relaxed) != (reason != nil) {
            node.report(reason.map { .diskFails($0) } ?? .diskWell)
        }
        return reason == nil
    }

    // MARK: Health

    /// Tells the coordinator when the disk fails, fills or recovers (R17). Call it on every tick.
    func checkHealth() {
        guard let log else { return }
        let isHealthy = log.records.state == .healthy
        let unfinished = log.unfinishedFlush
        let condition = verdict.withLock { verdict in
            verdict.tick(isHealthy: isHealthy, unfinishedFlush: unfinished)
            return verdict.condition
        }
        if condition != membership.read({ $0.disk }) { membership.step(.disk(condition)) }
        let isNearlyFull = checkpointer?.room?.isNearlyFull == true
        if wasNearlyFull.exchange(isNearlyFull, ordering: .relaxed) != isNearlyFull {
            membership.step(.diskRoom(isNearlyFull: isNearlyFull))
        }
        // A node without shards logs nothing, and an empty flush says nothing about its disk.
        if condition == .onProbation {
            log.records.setNote(NodeLogMetadata.probe, to: withUnsafeBytes(of: log.nextFlush) { Array($0) })
        }
    }

    /// The disk's problem for the node's status, or nil if it has none.
    var problem: Problem? {
        guard let log else { return nil }
        let shortage = checkpointer?.blockedBytes.map {
            Problem.diskLacksRoom(at: node.name, checkpointBytes: $0)
        }
        switch log.records.state {
        case .healthy:
            let condition = verdict.withLock { $0.condition }
            if case let seconds = backlog(of: log.records).milliseconds / 1000, seconds >= 5 {
                if condition == .failed { return .diskFails(at: node.name, "it has hung for \(seconds) s") }
                return withServedShards(.diskStalls(at: node.name, seconds: seconds))
            }
            // A disk on probation can also be nearly full, which is what clients notice.
            if condition == .onProbation, roomProblem?.severity != .critical { return .diskOnProbation(at: node.name) }
            return roomProblem ?? shortage
        case .incomplete(let reason): return withServedShards(shortage ?? .diskLacksRecords(at: node.name, reason))
        case .full: return .diskFull(at: node.name)
        case .failed(let reason): return .diskFails(at: node.name, reason)
        }
    }

    /// How far the disk is behind, not counting the pauses of this process.
    func backlog(of records: WriteAheadLog) -> WriteAheadLog.Backlog {
        let now = node.environment.now
        var backlog = records.backlog(now: now.milliseconds)
        backlog.milliseconds -= node.timerGaps.pausedMilliseconds(ofLast: backlog.milliseconds, now: now)
        return backlog
    }

    /// Adds the shards that must commit without this disk. `ClusterStatus` determines whether they can.
    private func withServedShards(_ problem: Problem) -> Problem {
        var problem = problem
        problem.shards = membership.read { status in
            (1...node.shardCount).filter { [.serving, .leaving].contains(status.state(of: $0)) }
        }
        return problem
    }

    private var roomProblem: Problem? {
        guard let room = checkpointer?.room else { return nil }
        if room.isNearlyFull { return .diskNearlyFull(at: node.name) }
        return room.missingBytes > 0 ? .diskFills(at: node.name, missingBytes: room.missingBytes) : nil
    }

    // MARK: Start and stop

    /// Gives the disk a new id if a view shows that a later process has used it than its label names, as after a
    /// restore from a snapshot. Its copies then prove nothing in a recovery (R10).
    /// - Returns: whether the disk is that old.
    func relabelIfRolledBack(_ registry: [RegistryEntry]) -> Bool {
        guard let log, case let label = log.label, label.incarnation > 0, !log.wasDamagedAtStart else { return false }
        // A process labels its disk after it has registered, but before it takes part in any shard.
        let views = registry.filter { $0.key.hasPrefix("shard/") }.compactMap { try? ShardView(json: $0.value) }
        let replicas = views.flatMap { $0.replicas + $0.former.map(\.replica) }
        guard replicas.contains(where: { $0.disk == label.id && $0.incarnation > label.incarnation }) else {
            return false
        }
        log.label = DiskLabel(id: node.process, incarnation: label.incarnation)
        return true
    }

    /// Writes this process's incarnation (its registration number) to the disk, and clears the previous clean-stop
    /// note. Returns false if that fails.
    func claim(incarnation: UInt64) -> Bool {
        guard let log else { return true }
        log.label = DiskLabel(id: log.diskID, incarnation: incarnation)
        log.records.setNote(NodeLogMetadata.cleanStop, to: [])
        return log.records.flush(now: node.environment.now.milliseconds)
            && !log.records.isUnwritten(note: NodeLogMetadata.label)
    }

    /// Saves the start time of each shard's newest write, which only a clean stop preserves. A recovery then need not
    /// reject later writes as possible retries (S5).
    func noteCleanStop() {
        guard let log else { return }
        replicas.saveCommitMarks()
        let stop = membership.withCoordinator { coordinator in
            let ceilings = (1...node.shardCount).map {
                replicas.keptCopy(of: $0)?.catchUp?.callCeiling ?? replicas.withReplica($0) { $0.callCeiling }
            }
            return coordinator.intactSince.map { CleanStop(intactSince: $0, callCeilings: ceilings) }
        }
        if let stop { log.records.setNote(NodeLogMetadata.cleanStop, to: stop.bytes) }
    }
}
