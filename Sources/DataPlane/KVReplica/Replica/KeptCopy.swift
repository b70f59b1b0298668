package import KVCore
package import KVMembership
package import KVMetadata
package import KVStorage

/// The data of a shard that this node does not currently serve. It is left from a dropped replica, or was loaded from
/// disk.
package struct KeptCopy: Sendable {
    package let records: ShardRecords
    package let position: CopyPosition
    /// The version of the copy's newest record or entry.
    let newest: Version
    /// Nil if the records were evicted, so that the next replica copies all of them.
    package var catchUp: CatchUp?
    /// If the copy is inconsistent, the position of the consistent one that the disk should still have (R9).
    package var diskCopy: Version?

    package init(
        store: ShardStore,
        position: CopyPosition,
        newest: Version,
        catchUp: CatchUp?,
        diskCopy: Version? = nil
    ) {
        self.diskCopy = diskCopy
        records = ShardRecords(store)
        self.position = position
        self.newest = newest
        self.catchUp = catchUp
    }

    package var state: CopyState {
        var state = CopyState(position: position, newest: newest)
        state.hasOldRecords = catchUp != nil
        state.hasDiskCopy = diskCopy != nil
        return state
    }

    /// Returns what remains of the copy when its memory is freed, or nil if the disk does not keep it.
    /// - Parameter store: an empty one.
    package func evicted(to store: @autoclosure () -> ShardStore, _ settings: ReplicaSettings) -> KeptCopy? {
        guard let diskCopy = diskCopy ?? settings.diskCopy(at: position) else { return nil }
        let position = CopyPosition(version: position.version, isInconsistent: true)
        return KeptCopy(store: store(), position: position, newest: newest, catchUp: nil, diskCopy: diskCopy)
    }
}
