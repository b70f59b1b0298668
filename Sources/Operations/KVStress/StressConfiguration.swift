/// The parameters of a stress test.
struct StressConfiguration: Sendable {
    /// The request rates. A rate of 0 disables that kind of request.
    var getsPerSecond = 100.0
    var setsPerSecond = 30.0
    /// The TTL of each Set, or nil if values never expire.
    var ttl: Duration? = .seconds(2)
    var duration = Duration.seconds(60)
    var keyCount = 1000
    /// The maximum number of requests in flight, counting Gets and Sets together.
    var maxPending = 100
    /// The maximum number of requests of one kind that are sent at once to catch up after a delay.
    var burst = 20
    var isChecking = true
    var rules = KeyHistory.Rules()
    /// The size of each value, or nil for small, varying sizes.
    var valueBytes: Int?
    /// Determines the keys and their order.
    var seed: UInt64 = 0
    /// An id that distinguishes this run's values from those of other runs.
    var run: UInt32 = 0

    /// Generates `keyCount` distinct keys of ten lower-case letters.
    func keys(using generator: inout some RandomNumberGenerator) -> [[UInt8]] {
        var seen: Set<[UInt8]> = []
        while seen.count < keyCount { seen.insert((0..<10).map { _ in UInt8.random(in: 97...122, using: &generator) }) }
        return seen.sorted { $0.lexicographicallyPrecedes($1) }
    }
}
