import KVCore
import KVDiskLog
import KVSharding
import Synchronization

/// The node's log, and what waits for it.
final class NodeLog: Sendable {
    /// A callback that waits until all earlier records of the log are on the disk.
    private struct Barrier: Sendable {
        /// If set, the barrier also waits until the disk has no outdated record of this shard.
        let shard: Int?
        /// The flushes that had begun before.
        let flushCount: Int
        /// The records that had been dropped by then.
        let lossCount: Int
        let completion: @Sendable (_ isDurable: Bool) -> Void

        func needsCheckpoint(_ outdated: [Int: Int]) -> Bool { shard.map { outdated[$0] != nil } ?? false }
    }

    private struct State {
        var barriers: [Barrier] = []
        var flushCount = 0
        /// The flushes that have failed in a row.
        var failureCount = 0
        /// A write has asked for the next flush.
        var isFlushWanted = false
        /// For how long durable writes have waited without the end of a flush, in milliseconds.
        var waited: UInt64 = 0
        /// `NodeNote.streamStarts`, and whether the log has to note it again.
        var streamStarts: [UInt64]
        var hasNewStreamStart = false
        /// Shards of which the disk has records that count no more, and the checkpoint that leaves them out.
        var outdated: [Int: Int] = [:]
        /// The checkpoints that have begun.
        var checkpointCount = 0
        /// The checkpoint that writes all deadlines anew, because the wall clock was set.
        var clockCheckpoint: Int?
        var wakeUp: (@Sendable () -> Void)?
    }

    let records: RecordLog
    /// Some records were missing on the disk at the start.
    let hasFoundLess: Bool
    let asideFolder: (any AsideFolder)?
    let aside = Mutex(AsideWork())
    /// For threads without a handler, which take turns (`Node.withStores`).
    let appender: LogAppender
    let checkpoint = Mutex<CheckpointRun?>(nil)
    let slices = Mutex(CheckpointSlices())
    /// The memory of all records when they were last counted for `NodeNote.recordCounts`.
    let countedAtBytes = Atomic(0)
    /// The size of the last checkpoint if it did not fit, and when the next one may begin.
    let shortage = Mutex<(bytes: Int, retryAt: MonotonicTime)?>(nil)
    /// The operator has been told that the disk lacks records.
    let isReported = Atomic(false)
    private let state: Mutex<State>
    /// When the disk last had everything, and when the checkpoint under way began.
    private let completeAt: Atomic<MonotonicTime>
    private let checkpointAt = Atomic(MonotonicTime.max)

    /// How far the wall clock is ahead of the steady one, in milliseconds. The disk has deadlines by the wall clock,
    /// because the next process has another steady clock.
    private let wallAhead = Atomic<Int64>(0)
    /// The same when all deadlines were last written. A greater difference than the tolerance is worth a checkpoint.
    private let wallAheadOnDisk = Atomic<Int64>(0)
    /// Writes wait for so many flushes that fail.
    private static let maxFailures = 4
    private static let wallToleranceMilliseconds: UInt64 = 1000

    init(
        _ records: RecordLog,
        _ found: FoundRecords?,
        shardCount: Int,
        asideFolder: (any AsideFolder)?,
        now: MonotonicTime
    ) {
        self.records = records
        hasFoundLess = found.map { $0.disk.state != .whole } ?? false
        self.asideFolder = asideFolder
        appender = records.makeAppender()
        let noted = NodeNote.numbers(records.note(NodeNote.streamStarts) ?? [])
        state = Mutex(State(streamStarts: (0..<shardCount).map { $0 < noted.count ? noted[$0] : 0 }))
        completeAt = Atomic(now)
    }

    /// - Parameter wakeUp: called when something waits for the disk.
    func onWaiting(_ wakeUp: (@Sendable () -> Void)?) { state.withLock { $0.wakeUp = wakeUp } }

    /// Calls back after the next flush that covers all that is in the log now.
    /// - Parameters:
    ///   - shard: nothing outdated of it may be on the disk any more either: that may take a checkpoint.
    ///   - lossCount: the log's, before the first record that matters.
    func whenFlushed(
        _ shard: Int? = nil,
        lossCount: Int,
        _ completion: @escaping @Sendable (_ isDurable: Bool) -> Void
    ) {
        let wakeUp = state.withLock { state in
            let flushCount = state.flushCount
            state.barriers.append(
                Barrier(shard: shard, flushCount: flushCount, lossCount: lossCount, completion: completion)
            )
            defer { state.isFlushWanted = true }
            return state.isFlushWanted && shard == nil ? nil : state.wakeUp
        }
        wakeUp?()
    }

