/// The last ten seconds of a counter of refused requests or connections.
package struct RefusalWindow: Sendable {
    private var total = 0
    /// The refusals of each second, oldest first.
    private var counts = [Int](repeating: 0, count: 10)

    package init() {}

    /// Records the counter's current value. Call it once a second.
    package mutating func record(total: Int) {
        counts.removeFirst()
        counts.append(total - self.total)
        self.total = total
    }

    /// The mean number of refusals per second.
    package var rate: Int { counts.reduce(0, +) / counts.count }

    /// Whether at least five seconds had refusals, including one of the last two. A single burst does not count.
    package var isSustained: Bool { counts.count { $0 > 0 } >= 5 && counts.suffix(2).contains { $0 > 0 } }
}
