import KVCore
import KVWire

/// A request that waits for something to happen, or what is kept between two such requests. One loop owns it.
class Waiter {
    /// Why a request stops waiting before its time.
    enum Interruption {
        /// The server drains, or its list of tokens has changed. The caller is answered, and asks again.
        case askAgain
        /// The caller has cancelled the request, or closed its connection.
        case callerLeft
    }

    unowned let room: WaitingRoom
    /// Waiters run in the order of their numbers, so that a simulation is repeatable.
    let number: Int
    /// When it runs at the latest.
    var dueAt = MonotonicTime.max
    var isScheduled = false
    /// The request that waits; nil = none does.
    var request: (connection: UInt64, id: UInt32)?
    var interruption: Interruption?
    /// What wakes it with its next write.
    var awaited: Interest?
    /// What it has booked of the node's memory for waiters.
    var bytes = 0
    /// The connection of its last request, for which those bytes count.
    var owner: UInt64?

    init(in room: WaitingRoom) {
        self.room = room
        number = room.nextNumber()
    }

    /// Does what it can do now.
    /// - Parameter budget: the work that is left of this pass, in nanoseconds by estimate.
    func run(now: MonotonicTime, budget: inout Int) {}

    /// A write that it waits for has been applied, or a shard has another route.
    func notice() { room.schedule(self) }

    /// Whether it has to notice a change of these shards' routes. They are in ascending order.
    func concerns(_ shards: [Int]) -> Bool { false }
}
