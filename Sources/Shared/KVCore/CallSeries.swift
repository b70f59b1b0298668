/// Generates the ids of one client's writes to one shard. The shard uses them to execute a retried write only once
/// (S5).
package struct CallSeries: Sendable {
    private var nextNumber: UInt64 = 1
    private var firstOpen: UInt64 = 1
    /// The numbers above `firstOpen` of the calls that the client will no longer retry.
    private var ended: Set<UInt64> = []
    /// How far the shard's clock is ahead of the client's, in milliseconds, modulo 2^64.
    private var clockOffset: UInt64 = 0
    private var cutoff: UInt64 = 0

    package init() {}

    /// Returns the id for a new call. The caller must pass it to `end` later, whether the call succeeds or fails.
    /// - Parameter now: the client's clock, in milliseconds since 1970.
    package mutating func begin(client: UInt64, now: UInt64) -> CallID {
        defer { nextNumber += 1 }
        let began = max(now &+ clockOffset, cutoff &+ 1)
        return CallID(client: client, number: nextNumber, firstOpen: firstOpen, began: began)
    }

    /// Records that the client will not retry this call any more.
    package mutating func end(_ call: CallID) {
        guard call.number == firstOpen else {
            if call.number > firstOpen { ended.insert(call.number) }
            return
        }
        repeat { firstOpen += 1 } while !ended.isEmpty && ended.remove(firstOpen) != nil
    }

    /// Corrects the clock offset after a `tooOld` error, so that the shard accepts the next call. The shard rejects new
    /// calls that began at or before `cutoff`.
    package mutating func adjust(serverTime: UInt64, cutoff: UInt64, now: UInt64) {
        if serverTime > 0 { clockOffset = serverTime &- now }
        self.cutoff = cutoff
    }
}
