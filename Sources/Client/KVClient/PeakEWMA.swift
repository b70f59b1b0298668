/// An average of latencies that rises at once and falls slowly. It also decays without new samples, so that an unused
/// node is tried again. Times are in microseconds.
package struct PeakEWMA {
    /// The time constant of the decay. After this time without a sample about 37 % of the value remains, so a brief
    /// stall is forgotten within a second or two.
    package static let decayMicroseconds = 250_000.0

    private(set) var peak: Double
    private(set) var updatedAt: UInt64

    package init(peak: Double = 0, updatedAt: UInt64 = 0) {
        self.peak = peak
        self.updatedAt = updatedAt
    }

    /// The decayed average, or 0 if there has been no sample.
    package func value(now: UInt64) -> Double { peak * weight(now: now) }

    package mutating func observe(_ latency: Double, now: UInt64) {
        let weight = weight(now: now)
        let decayed = peak * weight
        peak = latency >= decayed ? latency : decayed + latency * (1 - weight)
        updatedAt = max(updatedAt, now)
    }

    /// The factor by which the average has decayed since the last sample: exp(-age), approximated by a Taylor series.
    func weight(now: UInt64) -> Double {
        let age = Double(now - min(now, updatedAt)) / Self.decayMicroseconds
        return 1 / (1 + age * (1 + age / 2 * (1 + age / 3 * (1 + age / 4))))
    }
}