    /// Flushes, and runs the callbacks that waited for it.
    func flush(now: MonotonicTime) {
        let number = state.withLock { state in
            state.flushCount += 1
            state.isFlushWanted = false
            if exchange(&state.hasNewStreamStart, with: false) {
                records.setNote(NodeNote.streamStarts, to: NodeNote.bytes(state.streamStarts))
            }
            return state.flushCount
        }
        let isFlushed = records.flush(now: now.milliseconds)
        if records.state == .healthy { completeAt.store(now, ordering: .relaxed) }
        let barriers = state.withLock { state in
            state.failureCount = isFlushed ? 0 : state.failureCount + 1
            guard isFlushed || state.failureCount >= Self.maxFailures else { return [Barrier]() }
            state.waited = 0
            let outdated = state.outdated
            let isOver = { (barrier: Barrier) in barrier.flushCount < number && !barrier.needsCheckpoint(outdated) }
            let barriers = state.barriers.filter(isOver)
            state.barriers.removeAll(where: isOver)
            return barriers
        }
        let lossCount = records.lossCount
        for barrier in barriers { barrier.completion(isFlushed && barrier.lossCount == lossCount) }
    }

    /// How long the disk has been behind the memory, in milliseconds.
    func unflushed(now: MonotonicTime) -> UInt64 { now.milliseconds(since: completeAt.load(ordering: .relaxed)) }

    /// Counts running time, so that a pause of the process is not taken for one of the disk.
    /// - Returns: for how long durable writes have waited without the end of a flush, in milliseconds.
    func countWaiting(milliseconds: UInt64) -> UInt64 {
        state.withLock { state in
            state.waited = state.barriers.contains { $0.shard == nil } ? state.waited + milliseconds : 0
            return state.waited
        }
    }

    // MARK: Deadlines

    func noteClocks(now: MonotonicTime, wall: WallTime) {
        let ahead = Int64(clamping: wall.milliseconds) - Int64(clamping: now.milliseconds)
        wallAhead.store(ahead, ordering: .relaxed)
        guard (ahead - wallAheadOnDisk.load(ordering: .relaxed)).magnitude > Self.wallToleranceMilliseconds else {
            return
        }
        wallAheadOnDisk.store(ahead, ordering: .relaxed)
        state.withLock { $0.clockCheckpoint = $0.checkpointCount + 1 }
    }

    /// Converts a deadline in memory to one for the disk. Zero means "never" in both.
    func byWallClock(_ deadline: MonotonicTime) -> WallTime {
        if deadline == .zero { return .zero }
        let wall = Int64(min(deadline.milliseconds, TimeToLive.latest)) + wallAhead.load(ordering: .relaxed)
        return WallTime(milliseconds: UInt64(max(1, wall)))
    }

    // MARK: Copies

    /// The disk's records of the shard belong to this stream from now on.
    func noteStreamStart(_ view: UInt64, of shard: Int) {
        state.withLock { state in
            if exchange(&state.streamStarts[shard - 1], with: view) != view { state.hasNewStreamStart = true }
        }
    }

    /// The node has given up records of a shard that are still on its disk. If it gets the shard again, they must not
    /// come back.
    func outdate(_ shard: Int) { state.withLock { $0.outdated[shard] = $0.checkpointCount + 1 } }

    var outdatedShards: [Int] { state.withLock { Array($0.outdated.keys) } }

    // MARK: Checkpoints

    /// A replica waits for one, or the deadlines on the disk are wrong.
    var needsCheckpoint: Bool {
        state.withLock { state in
            state.clockCheckpoint != nil || state.barriers.contains { $0.needsCheckpoint(state.outdated) }
        }
    }

    /// When the checkpoint under way began: until it is complete, tombstones stay that are not much older
    /// (docs/log.md).
    var checkpointStart: MonotonicTime { checkpointAt.load(ordering: .relaxed) }

    /// - Returns: the checkpoint's number.
    func checkpointBegins(now: MonotonicTime) -> Int {
        checkpointAt.store(now, ordering: .sequentiallyConsistent)
        return state.withLock { state in
            state.checkpointCount += 1
            return state.checkpointCount
        }
    }

    func checkpointEnded(_ number: Int, isComplete: Bool) {
        checkpointAt.store(.max, ordering: .relaxed)
        guard isComplete else { return }
        let wakeUp = state.withLock { state in
            state.outdated = state.outdated.filter { $0.value > number }
            if let wanted = state.clockCheckpoint, wanted <= number { state.clockCheckpoint = nil }
            return state.wakeUp
        }
        wakeUp?()
    }
}
