import KVCore
import KVDiskLog
import KVMembership
import KVWire
import Synchronization

/// What the server's process does for a node that keeps its records on a disk.
extension Node {
    /// - Parameter wakeUp: called when something waits for the disk.
    package func onWaitingForDisk(_ wakeUp: (@Sendable () -> Void)?) { log?.onWaiting(wakeUp) }

    /// One write and one flush for all that is new; the calling thread waits for the disk.
    /// - Returns: whether the disk has everything that was in the log before.
    @discardableResult
    package func flushLog() -> Bool {
        guard let log else { return false }
        log.flush { environment.now }
        let reason = log.records.state.reason
        if log.isReported.exchange(reason != nil, ordering: .relaxed) != (reason != nil) {
            report(reason.map { .diskFails($0) } ?? .diskWell)
        }
        return reason == nil
    }

    /// Flushes the entries of some replicas, notes that in their streams, and then calls back.
    func flush(_ flushes: [ShardFlush], _ completion: @escaping @Sendable () -> Void) {
        @Sendable func end(isDurable: Bool) {
            for flush in flushes { withStream(flush.shard) { $0.end(flush, isDurable: isDurable) } }
            if !isDurable, log != nil { step(.diskFailed(flushes.map(\.shard))) }
            completion()
        }
        guard let log else { return end(isDurable: false) }
        log.whenFlushed(isForWrite: true, end)
    }

    /// R18: as the primary of a view, has all replicas flush the shard's stream, and then tells the coordinator.
    func flushAllReplicas(of shard: Int, view: UInt64) {
        let (copier, context) = (ShardCopier(self, shard: shard, from: name, view: view), context)
        let end = withStream(shard) { stream -> Version? in
            guard stream.view == view, stream.role.isPrimary else { return nil }
            // A flush that has failed is not repeated for the same version.
            stream.append(flags: .durable, context)
            stream.wantFlush(through: stream.last)
            return stream.last
        }
        guard let end else { return _ = step(.flushed(shard: shard, view: view, isDone: false)) }
        copier.wait(until: { $0.progress.disks.map { $0.flushed >= end && $0.lost < end } ?? false }) { result in
            _ = self.step(.flushed(shard: shard, view: view, isDone: (try? result.get()) != nil))
        }
    }

    /// R17: tells the coordinator how the disk does. Called at each tick.
    func watchDisk() {
        guard let log else { return }
        let isHung = log.countWaiting(milliseconds: ReplicationTimes.tick) >= times.diskHang
        let condition = DiskCondition(
            works: log.records.state == .healthy && !isHung,
            isBehind: log.unflushed(now: environment.now) > times.diskLag
        )
        if condition != membership({ $0.disk }) { step(.disk(condition)) }
        guard isHung else { return }
        step(.diskFailed((1...shardCount).filter { withStream($0) { $0.flushAsked > $0.disk.flushed } }))
    }

    /// What is wrong with the disk; nil = nothing.
    var diskProblem: Problem? {
        guard let log else { return nil }
        let shortage = log.shortage.withLock { $0 }.map {
            Problem.diskLacksRoom(at: name, checkpointBytes: Int($0.bytes))
        }
        switch log.records.state {
        case .healthy: return isDiskStalled(log) ? .diskStalls(at: name, seconds: diskDelay(log) / 1000) : shortage
        case .incomplete(let reason): return shortage ?? .diskLacksRecords(at: name, reason)
        case .full: return .diskFull(at: name)
        case .failed(let reason): return .diskFails(at: name, reason)
        }
    }

    /// It has flushed nothing for longer than a durable write waits.
    func isDiskStalled(_ log: NodeLog) -> Bool { diskDelay(log) > 5000 }

    private func diskDelay(_ log: NodeLog) -> UInt64 {
        log.records.backlog(now: environment.now.milliseconds).milliseconds
    }
}

extension RPCError {
    /// A durable write is in the memories of all replicas, but not on all disks.
    static let notDurable = RPCError(
        .unknown,
        "the write is done, but may not outlive a power cut: a disk fails (shardkv status)",
        reason: .indeterminate
    )
}
