import KVWire
import Synchronization

/// What a node asks the primary, or itself as the primary (R5).
struct Question: Hashable {
    typealias Answer = Result<ResolveResponse, RPCError>

    struct Waiter {
        /// In the order of their arrival.
        let number: UInt64
        let reader: Reader
        let bookings: [Account.Booking]
        let completion: @Sendable (Answer) -> Void
    }

    struct Waiters {
        /// They came before the question that is under way.
        var asking: [Waiter] = []
        /// They share the next one: the answer under way may be older than their requests.
        var next: [Waiter] = []
        /// Of the question that is under way.
        var bookings: [Account.Booking] = []

        mutating func remove(where isOver: (Waiter) -> Bool) -> [Waiter] {
            var removed: [Waiter] = []
            func takes(_ waiter: Waiter) -> Bool {
                guard isOver(waiter) else { return false }
                removed.append(waiter)
                return true
            }
            asking.removeAll(where: takes)
            next.removeAll(where: takes)
            return removed
        }
    }

    let shard: Int
    let view: UInt64
    let primary: String
    let key: [UInt8]
}

/// A request that needs the newest committed record of a key.
struct Reader: Sendable {
    /// Of the steady clock; later nobody waits.
    let deadline: UInt64
    let client: Presence?
    /// The size that it expects of the value; nil = it needs none.
    var valueBytes: Int?

    func waits(at time: UInt64) -> Bool { time < deadline && client?.hasLeft.load(ordering: .relaxed) != true }
}

extension Reader {
    init(_ write: ForwardedWrite) { self.init(deadline: write.deadline, client: write.client) }
}
