import KVCluster
import KVCore
import KVMembership
import KVStorage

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
