import KVCluster
import KVCore
import KVDiskLog
import KVMembership
import KVStorage
import KVWire
import Synchronization

/// How far the data that a node kept after leaving a shard can be trusted when the node rejoins (rule R9 of
/// docs/replication.md).
struct CatchUpPoint: Sendable {
    /// The version above which a catch-up fetches all records. Older ones may be missing too, unless `isExact` is set.
    var version: Version
    /// Whether the replica was in sync, and `version` was its delivered version. If so, the copy has all records up to
    /// `version`, and only `suspects` may be wrong.
    var isExact = false
    /// The keys and versions of the writes that were undelivered when the replica was dropped. The shard may never have
    /// committed them.
    var suspects: [[UInt8]: Version] = [:]
    /// Whether the copy has expiry times that came from the disk.
    var hasDiskDeadlines = false
    /// An upper bound on the start times of all calls applied to the copy, in wall-clock milliseconds, or nil if it is
    /// unknown. If the shard is recovered from the copy, a call (a client's write) that began later cannot be a retry
    /// of one of them (S5).
    var callCeiling: UInt64?
}

/// The data of a shard that this node does not currently serve. It is left from a dropped replica, or was loaded from
/// disk.
struct KeptCopy: Sendable {
    let store: ShardStore
    let position: CopyPosition
    /// The version of the copy's newest record or entry.
    let newest: Version
    var catchUpPoint: CatchUpPoint

    var state: CopyState { CopyState(position: position, newest: newest) }
}

/// The node's kept copies, each retained until a better copy is complete (R15). They change only under the replication
/// coordinator's lock.
final class KeptCopies: Sendable {
    private let copies: Mutex<[Int: KeptCopy]>

    init(_ copies: [Int: KeptCopy]) { self.copies = Mutex(copies) }

    subscript(shard: Int) -> KeptCopy? { copies.withLock { $0[shard] } }

    func set(_ copy: KeptCopy?, of shard: Int) { copies.withLock { $0[shard] = copy } }
}

extension ShardReplica {
    /// How up to date this replica is, or nil if the node has no replica.
    var copyState: CopyState? {
        guard let store else { return nil }
        // A joining replica may have copied records before it has received any entry from the primary.
        let least = last.isNone && store.statistics.liveCount > 0 ? Version(view: view, count: 0) : .none
        return CopyState(position: position, newest: max(last, least), commit: commit)
    }

    /// The current value for `CatchUpPoint.callCeiling`. It is nil unless the replica is in sync and has applied the first
    /// entry of a view that includes it, because only then has it seen all calls.
    var callCeiling: UInt64? { role.isMember && !noOp.isNone ? max(calls.cutoff, calls.newestBegan) : nil }

    /// The `CatchUpPoint` to keep with this replica's records if it is dropped now.
    var catchUpPointAtEnd: CatchUpPoint {
        var next =
            role.isMember
            ? CatchUpPoint(version: replicated, isExact: true) : catchUpPoint ?? CatchUpPoint(version: .none)
        next.callCeiling = callCeiling
        guard let entries = tail.entries(maxBytes: .max)?.bytes else { return next }
        ReplicationEntry.forEach(in: entries) { entry in
            entry.forEachRecord { record, _ in next.suspects[Array(record.key)] = entry.header.version }
        }
        return next
    }
}
