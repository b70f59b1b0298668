/// Gives the ids of one client's calls to one shard (S5).
package struct CallSeries: Sendable {
    private var nextNumber: UInt64 = 1
    private var firstOpen: UInt64 = 1
    /// The calls above `firstOpen` that have ended.
    private var ended: Set<UInt64> = []
    /// How far the shard's clock is ahead of the client's, in milliseconds, modulo 2^64.
    private var clockOffset: UInt64 = 0
    private var floor: UInt64 = 0

    package init() {}

    /// Opens a call. `end` must follow, whatever becomes of it.
    /// - Parameter now: the client's clock, in milliseconds since 1970.
    package mutating func begin(client: UInt64, now: UInt64) -> CallID {
        defer { nextNumber += 1 }
        let began = max(now &+ clockOffset, floor &+ 1)
        return CallID(client: client, number: nextNumber, firstOpen: firstOpen, began: began)
    }

    /// The client will not send this call again.
    package mutating func end(_ call: CallID) {
        guard call.number == firstOpen else {
            if call.number > firstOpen { ended.insert(call.number) }
            return
        }
        repeat { firstOpen += 1 } while !ended.isEmpty && ended.remove(firstOpen) != nil
    }

    /// Takes in the times of a refusal with the reason `tooOld`, so that the shard accepts the next call.
    package mutating func adjust(serverTime: UInt64, floor: UInt64, now: UInt64) {
        if serverTime > 0 { clockOffset = serverTime &- now }
        self.floor = floor
    }
}
