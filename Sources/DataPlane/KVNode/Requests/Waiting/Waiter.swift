import KVCore
import KVReplica

/// The base class for a waiting Watch, Lock or page, and for a watch's state between requests. One event loop owns it.
class Waiter {
    /// Why a request stops waiting early.
    enum Interruption {
        /// The server is shutting down, or its access tokens have changed. The caller gets an early response, and sends
        /// a new request.
        case askAgain
        /// The caller has cancelled the request, or closed its connection.
        case callerLeft
    }

    typealias Owner = (connection: UInt64, caller: Caller)

    unowned let room: WaitingRoom
    /// Waiters run in the order of their numbers, so that a simulation is repeatable.
    let number: Int
    /// The latest time at which the waiter runs next.
    var dueAt = MonotonicTime.max
    var isScheduled = false
    /// The waiting request, or nil between requests.
    var request: (connection: UInt64, id: UInt32)?
    var interruption: Interruption?
    /// The key or prefix whose next write wakes the waiter.
    var awaited: WatchTarget?
    /// Whether a write wakes the waiter only if it is the oldest of such waiters for its key (F3).
    var takesTurns = false
    /// The bytes that the waiter has charged to the node's memory budget.
    var bytes = 0
    /// The connection and the caller of the waiter's last request, to which `bytes` is attributed.
    var owner: Owner?

    init(in room: WaitingRoom) {
        self.room = room
        number = room.nextNumber()
    }

    /// Makes as much progress as possible without blocking.
    /// - Parameter budget: the work still allowed in this iteration of the event loop, in estimated nanoseconds.
    func run(now: MonotonicTime, budget: inout Int) {}

    /// Wakes the waiter, for example because its time has come or a shard's replicas changed.
    func notice() { room.schedule(self) }

    /// Wakes the waiter because an awaited write was applied.
    func noticeWrite() { notice() }

    /// Whether the waiter must be woken when the replicas of these shards change. The shards are in ascending order.
    func concerns(_ shards: [Int]) -> Bool { false }
}
