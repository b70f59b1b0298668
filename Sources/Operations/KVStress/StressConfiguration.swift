/// The parameters of a stress test.
package struct StressConfiguration: Sendable {
    package static let defaults = StressConfiguration()

    /// The request rates. A rate of 0 disables that kind of request.
    package var getsPerSecond = 100.0
    package var setsPerSecond = 30.0
    /// The TTL of each Set, or nil if values never expire.
    package var ttl: Duration? = .seconds(2)
    package var duration = Duration.seconds(60)
    package var keyCount = 1000
    /// The maximum number of requests in flight, counting Gets and Sets together.
    package var maxPending = 100
    /// The maximum number of requests of one kind that are sent at once to catch up after a delay.
    package var burst = 20
    package var isChecking = true
    package var rules = KeyHistory.Rules()
    /// The size of each value, or nil for small, varying sizes.
    package var valueBytes: Int?
    /// Determines the keys and their order.
    package var seed: UInt64 = 0
    /// An id that distinguishes this run's values from those of other runs.
    package var run: UInt32 = 0

    /// Generates `keyCount` distinct keys of ten lower-case letters.
    func keys(using generator: inout some RandomNumberGenerator) -> [[UInt8]] {
        var seen: Set<[UInt8]> = []
        while seen.count < keyCount { seen.insert((0..<10).map { _ in UInt8.random(in: 97...122, using: &generator) }) }
        return seen.sorted { $0.lexicographicallyPrecedes($1) }
    }
}
