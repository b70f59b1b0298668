package import KVCore
package import KVDiskLog
package import KVServerProtocol
package import KVShardMap
import Synchronization

/// The node's write-ahead log, with the callbacks that wait for its flushes.
package final class NodeLog: Sendable {
    /// A callback that waits until all earlier records of the write-ahead log are on the disk.
    private struct Barrier: Sendable {
        /// The number of flushes that had begun when the callback was added. Only a later flush covers its records.
        let flushCount: UInt64
        let completion: @Sendable (_ isDurable: Bool) -> Void
    }

    private struct State {
        var barriers: [Barrier] = []
        /// The number of the newest flush that has ended, successfully or not.
        var endedFlush: UInt64 = 0
        /// The event loops to wake after the next successful flush, as a bit set.
        var waitingLoops: UInt64 = 0
        /// The newest flush that an event loop has requested.
        var requestedFlush: UInt64 = 0
        /// The flushes that have failed in a row.
        var failureCount = 0
        /// Whether the next flush has already been requested.
        var isFlushWanted = false
        /// A moving average of the duration of flushes for durable writes, and when the last one ended.
        var flushTime = (milliseconds: 0.0, at: MonotonicTime.zero)
        var flushLatency = LatencyHistogram()
        var wakeUp: (@Sendable () -> Void)?
    }

    package let records: WriteAheadLog
    /// Whether the write-ahead log was damaged when it was read, so that even its notes may be stale.
    package let wasDamagedAtStart: Bool
    package let clock: DiskClock
    private let appenders: [LogAppender]
    private let state = Mutex(State())
    private let currentLabel: Mutex<DiskLabel>
    /// Flushes are numbered from 1.
    private let begun = Atomic<UInt64>(0)
    private let succeeded = Atomic<UInt64>(0)

    /// The maximum number of appenders, which the shards share. Eight are enough to make contention between event loops
    /// rare. One for each shard would split the write-ahead log into many small frames.
    private static let maxAppenders = 8
    /// The number of consecutive failed flushes after which the waiting callbacks are told of the failure.
    private static let maxFailures = 4

    package init(
        _ records: WriteAheadLog,
        process: UInt64,
        routing: KeyRouting,
        now: MonotonicTime
    ) {
        self.records = records
        appenders = (0..<min(routing.shardCount, Self.maxAppenders)).map { _ in records.makeAppender() }
        clock = DiskClock(records, now: now)
        records.note(routing)
        wasDamagedAtStart = records.damage.count > 0
        let found = DiskLabel(records.note(NodeLogMetadata.label)) ?? DiskLabel(id: process)
        currentLabel = Mutex(found)
        records.setNote(NodeLogMetadata.label, to: found.bytes)
    }

    /// A new label is durable after the next flush.
    package var label: DiskLabel {
        get { currentLabel.withLock { $0 } }
        set {
            currentLabel.withLock { $0 = newValue }
            records.setNote(NodeLogMetadata.label, to: newValue.bytes)
        }
    }

    package var diskID: UInt64 { label.id }

    /// A shard always has the same appender, so its entries stay in order.
    func appender(of shard: Int) -> LogAppender { appenders[shard % appenders.count] }

    /// Sets the function that wakes the flushing thread when a flush is requested.
    package func onWaiting(_ wakeUp: (@Sendable () -> Void)?) { state.withLock { $0.wakeUp = wakeUp } }

    /// The number of the first flush that has not begun. It will cover all records that are in the write-ahead log now.
    package var nextFlush: UInt64 { begun.load(ordering: .sequentiallyConsistent) + 1 }

    /// The number of the newest flush after which all earlier records were on the disk.
    package var succeededFlush: UInt64 { succeeded.load(ordering: .sequentiallyConsistent) }

    /// The number of the oldest flush that is requested or running, if any.
    package var unfinishedFlush: UInt64? {
        state.withLock { $0.isFlushWanted || $0.endedFlush + 1 < nextFlush ? $0.endedFlush + 1 : nil }
    }

    /// Starts a flush unless it has begun, and has an event loop woken after the next successful one.
    package func request(flush number: UInt64, waking loopBit: UInt64) {
        let wakeUp = state.withLock { state in
            state.waitingLoops |= loopBit
            state.requestedFlush = max(state.requestedFlush, number)
            return number < nextFlush || exchange(&state.isFlushWanted, with: true) ? nil : state.wakeUp
        }
        wakeUp?()
    }

    /// Calls `completion` after the next flush that covers all records now in the write-ahead log.
    /// - Parameter completion: receives false if the disk fails, or lacks records until a checkpoint is complete.
    package func whenFlushed(_ completion: @escaping @Sendable (_ isDurable: Bool) -> Void) {
        state.withLock { state in
            state.barriers.append(Barrier(flushCount: nextFlush - 1, completion: completion))
        }
        flushSoon()
    }

    /// Drops the callbacks that wait for a flush, without calling them.
    package func forgetWaiting() { _ = state.withLock { exchange(&$0.barriers, with: []) } }

    /// Wakes the thread that flushes.
    package func flushSoon() {
        let wakeUp = state.withLock { exchange(&$0.isFlushWanted, with: true) ? nil : $0.wakeUp }
        wakeUp?()
    }

    /// Flushes, and runs the callbacks that waited for it.
    /// - Parameter wasPaused: whether a pause of the process explains a flush of so many milliseconds. Such a flush is
    ///   left out of `flushLatency`.
    /// - Returns: the event loops that the caller must wake, as a bit set.
    package func flush(
        clock: () -> MonotonicTime,
        stopwatch: () -> StopwatchTime = { .zero },
        wasPaused: (UInt64) -> Bool = { _ in false }
    ) -> UInt64 {
        let now = clock()
        let start = stopwatch()
        let number = state.withLock { state in
            state.isFlushWanted = false
            return begun.add(1, ordering: .sequentiallyConsistent).newValue
        }
        let isFlushed = records.flush(now: now.milliseconds)
        let isDurable = isFlushed && !records.hasGap
        if isDurable { succeeded.store(number, ordering: .sequentiallyConsistent) }
        let end = clock()
        let nanoseconds = stopwatch().nanoseconds(since: start)
        let isMeasured = !wasPaused(nanoseconds / 1_000_000)
        let (barriers, loops) = state.withLock { state -> ([Barrier], UInt64) in
            state.endedFlush = number
            state.failureCount = isFlushed ? 0 : state.failureCount + 1
            guard isFlushed || state.failureCount >= Self.maxFailures else { return ([], 0) }
            let isOver = { (barrier: Barrier) in barrier.flushCount < number }
            let barriers = state.barriers.filter(isOver)
            state.barriers.removeAll(where: isOver)
            if state.requestedFlush >= number {
                if isMeasured { state.flushLatency.add(nanoseconds: nanoseconds) }
                state.flushTime = ((3 * state.flushTime.milliseconds + Double(end.milliseconds(since: now))) / 4, end)
            }
            return (barriers, isDurable ? exchange(&state.waitingLoops, with: 0) : 0)
        }
        for barrier in barriers { barrier.completion(isDurable) }
        return loops
    }

    /// The durations of all flushes for durable writes.
    package var flushLatency: LatencyHistogram { state.withLock { $0.flushLatency } }

    /// The average duration of the latest flushes for durable writes, however long ago.
    package var averageFlushMilliseconds: UInt64 { state.withLock { UInt64($0.flushTime.milliseconds) } }

    /// The average duration of flushes for durable writes, or 0 if there was none in the last two seconds.
    package func flushMilliseconds(now: MonotonicTime) -> UInt64 {
        state.withLock { now > $0.flushTime.at + 2000 ? 0 : UInt64($0.flushTime.milliseconds) }
    }
}
