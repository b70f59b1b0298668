/// Durations, counted in buckets.
package struct LatencyHistogram: Sendable, Hashable {
    /// The upper bounds of the buckets, in nanoseconds; a last bucket has none. From 1 ms on, each is at most twice the
    /// one before.
    package static let bounds: [UInt64] = [
        100_000, 250_000, 500_000, 1_000_000, 1_500_000, 2_500_000, 5_000_000, 10_000_000, 15_000_000, 25_000_000,
        50_000_000, 100_000_000, 150_000_000, 250_000_000, 500_000_000, 1_000_000_000, 1_500_000_000, 2_500_000_000,
        5_000_000_000, 10_000_000_000, 20_000_000_000,
    ]

    package var buckets = Array(repeating: 0, count: bounds.count + 1)
    /// The sum of all durations.
    package var seconds = 0.0

    package init() {}

    package var count: Int { buckets.reduce(0, +) }

    @inline(__always)
    static func bucket(of nanoseconds: UInt64) -> Int { bounds.firstIndex { nanoseconds <= $0 } ?? bounds.count }

    package mutating func add(nanoseconds: UInt64) {
        buckets[Self.bucket(of: nanoseconds)] += 1
        seconds += Double(nanoseconds) / 1e9
    }

    /// Adds another histogram, or subtracts it with `times: -1`.
    package mutating func add(_ other: LatencyHistogram, times: Int = 1) {
        buckets = zip(buckets, other.buckets).map { $0 + times * $1 }
        seconds += Double(times) * other.seconds
    }

    /// A quantile from 0 to 1, interpolated within its bucket as Prometheus does. It is 0 if the histogram is empty.
    package func microseconds(at quantile: Double) -> Int {
        let bounds = Self.bounds.map { Double($0) / 1000 }
        var rank = quantile * Double(count)
        for (index, count) in buckets.enumerated() where count > 0 {
            guard index < bounds.count else { return Int(bounds[index - 1]) }
            let lower = index == 0 ? 0 : bounds[index - 1]
            if rank <= Double(count) { return Int(lower + (bounds[index] - lower) * rank / Double(count)) }
            rank -= Double(count)
        }
        return 0
    }
}
