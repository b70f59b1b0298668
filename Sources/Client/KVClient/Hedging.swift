internal import Synchronization

/// Estimates how long a hedged read waits before it asks a second replica: the 95th percentile of read latency, up to a
/// configured maximum.
final class Hedging: Sendable {
    private let longestMilliseconds: UInt64
    private let quantile = Atomic<UInt64>(0)

    init(longestMilliseconds: UInt64) { self.longestMilliseconds = longestMilliseconds }

    /// How long a read waits before it is hedged, at least a millisecond.
    var delayMilliseconds: UInt64 {
        let seen = quantile.load(ordering: .relaxed)
        return seen == 0 ? longestMilliseconds : max(1, min((seen + 999) / 1000, longestMilliseconds))
    }

    /// Records the latency of one read.
    func observe(_ microseconds: UInt64) {
        let seen = quantile.load(ordering: .relaxed)
        quantile.store(Self.next(seen, microseconds), ordering: .relaxed)
    }

    /// Updates a running estimate of the 95th percentile with one sample. Steps up are 19 times as large as steps down,
    /// so the estimate settles where 1 sample in 20 is above it.
    static func next(_ estimate: UInt64, _ value: UInt64) -> UInt64 {
        if estimate == 0 { return max(1, value) }
        let step = max(1, estimate / 512)
        return value > estimate ? estimate + 19 * step : estimate - min(step, estimate - 1)
    }
}
