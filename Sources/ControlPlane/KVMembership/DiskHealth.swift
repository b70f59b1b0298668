/// What a node's own disk allows it to do (rule R17 of docs/internals/replication.md). A node without a disk counts as
/// `good`.
package enum DiskCondition: Sendable, Hashable {
    case good
    /// The disk works again after a failure. The node joins only the shards that lack their minimum of members.
    case onProbation
    /// The node joins no shard, and leaves each durable shard that can do without it.
    case failed
}

/// Derives the `DiskCondition` from the state of the write-ahead log. No write waits for this verdict.
///
/// It counts timer ticks instead of reading a clock, so that a paused process is not mistaken for a stalled disk.
package struct DiskHealth: Sendable {
    package private(set) var condition = DiskCondition.good
    private let times: ReplicationTimes
    /// False while a log that was incomplete at the start is being repaired. That needs no probation.
    private var hasWorked = false
    /// The unfinished flush at the last tick.
    private var flush: UInt64?
    /// For how many milliseconds the write-ahead log has been unhealthy, that flush unfinished, and all flushes quick.
    private var unhealthy: UInt64 = 0
    private var stalled: UInt64 = 0
    private var quick: UInt64 = 0

    package init(times: ReplicationTimes) { self.times = times }

    /// - Parameter unfinishedFlush: the number of the oldest flush that is requested or running, if any.
    package mutating func tick(isHealthy: Bool, unfinishedFlush: UInt64?) {
        let tick = ReplicationTimes.tick
        unhealthy = isHealthy ? 0 : unhealthy + tick
        stalled = unfinishedFlush != nil && unfinishedFlush == flush ? stalled + tick : 0
        quick = isHealthy && stalled < times.lease ? quick + tick : 0
        flush = unfinishedFlush
        if !hasWorked {
            hasWorked = isHealthy
            condition = isHealthy ? .good : .failed
        } else if unhealthy >= times.diskFailure || stalled >= times.diskStall {
            condition = .failed
        } else if condition != .good, isHealthy {
            condition = quick >= times.diskProbation ? .good : .onProbation
        }
    }
}
