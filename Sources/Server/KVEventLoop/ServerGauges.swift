internal import Synchronization

/// The flags and counters that all event loops of one server share.
final class ServerGauges: Sendable {
    struct Timer {
        let milliseconds: UInt64
        let body: @Sendable () -> Void
    }

    /// What the first loop runs at intervals, and whether that has been set.
    let timer = Mutex<Timer?>(nil)
    let hasTimer = Atomic(false)
    /// The answer that the ports give to health checks.
    let isServing = Atomic<Bool>(true)
    let isDraining = Atomic<Bool>(false)
    let hasInputEnded = Atomic<Bool>(false)
    let isStopping = Atomic<Bool>(false)
    let connectionCount = Atomic<Int>(0)
    /// How many connections have proved to be those of other nodes.
    let nodeConnectionCount = Atomic<Int>(0)
    /// How many connections have not authenticated yet.
    let anonymousCount = Atomic<Int>(0)
    let heldBytes = Atomic<Int>(0)
    /// The limit of `heldBytes`.
    let budgetBytes = Atomic<Int>(0)
    /// The memory of the node's budget that nothing uses. The loops may keep a part of it: see `HeapRoom`.
    let unusedBytes = Atomic<Int>(0)
    /// The least `ConnectionBudget.weight` for which a loop evicts a connection at another loop's request.
    let leastWeight = Atomic<Int>(0)
    /// How many connections were evicted to free memory, and how many were refused at the connection limit.
    let endedForMemory = Atomic<Int>(0)
    let turnedAway = Atomic<Int>(0)
    /// How many connections were closed because the client sent a request or read a response too slowly.
    let endedForRate = Atomic<Int>(0)
}
