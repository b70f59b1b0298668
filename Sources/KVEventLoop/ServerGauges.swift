internal import Synchronization

/// What the loops of one server share: its state, and what their connections hold together.
final class ServerGauges: Sendable {
    /// What the ports say to health checks.
    let isServing = Atomic<Bool>(true)
    let isDraining = Atomic<Bool>(false)
    let isStopping = Atomic<Bool>(false)
    let connectionCount = Atomic<Int>(0)
    /// How many connections are anonymous.
    let anonymousCount = Atomic<Int>(0)
    let heldBytes = Atomic<Int>(0)
    /// The limit of `heldBytes`.
    let budgetBytes = Atomic<Int>(0)
    /// A loop that is asked to free memory closes a connection only if its weight is at least this.
    let leastWeight = Atomic<Int>(0)
    /// Connections that ended for the memory that they held, and those for which there was no room, since the server's
    /// start.
    let endedForMemory = Atomic<Int>(0)
    let turnedAway = Atomic<Int>(0)
    /// Connections that ended because they sent a request or read an answer too slowly.
    let endedForRate = Atomic<Int>(0)
}
