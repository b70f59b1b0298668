/// Bounds the time for which a Run holds its shard, without a clock. A step is roughly 10 ns of work.
final class WorkBudget {
    /// The cost of hashing one name into a table, or of sorting it.
    static var hashSteps: Int { 16 }
    /// The cost of parsing or printing one floating-point number.
    static var floatSteps: Int { 64 }

    @exclusivity(unchecked) private(set) var steps = 0

    /// A Run that is not atomic should end.
    var isLow: Bool { steps > 500_000 }
    var isExhausted: Bool { steps > 10_000_000 }

    func reset() { steps = 0 }

    func spend(_ count: Int) throws {
        steps += count
        if isExhausted { throw CommandError("ERR the command would take too long; split it into smaller ones") }
    }
}
