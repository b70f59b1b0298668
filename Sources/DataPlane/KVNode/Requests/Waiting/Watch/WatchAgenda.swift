/// The parts of a watcher that need its attention, so that a change costs nothing in the shards that have none.
///
/// A *round* takes each of them once. It starts where the previous round stopped, so that no shard starves.
struct WatchAgenda {
    /// The indices of the parts, in the order of their visits.
    private(set) var parts: [Int]
    private var isListed: [Bool]
    /// The places in `parts` that the current round has yet to take.
    private var round = 0..<0

    /// Lists all parts.
    init(partCount: Int, first: Int) {
        parts = Array(first..<partCount) + (0..<first)
        isListed = Array(repeating: true, count: partCount)
    }

    var isRoundOver: Bool { round.isEmpty }

    /// Lists a part for the following rounds.
    mutating func add(_ part: Int) {
        if isListed[part] { return }
        isListed[part] = true
        parts.append(part)
    }

    /// Begins a round, without the parts that need no more attention.
    mutating func beginRound(dropping isSettled: (Int) -> Bool) {
        var kept: [Int] = []
        for place in parts.indices {
            let part = parts[(round.lowerBound + place) % parts.count]
            if isSettled(part) { isListed[part] = false } else { kept.append(part) }
        }
        parts = kept
        round = kept.indices
    }

    /// The round must not be over.
    mutating func takeNext() -> Int { parts[round.removeFirst()] }

    mutating func endRound() { round = round.prefix(0) }
}
