import KVReplica
import KVServerProtocol
import KVWire

/// The keys that a follower's page has left out, because their values are past the follower's deadline.
///
/// They count towards the caller's memory for forwarded requests, for as long as this object exists.
final class OverdueKeys {
    /// The estimated memory overhead of a key.
    private static let keyOverheadBytes = 64

    private let forwarder: Forwarder
    private let caller: Caller
    private var keys: [[UInt8]] = []
    private var chargedBytes = 0

    init(of caller: Caller, forwarder: Forwarder) {
        self.caller = caller
        self.forwarder = forwarder
    }

    deinit { forwarder.charge(-chargedBytes, to: caller) }

    var count: Int { keys.count }
    var isEmpty: Bool { keys.isEmpty }

    /// Counts other memory of the page too.
    /// - Throws: OVERLOADED if the caller has used up its memory.
    func charge(_ bytes: Int) throws(RPCError) {
        guard forwarder.hasRoom(for: bytes, of: caller) else { throw Overload.error }
        forwarder.charge(bytes, to: caller)
        chargedBytes += bytes
    }

    /// - Throws: OVERLOADED if the caller has used up its memory.
    func add(_ added: [[UInt8]]) throws(RPCError) {
        if added.isEmpty { return }
        try charge(added.reduce(0) { $0 + $1.count + Self.keyOverheadBytes })
        keys += added
    }

    /// Removes keys and returns them, until they reach one of the limits.
    func take(count: Int, bytes: Int) -> [[UInt8]] {
        var taken: [[UInt8]] = []
        var takenBytes = 0
        while taken.count < count, takenBytes < bytes, let key = keys.popLast() {
            taken.append(key)
            takenBytes += key.count
        }
        return taken
    }

    func removeAll() { keys = [] }
}
