import KVCore
import KVDiskLog
import KVSharding
import Synchronization

/// The node's write-ahead log, with the callbacks that wait for its flushes. It also converts expiry times (deadlines)
/// to the wall clock for the disk.
final class NodeLog: Sendable {
    /// A callback that waits until all earlier records of the log are on the disk.
    private struct Barrier: Sendable {
        /// Whether the callback is for a durable write, rather than for a shard that has been copied to this node.
        let isForWrite: Bool
        /// The number of flushes that had begun when the callback was added. Only a later flush covers its records.
        let flushCount: Int
        let completion: @Sendable (_ isDurable: Bool) -> Void
    }

    private struct State {
        var barriers: [Barrier] = []
        var flushCount = 0
        /// The flushes that have failed in a row.
        var failureCount = 0
        /// Whether the next flush has already been requested.
        var isFlushWanted = false
        /// How long durable writes have waited since a flush last finished, in milliseconds.
        var waited: UInt64 = 0
        /// A moving average of the duration of flushes for durable writes, and when the last one ended.
        var flushTime = (milliseconds: 0.0, at: MonotonicTime.zero)
        /// The number of checkpoints begun so far.
        var checkpointCount = 0
        /// After a jump of the wall clock, the number of the checkpoint that will rewrite all deadlines. Otherwise nil.
        var clockCheckpoint: Int?
        var wakeUp: (@Sendable () -> Void)?
    }

    let records: RecordLog
    let label: DiskLabel
    private let appenders: [LogAppender]
    private let state = Mutex(State())
    /// The start time of the last flush that left the log healthy. All records logged before that time are on the disk.
    private let completeAt: Atomic<MonotonicTime>

    /// How far the wall clock is ahead of the monotonic clock, in milliseconds. Deadlines on disk use the wall clock,
    /// because monotonic times mean nothing to the next process.
    private let wallAhead = Atomic<Int64>(0)
    /// The value of `wallAhead` that the deadlines on disk assume. If the two differ by more than
    /// `wallToleranceMilliseconds`, a checkpoint rewrites the deadlines.
    private let wallAheadOnDisk = Atomic<Int64>(0)
    /// The maximum number of appenders, which the shards share. Eight are enough to make contention between event loops
    /// rare. One for each shard would split the log into many small frames.
    private static let maxAppenders = 8
    /// The number of consecutive failed flushes after which the waiting callbacks are told of the failure.
    private static let maxFailures = 4
    private static let wallToleranceMilliseconds: UInt64 = 1000

    init(
        _ records: RecordLog,
        process: UInt64,
        routing: KeyRouting,
        now: MonotonicTime
    ) {
        self.records = records
        appenders = (0..<min(routing.shardCount, Self.maxAppenders)).map { _ in records.makeAppender() }
        records.note(routing)
        label = DiskLabel(records.note(NodeNote.label)) ?? DiskLabel(id: process)
        records.setNote(NodeNote.label, to: label.bytes)
        completeAt = Atomic(now)
    }

    /// A shard always has the same appender, so its entries stay in order.
    func appender(of shard: Int) -> LogAppender { appenders[shard % appenders.count] }

    /// Sets the function that wakes the flushing thread when a flush is requested.
    func onWaiting(_ wakeUp: (@Sendable () -> Void)?) { state.withLock { $0.wakeUp = wakeUp } }

    /// Calls `completion` after the next flush that covers all records now in the log.
    /// - Parameter completion: receives false if the disk fails, or lacks records until a checkpoint is complete.
    func whenFlushed(isForWrite: Bool, _ completion: @escaping @Sendable (_ isDurable: Bool) -> Void) {
        state.withLock { state in
            state.barriers.append(Barrier(isForWrite: isForWrite, flushCount: state.flushCount, completion: completion))
        }
        flushSoon()
    }

    /// Wakes the thread that flushes.
    func flushSoon() {
        let wakeUp = state.withLock { exchange(&$0.isFlushWanted, with: true) ? nil : $0.wakeUp }
        wakeUp?()
    }

    /// Flushes, and runs the callbacks that waited for it.
    func flush(clock: () -> MonotonicTime) {
        let now = clock()
        let number = state.withLock { state in
            state.flushCount += 1
            state.isFlushWanted = false
            return state.flushCount
        }
        let isFlushed = records.flush(now: now.milliseconds)
        let isDurable = isFlushed && !records.hasGap
        if records.state == .healthy { completeAt.store(now, ordering: .relaxed) }
        let end = clock()
        let barriers = state.withLock { state in
            state.failureCount = isFlushed ? 0 : state.failureCount + 1
            guard isFlushed || state.failureCount >= Self.maxFailures else { return [Barrier]() }
            state.waited = 0
            let isOver = { (barrier: Barrier) in barrier.flushCount < number }
            let barriers = state.barriers.filter(isOver)
            state.barriers.removeAll(where: isOver)
            if barriers.contains(where: \.isForWrite) {
                state.flushTime = ((3 * state.flushTime.milliseconds + Double(end.milliseconds(since: now))) / 4, end)
            }
            return barriers
        }
        for barrier in barriers { barrier.completion(isDurable) }
    }

    /// The average duration of flushes for durable writes, or 0 if there was none in the last two seconds.
    func flushMilliseconds(now: MonotonicTime) -> UInt64 {
        state.withLock { now > $0.flushTime.at + 2000 ? 0 : UInt64($0.flushTime.milliseconds) }
    }

    /// The time since the start of the last flush that left the log healthy, in milliseconds.
    func unflushed(now: MonotonicTime) -> UInt64 { now.milliseconds(since: completeAt.load(ordering: .relaxed)) }

    /// Adds one timer tick to the time that durable writes have waited. It counts ticks instead of reading the clock,
    /// so that a paused process is not mistaken for a hung disk.
    /// - Returns: how long durable writes have waited since a flush last finished, in milliseconds.
    func countWaiting(milliseconds: UInt64) -> UInt64 {
        state.withLock { state in
            state.waited = state.barriers.contains(where: \.isForWrite) ? state.waited + milliseconds : 0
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

    // MARK: Checkpoints

    /// Whether a checkpoint must rewrite the deadlines on disk, because the wall clock has jumped.
    var needsCheckpoint: Bool { state.withLock { $0.clockCheckpoint != nil } }

    /// Counts a new checkpoint, and returns its number for `checkpointIsInstalled`.
    func checkpointBegins() -> Int {
        state.withLock { state in
            state.checkpointCount += 1
            return state.checkpointCount
        }
    }

    func checkpointIsInstalled(_ number: Int) {
        state.withLock { if let wanted = $0.clockCheckpoint, wanted <= number { $0.clockCheckpoint = nil } }
    }
}
