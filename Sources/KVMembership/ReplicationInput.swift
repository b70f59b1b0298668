package import KVCore
package import KVRegistry
package import KVSharding
package import KVWire

/// What a `ReplicationCoordinator` is told.
package enum ReplicationInput: Sendable {
    /// What the registry holds, or what changed in it.
    case registry([RegistryEntry])
    /// The registry has answered a read.
    case registryAnswered
    /// Whether the cluster's durability level is `durable`.
    case level(isDurable: Bool)
    /// The outcome of the proposed changes.
    case replaced(Result<[RegistryOutcome], RegistryError>)
    /// Time has passed: expected about every 50 ms. It tells how full the node's memory for records is.
    case tick(memoryPercent: Int)
    /// Another node asks for a grant; answered by an action of the same step.
    case heartbeat(HeartbeatRequest)
    /// The outcome of this node's own heartbeat, and when it was sent.
    case heartbeatEnded(node: String, sentAt: MonotonicTime, Result<HeartbeatResponse, RPCError>)
    /// Processes that the system knows to have ended.
    case ended(Set<UInt64>)
    /// The copy with this id has ended.
    case copied(shard: Int, id: UInt64, Result<Void, RPCError>)
    /// A replica has given the primary of a view its tail. If not, it is asked again in the newest view.
    case gathered(shard: Int, view: UInt64, node: String, isDone: Bool)
    /// The primary of this view has asked this node for its tail.
    case handedOver(shard: Int, view: UInt64)
    /// A node asks for the positions of this node's copies; answered by an action of the same step. The views in the
    /// request must have been taken in before, so that the answers are final.
    case positionsWanted(GetPositionsRequest)
    /// The outcome of this node's own question; nil = it failed.
    case positions(node: String, GetPositionsRequest, GetPositionsResponse?)
    /// A node does not answer Stores.
    case unanswered(node: String)
    /// It has stored entries again.
    case answered(node: String)
    /// The condition of this node's disk has changed.
    case disk(DiskCondition)
    /// The disk has failed to take the durable writes of these shards, or lets them wait.
    case diskFailed([Int])
    /// All replicas of this view have flushed the shard's stream, or have failed to.
    case flushed(shard: Int, view: UInt64, isDone: Bool)
    /// Writes to these shards have named a level below `durable`.
    case levelLowered([Int])
    /// The kept copy of the shard is set aside.
    case setAside(shard: Int)
    /// The shard needs a view whose number is above this one. Only the primary acts on it.
    case raiseView(shard: Int, above: UInt64)
    /// The process is about to end, at this time at the latest.
    case leave(by: MonotonicTime)
    /// An operator's `shardkv recover`; answered by an action of the same step.
    case recover(RecoverRequest)
}

/// What a `ReplicationCoordinator` wants done, in this order.
package enum ReplicationAction: Sendable {
    // Local actions, which run before the next input.

    /// Begin a replica of the shard, with the kept copy if there is one.
    case host(Int)
    /// End the shard's replica, and keep its records.
    case drop(Int)
    /// The kept copy of a shard is not needed any more.
    case eraseCopy(Int)
    /// After this action, no request uses the old state.
    case publish(Int, ReplicaState)
    /// The end of a shard's lease. Until then, reads need no other replica.
    case lease(Int, until: MonotonicTime)
    case answerHeartbeat(HeartbeatResponse)
    case answerPositions(GetPositionsResponse)
    case answerRecover(RecoverResponse)
    case report(ReplicationEvent)

    // Actions that involve other nodes or the disk, and run asynchronously.

    case askForGrant(node: String, HeartbeatRequest)
    /// The node may be this one.
    case askForPositions(node: String, GetPositionsRequest)
    case replace([RegistryChange])
    case readRegistry
    /// Find out which of these processes have ended.
    case findEnded([UInt64])
    /// Copy the shard from another node, for the replica that joined in this view. An earlier copy of the shard stops.
    case copy(shard: Int, joined: UInt64, source: String, id: UInt64)
    /// As a new primary, take the entries that another replica has.
    case gather(shard: Int, view: UInt64, node: String)
    /// As the primary, have all replicas flush the stream.
    case flush(shard: Int, view: UInt64)
    /// Write a kept copy to a directory of its own, because the shard has this view without it.
    case setAside(shard: Int, view: UInt64, incarnation: UInt64)
}

/// How far a node's records of a shard reach, those of a replica or a kept copy.
package struct CopyState: Sendable, Hashable {
    package var position: CopyPosition
    /// The version of the newest record or entry. It exceeds the position only in a mixed copy.
    package var newest: Version
    /// The copy comes with replicated Sets that its entries lack (S13).
    package var hasWitnessedSets: Bool

    package init(position: CopyPosition = CopyPosition(), newest: Version = .none, hasWitnessedSets: Bool = false) {
        self.position = position
        self.newest = max(newest, position.version)
        self.hasWitnessedSets = hasWitnessedSets
    }
}

/// How a node's own disk does. A node without a disk has no trouble with it.
package struct DiskCondition: Sendable, Hashable {
    /// It takes new records.
    package var works: Bool
    /// It has lacked records for some seconds.
    package var isBehind: Bool

    package init(works: Bool = true, isBehind: Bool = false) {
        self.works = works
        self.isBehind = isBehind
    }
}
