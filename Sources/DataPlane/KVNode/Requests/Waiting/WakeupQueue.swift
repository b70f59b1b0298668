/// The waiters of one key that a write must not wake all at once, the oldest first (rule F3 of
/// docs/internals/replication.md).
///
/// A write gives the first its turn. A waiter may leave without using its turn, so it passes it on. It does so to two
/// others, which gets past any number of waiters whose callers are gone in a logarithmic time.
struct WakeupQueue {
    private var waiters: [Waiter] = []
    /// How many waiters at the front have had a turn since the last write.
    private var turnCount = 1

    var isEmpty: Bool { waiters.isEmpty }

    /// Adds a waiter, which must then look at the key itself.
    mutating func insert(_ waiter: Waiter) { waiters.insert(waiter, at: place(of: waiter)) }

    /// Returns the waiter to wake.
    mutating func noteWrite() -> Waiter? {
        turnCount = 1
        return waiters.first
    }

    /// Removes a waiter that is in the queue, and returns those to which its turn passes.
    mutating func remove(_ waiter: Waiter) -> [Waiter] {
        let place = place(of: waiter)
        waiters.remove(at: place)
        guard place < turnCount else { return [] }
        let successors = Array(waiters.dropFirst(turnCount - 1).prefix(2))
        turnCount = max(1, turnCount - 1 + successors.count)
        return successors
    }

    /// Finds by binary search where a waiter is, or belongs.
    private func place(of waiter: Waiter) -> Int {
        var low = 0
        var high = waiters.count
        while low < high {
            let middle = (low + high) / 2
            if waiters[middle].number < waiter.number { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
