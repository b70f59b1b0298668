/// Bounds the time for which a Run (a batch of commands) blocks its shard. Instead of reading a clock it counts steps,
/// each roughly 10 ns of work.
final class WorkBudget {
    /// The cost of hashing one name into a table, or of sorting it.
    static var hashSteps: Int { 16 }
    /// The cost of parsing or printing one floating-point number.
    static var floatSteps: Int { 64 }

    @exclusivity(unchecked) private(set) var steps = 0

    /// Whether the Run has done so much work that it should end before its next command, unless it is atomic.
    var isLow: Bool { steps > 500_000 }
    var isExhausted: Bool { steps > 10_000_000 }

    func reset() { steps = 0 }

    func spend(_ count: Int) throws {
        steps += count
        if isExhausted { throw CommandError("ERR the command would take too long; split it into smaller ones") }
    }
}
