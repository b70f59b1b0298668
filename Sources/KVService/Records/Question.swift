import Synchronization

/// What a node asks the primary, or itself as the primary (R5).
struct Question: Hashable {
    /// Who waits for the answer.
    struct Waiter {
        let reader: Reader
        let completion: @Sendable (Node.Resolved) -> Void
    }

    let shard: Int
    let view: UInt64
    let key: [UInt8]
}

/// A request that needs the newest committed record of a key.
struct Reader: Sendable {
    /// Of the steady clock; later nobody waits.
    let deadline: UInt64
    let client: Presence?
    /// The size of the key's value here, by which the answer's is guessed.
    var valueBytes = 0

    func waits(at time: UInt64) -> Bool { time < deadline && client?.hasLeft.load(ordering: .relaxed) != true }
}

extension Reader {
    init(_ write: ForwardedWrite) { self.init(deadline: write.deadline, client: write.booking?.client) }
}
