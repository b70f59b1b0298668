package import KVCore
package import KVMetadata
package import KVRegistry
package import KVWire

/// An event that a `ReplicationCoordinator` processes. A view is the numbered list of a shard's replicas, and a kept
/// copy is the data that a node retains after leaving a view.
///
/// A step is the handling of one input. Tags such as R10 name rules of docs/internals/replication.md.
package enum ReplicationInput: Sendable {
    /// Entries of the registry: either all of them, or those that changed.
    case registry([RegistryEntry])
    /// The registry has answered a read that began at this time. Pass its entries first.
    case registryAnswered(askedAt: MonotonicTime)
    /// The registry's response to the view changes that the action `replace` proposed. Several inputs may each bring a
    /// slice of the outcomes, in their order.
    case replaced(Result<[RegistryOutcome], RegistryError>)
    /// A timer tick, expected about every 50 ms. `memoryPercent` is how full the node's memory for records is.
    case tick(memoryPercent: Int)
    /// Another node asks to extend its read lease. The same step returns `answerHeartbeat`.
    case heartbeat(HeartbeatRequest)
    /// The outcome of this node's own heartbeat, and when it was sent.
    case heartbeatEnded(node: String, sentAt: MonotonicTime, Result<HeartbeatResponse, RPCError>)
    /// The operating system has confirmed that these processes have exited.
    case ended(Set<UInt64>)
    /// The attempt with this id to copy a shard has succeeded or failed.
    case copied(shard: Int, id: UInt64, Result<Void, RPCError>)
    /// This node, as a new primary, has tried to fetch the unreplicated entries of the replica on `node`. If `isDone`
    /// is false, the attempt failed, and is retried in the newest view.
    case gathered(shard: Int, view: UInt64, node: String, isDone: Bool)
    /// The primary of this view has fetched this node's unreplicated entries.
    case handedOver(shard: Int, view: UInt64)
    /// A recovering node asks how up to date this node's copies are. The same step returns `answerPositions`. Pass the
    /// request's views to the coordinator first, so that the reported copies get no more writes from older views.
    case positionsWanted(GetPositionsRequest)
    /// The response to this node's GetPositions request, or nil if the request failed.
    case positions(node: String, GetPositionsRequest, GetPositionsResponse?)
    /// An AppendEntries request to the given node has timed out.
    case unanswered(node: String)
    /// The given node is answering replication requests again.
    case answered(node: String)
    /// The condition of this node's disk has changed.
    case disk(DiskCondition)
    /// Whether the room on the node's disk suffices only for deletes and a checkpoint (R17).
    case diskRoom(isNearlyFull: Bool)
    /// The action `quarantine` has ended. `isEmpty` says that it has found nothing to save.
    case quarantine(shard: Int, isEmpty: Bool)
    /// The action `reload` has ended, successfully or not.
    case reloaded(shard: Int)
    /// The node's records are close to their limit, or beyond it, so old copies must make room (R13).
    /// `livePercent` is the share of the limit that the records take without the tombstones.
    case memoryIsShort(isOverLimit: Bool, livePercent: Int)
    /// The shard needs a view whose number is above this one. Only the primary acts on it.
    case raiseView(shard: Int, above: UInt64)
    /// A restore has repaired the `ShardView.lostRanges` with these views. The last one was then `lastLoss`.
    case repaired(shard: Int, ranges: [LostRange], lastLoss: UInt64)
    /// The process is shutting down, and will exit by this time.
    case leave(by: MonotonicTime)
    /// An operator's `shardkv recover`; answered by an action of the same step.
    case recover(RecoverRequest)
}

/// An effect that a `ReplicationCoordinator` asks the node to perform. The node performs a step's actions in order.
package enum ReplicationAction: Sendable {
    // Local actions, which run before the next input.

    /// Start hosting a replica of the shard, using the kept copy if there is one.
    case host(Int)
    /// Stop hosting the shard's replica, but keep its records.
    case drop(Int)
    /// Erase the shard's kept copy.
    case eraseCopy(Int)
    /// Free the records of the shard's kept copy or joining replica. The disk keeps the old copy.
    case evictCopy(Int)
    /// Publish a shard's new state. After this action, no request uses the old state.
    case publish(Int, ReplicaState)
    /// Sets the time at which the lease of these shards expires. Until then, reads need no other replica.
    case lease(Set<Int>, until: MonotonicTime)
    case answerHeartbeat(HeartbeatResponse)
    case answerPositions(GetPositionsResponse)
    case answerRecover(RecoverResponse)
    case report(ReplicationEvent)

    // Actions that involve other nodes or the disk, and run asynchronously.

    case askForGrant(node: String, HeartbeatRequest)
    /// Ask a node, possibly this one, how up to date its copies are.
    case askForPositions(node: String, GetPositionsRequest)
    case replace([RegistryChange])
    case readRegistry
    /// Find out which of these processes have exited.
    case findEnded([UInt64])
    /// Copy the shard from `source`. It cancels any earlier attempt.
    case copy(shard: Int, source: String, id: UInt64)
    /// As a new primary, fetch the unreplicated writes of the replica on `node`.
    case gather(shard: Int, view: UInt64, node: String)
    /// Save a kept copy as a backup in a separate directory, because it has records that the shard lacks in this view.
    /// If `after` is a version, save only the writes that follow it.
    case quarantine(shard: Int, view: UInt64, incarnation: UInt64, after: Version? = nil)
    /// Replace an inconsistent kept copy with the consistent one that the disk has kept (R9).
    case reload(shard: Int)
}

/// How up to date a node's data for a shard is, whether it is a replica or a kept copy.
package struct CopyState: Sendable, Hashable {
    package var position: CopyPosition
    /// The version of the newest record or log entry. It exceeds `position` only in a copy that was catching up or is
    /// damaged.
    package var newest: Version
    /// The newest entry that a replica knows to be committed. It is `.none` for a kept copy.
    package var commit: Version
    /// The newest entry that this node has ever known to be committed, also by its disk. The copy may lack it.
    package var commitMark = Version.none
    /// Whether the memory has records from an earlier membership that no catch-up has verified yet.
    package var hasOldRecords = false
    /// Whether the copy is inconsistent, while the disk still has the consistent one from before.
    package var hasDiskCopy = false
    /// Whether the disk has flushed the copy as it was when it was last consistent.
    package var isOldCopyFlushed = false

    package init(position: CopyPosition = CopyPosition(), newest: Version = .none, commit: Version = .none) {
        self.commit = commit
        self.position = position
        self.newest = max(newest, position.version)
    }

    /// The newest entry that the shard may have lost with this copy. An inconsistent copy's records beyond its position
    /// were on a member's disk too, so they count only if they were committed. A damaged copy has no position.
    var lastOwnEntry: Version {
        position.version.isNone && hasOldRecords ? newest : max(position.version, min(commitMark, newest))
    }
}
