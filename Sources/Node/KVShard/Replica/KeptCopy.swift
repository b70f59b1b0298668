package import KVCluster
package import KVCore
package import KVMembership
package import KVStorage

/// How far the data that a node kept after leaving a shard can be trusted when the node rejoins (rule R9 of
/// docs/replication.md).
package struct CatchUpPoint: Sendable {
    /// The version above which a catch-up fetches all records. Older ones may be missing too, unless `isExact` is set.
    package var version: Version
    /// Whether the replica was in sync, and `version` was its replicated version. If so, the copy has all records up to
    /// `version`, and only `suspects` may be wrong.
    package var isExact: Bool
    /// The keys and versions of the writes that were unreplicated when the replica was dropped. The shard may never
    /// have committed them.
    package var suspects: [[UInt8]: Version] = [:]
    /// Whether the copy has expiry times that came from the disk.
    package var hasDiskDeadlines: Bool
    /// Whether the copy may lack tombstones up to `version`, beside those that its tombstone purge version covers.
    package var mayLackTombstones = false
    /// An upper bound on the start times of all calls applied to the copy, in wall-clock milliseconds, or nil if it is
    /// unknown. If the shard is recovered from the copy, a call that began later cannot be a retry
    /// of one of them (S5).
    package var callCeiling: UInt64?

    package init(version: Version, isExact: Bool = false, hasDiskDeadlines: Bool = false, callCeiling: UInt64? = nil) {
        self.version = version
        self.isExact = isExact
        self.hasDiskDeadlines = hasDiskDeadlines
        self.callCeiling = callCeiling
    }
}

/// The data of a shard that this node does not currently serve. It is left from a dropped replica, or was loaded from
/// disk.
package struct KeptCopy: Sendable {
    package let records: ShardRecords
    package let position: CopyPosition
    /// The version of the copy's newest record or entry.
    let newest: Version
    /// Nil if the records were evicted, so that the next replica copies all of them.
    package var catchUpPoint: CatchUpPoint?
    /// If the copy is inconsistent, the position of the consistent one that the disk should still have (R9).
    package var diskCopy: Version?

    package init(
        store: ShardStore,
        position: CopyPosition,
        newest: Version,
        catchUpPoint: CatchUpPoint?,
        diskCopy: Version? = nil
    ) {
        self.diskCopy = diskCopy
        records = ShardRecords(store)
        self.position = position
        self.newest = newest
        self.catchUpPoint = catchUpPoint
    }

    package var state: CopyState {
        var state = CopyState(position: position, newest: newest)
        state.hasOldRecords = catchUpPoint != nil
        state.hasDiskCopy = diskCopy != nil
        return state
    }

    /// Returns what remains of the copy when its memory is freed, or nil if the disk does not keep it.
    /// - Parameter store: an empty one.
    package func evicted(to store: @autoclosure () -> ShardStore, _ settings: ReplicaSettings) -> KeptCopy? {
        guard let diskCopy = diskCopy ?? settings.diskCopy(at: position) else { return nil }
        let position = CopyPosition(version: position.version, isInconsistent: true)
        return KeptCopy(store: store(), position: position, newest: newest, catchUpPoint: nil, diskCopy: diskCopy)
    }
}
