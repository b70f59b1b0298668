import KVCore
import KVDiskLog
import KVMembership
import KVSharding
import KVStatus
import KVWire
import Synchronization

/// Flushes the node's write-ahead log, monitors the disk's health, and marks the start and the clean stop of the
/// process on it. On a node without a disk, every flush fails. Rules such as R17 are those of docs/replication.md.
final class NodeDisk: Sendable {
    private let node: NodeContext
    private let log: NodeLog?
    private let replicas: LocalReplicas
    private let membership: MembershipDriver
    private let checkpointer: Checkpointer?
    /// Whether the last report to the operator was that the disk has failed.
    private let isFailureReported = Atomic(false)

    init(_ node: NodeContext, replicas: LocalReplicas, membership: MembershipDriver, checkpointer: Checkpointer?) {
        (self.node, log, self.replicas) = (node, node.log, replicas)
        (self.membership, self.checkpointer) = (membership, checkpointer)
    }

    // MARK: Flushing

    /// Writes and syncs all new records as one group commit, and returns whether the disk is healthy. It blocks.
    @discardableResult
    func flushLog() -> Bool {
        guard let log else { return false }
        log.flush { node.environment.now }
        let reason = log.records.state.reason
        if isFailureReported.exchange(reason != nil, ordering: .relaxed) != (reason != nil) {
            node.report(reason.map { .diskFails($0) } ?? .diskWell)
        }
        return reason == nil
    }

    /// Requests a flush for some replicas. When it ends, records the result in their streams and calls `completion`.
    func flush(_ flushes: [ShardFlush], _ completion: @escaping @Sendable () -> Void) {
        @Sendable func end(isDurable: Bool) {
            for flush in flushes { replicas.withStream(flush.shard) { $0.end(flush, isDurable: isDurable) } }
            if !isDurable, log != nil { membership.step(.diskFailed(flushes.map(\.shard))) }
            completion()
        }
        guard let log else { return end(isDurable: false) }
        log.whenFlushed(isForWrite: true, end)
    }

    // MARK: Health

    /// Tells the coordinator when the disk fails, hangs, lags or recovers (R17). Call it on every tick.
    func checkHealth() {
        guard let log else { return }
        let isHung = log.countWaiting(milliseconds: ReplicationTimes.tick) >= node.times.diskHang
        let condition = DiskCondition(
            works: log.records.state == .healthy && !isHung,
            isBehind: log.unflushed(now: node.environment.now) > node.times.diskLag
        )
        if condition != membership.read({ $0.disk }) { membership.step(.disk(condition)) }
        guard isHung else { return }
        membership.step(
            .diskFailed((1...node.shardCount).filter { replicas.withStream($0) { $0.flushAsked > $0.disk.flushed } })
        )
    }

    /// The disk's problem for the node's status, or nil if it has none.
    var problem: Problem? {
        guard let log else { return nil }
        let shortage = checkpointer?.blockedBytes.map {
            Problem.diskLacksRoom(at: node.name, checkpointBytes: $0)
        }
        switch log.records.state {
        case .healthy: return isStalled(log) ? .diskStalls(at: node.name, seconds: diskDelay(log) / 1000) : shortage
        case .incomplete(let reason): return shortage ?? .diskLacksRecords(at: node.name, reason)
        case .full: return .diskFull(at: node.name)
        case .failed(let reason): return .diskFails(at: node.name, reason)
        }
    }

    /// Whether records have waited for a flush for longer than the default timeout of a write.
    func isStalled(_ log: NodeLog) -> Bool { diskDelay(log) > 5000 }

    private func diskDelay(_ log: NodeLog) -> UInt64 {
        log.records.backlog(now: node.environment.now.milliseconds).milliseconds
    }

    // MARK: Start and stop

    /// Writes this process's incarnation (its registration number) to the disk, and clears the previous clean-stop
    /// note. Returns false if that fails.
    func claim(incarnation: UInt64) -> Bool {
        guard let log else { return true }
        log.records.setNote(NodeNote.label, to: DiskLabel(id: log.label.id, incarnation: incarnation).bytes)
        log.records.setNote(NodeNote.cleanStop, to: [])
        return log.records.flush(now: node.environment.now.milliseconds)
    }

    /// Saves the start time of each shard's newest write, which only a clean stop preserves. A recovery then need not
    /// reject later writes as possible retries (S5).
    func noteCleanStop() {
        guard let log else { return }
        let stop = membership.withCoordinator { coordinator in
            let ceilings = (1...node.shardCount).map {
                replicas.keptCopy(of: $0)?.mark.callCeiling ?? replicas.withStream($0) { $0.callCeiling }
            }
            return coordinator.intactSince.map { CleanStop(intactSince: $0, callCeilings: ceilings) }
        }
        if let stop { log.records.setNote(NodeNote.cleanStop, to: stop.bytes) }
    }
}

extension RPCError {
    /// The error for a durable write that all replicas have in memory, but not all have on disk.
    static let notDurable = RPCError(
        .unknown,
        "the write is done, but may not outlive a power cut: a disk fails (shardkv status)",
        reason: .indeterminate
    )
}
