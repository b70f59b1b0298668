import KVCore
import KVMembership
import KVReplica
import KVStorage
import KVWire

/// Expires the values that a client's page leaves out because of their deadlines. Otherwise a later primary, whose
/// deadlines may be later, could return them (rule S6 of docs/internals/replication.md).
struct PageExpiry {
    private let loop: LoopContext
    /// The size of the keys that the page may still expire. The next page begins after their commit, so a scan cannot
    /// take the memory that writes need.
    private var bytesLeft: Int

    init(_ loop: LoopContext, maxKeyBytes: Int = 64 << 10) {
        self.loop = loop
        bytesLeft = maxKeyBytes
    }

    /// Appends tombstones for the keys that one step has left out, and lets the page wait for their commit.
    /// - Returns: false if a key still has a value. The page must then end before that step, and the next repeats it.
    /// - Throws: NOT_READY if this node is no longer the primary, or nothing can commit.
    mutating func expire(_ keys: [[UInt8]], for page: inout Dependency, now: MonotonicTime) throws(RPCError) -> Bool {
        if keys.isEmpty || loop.node.ablations.contains(.pageExpires) { return true }
        var allowed: [[UInt8]] = []
        for key in keys where bytesLeft > 0 {
            allowed.append(key)
            bytesLeft -= key.count
        }
        let shard = page.shard
        let areGone = loop.withReplica(shard) { replica -> Bool? in
            guard let store = replica.records, replica.role.isPrimary, !replica.isBlocked else { return nil }
            replica.expire(allowed, now: now)
            page.include(replica.last)
            return keys.allSatisfy { key in store.withRecord(key) { $0.kind } != .live }
        }
        guard let areGone else { throw loop.node.directory.notReady(shard) }
        return areGone
    }
}
