internal import Synchronization

/// Decides how long a hedged read waits before it asks a second replica: for a configured delay, or for twice the usual
/// latency of reads if that is longer. Times are in microseconds.
///
/// The usual latency falls at once, but at most doubles with each round trip. So it follows the distance to the nodes,
/// and ignores the reads that wait for a failover. Concurrent updates may overwrite each other, which does no harm.
final class Hedging: Sendable {
    private let leastDelay: UInt64
    private let delay: Atomic<UInt64>
    private let raisedAt = Atomic<UInt64>(0)

    init(leastMilliseconds: UInt64) {
        leastDelay = min(max(1, leastMilliseconds), UInt64(UInt32.max)) * 1000
        delay = Atomic(leastDelay)
    }

    var delayMilliseconds: UInt64 { (delay.load(ordering: .relaxed) + 999) / 1000 }

    /// Records a request that was answered. A whole read would include its hedge's delay, and so raise the next.
    func observe(began: UInt64, ended: UInt64) {
        let current = delay.load(ordering: .relaxed)
        let wanted = max(leastDelay, 2 * (ended - min(ended, began)))
        if wanted < current {
            delay.store(wanted, ordering: .relaxed)
        } else if wanted > current, began >= raisedAt.load(ordering: .relaxed) {
            delay.store(min(wanted, 2 * current), ordering: .relaxed)
            raisedAt.store(ended, ordering: .relaxed)
        }
    }
}
