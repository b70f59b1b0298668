import KVCore
import KVReplica

/// The waiters that are ready to run. Callers take turns, and each caller's waiters run in their order.
struct ReadyWaiterQueue {
    private var waiters: [CallerID: ArraySlice<Waiter>] = [:]
    /// The callers that have waiters, in the order of their turns.
    private var callers: [CallerID] = []

    var isEmpty: Bool { callers.isEmpty }

    mutating func append(_ waiter: Waiter) {
        let caller = waiter.owner?.caller.id ?? .unrestricted
        if waiters[caller] == nil { callers.append(caller) }
        waiters[caller, default: []].append(waiter)
    }

    mutating func next() -> Waiter? {
        guard let caller = callers.first, var rest = waiters.removeValue(forKey: caller) else { return nil }
        callers.removeFirst()
        let waiter = rest.removeFirst()
        if rest.isEmpty { return waiter }
        callers.append(caller)
        // An ArraySlice retains its removed elements. Copy it to free them.
        waiters[caller] = rest.startIndex > rest.count ? Array(rest)[...] : rest
        return waiter
    }
}
