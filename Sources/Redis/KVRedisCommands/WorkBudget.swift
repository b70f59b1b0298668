/// Bounds the time for which a Run (a batch of commands) blocks its shard. Commands and their keyspace estimate their
/// work in steps of 10 ns. An estimate can be far too low for odd input or on a slow machine, so a long Run also
/// measures its CPU time, and the greater of the two counts.
package final class WorkBudget {
    /// The cost of hashing one name into a table, or of sorting it.
    static var hashSteps: Int { 16 }
    /// The cost of parsing or printing one floating-point number.
    static var floatSteps: Int { 64 }
    /// The time after which a pipeline ends its Run.
    static var usualNanoseconds: UInt64 { 2_000_000 }
    /// The estimated work between two readings of the clock. Most Runs end before the first.
    private static var stepsPerReading: Int { 4096 }

    private let clocks: RunClocks
    package private(set) var steps = 0
    private var nextReading = stepsPerReading
    /// The thread's CPU time at the Run's first reading, in nanoseconds.
    private var firstReading: Int?

    init(clocks: RunClocks = .stopped) { self.clocks = clocks }

    /// Whether the Run has done so much work that it should end before its next command, unless it is atomic.
    var isLow: Bool { steps > Int(Self.usualNanoseconds / 10) }

    package func reset() {
        steps = 0
        nextReading = Self.stepsPerReading
        firstReading = nil
    }

    func spend(_ count: Int) throws { if !allows(count) { throw ExceededLimit(.work) } }

    /// Charges some steps, and returns whether the Run may go on.
    package func allows(_ count: Int) -> Bool {
        steps += count
        if steps >= nextReading { readClock() }
        return steps <= 10_000_000
    }

    private func readClock() {
        let now = clocks.cpuNanoseconds()
        steps = max(steps, (now - (firstReading ?? now)) / 10)
        nextReading = steps + Self.stepsPerReading
        firstReading = firstReading ?? now
    }
}
