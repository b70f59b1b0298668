import KVCore
import KVRegistry
import KVSharding
package import KVWire

/// What a `ReplicationCoordinator` is told.
enum ReplicationInput: Sendable {
    /// What the registry holds, or what changed in it.
    case registry([RegistryEntry])
    /// The outcome of the proposed changes.
    case replaced(Result<[RegistryOutcome], RegistryError>)
    /// Time has passed: expected about every 50 ms.
    case tick
    /// Another node asks for a grant; answered by an action of the same step.
    case heartbeat(HeartbeatRequest)
    /// The outcome of this node's own heartbeat, and when it was sent.
    case heartbeatEnded(node: String, sentAt: MonotonicTime, Result<HeartbeatResponse, RPCError>)
    /// Processes that the system knows to have ended.
    case ended(Set<UInt64>)
    /// The copy for the replica that joined in this view has ended.
    case copied(shard: Int, joined: UInt64, Result<Void, RPCError>)
    /// A replica has given the primary of a view its tail. If not, it is asked again in the newest view.
    case gathered(shard: Int, view: UInt64, node: String, isDone: Bool)
    /// The primary of this view has asked this node for its tail.
    case handedOver(shard: Int, view: UInt64)
    /// A node does not answer Stores.
    case unanswered(node: String)
    /// It has stored entries again.
    case answered(node: String)
    /// The condition of this node's disk has changed.
    case disk(DiskCondition)
    /// The disk has failed to take the durable writes of these shards, or lets them wait.
    case diskFailed([Int])
    /// The kept copy of the shard is set aside.
    case setAside(shard: Int)
    /// The shard needs a view whose number is above this one. Only the primary acts on it.
    case raiseView(shard: Int, above: UInt64)
    /// The process is about to end.
    case leave
    /// An operator gives up a node's copy of a shard; answered by an action of the same step.
    case recover(RecoverRequest)
}

/// What a `ReplicationCoordinator` wants done, in this order.
enum ReplicationAction: Sendable {
    // Local actions, which run before the next input.

    /// Begin a replica of the shard: empty, or with the kept copy.
    case host(Int, usesCopy: Bool)
    /// End the shard's replica, and keep its records.
    case drop(Int)
    /// The kept copy of a shard is not needed any more.
    case eraseCopy(Int)
    /// After this action, no request uses the old state.
    case publish(Int, Publication)
    /// The end of a shard's lease. Until then, reads need no other replica.
    case lease(Int, until: MonotonicTime)
    case answerHeartbeat(HeartbeatResponse)
    case answerRecover(RecoverResponse)
    case report(ReplicationEvent)

    // Actions that involve other nodes, and run asynchronously.

    case askForGrant(node: String, HeartbeatRequest)
    case replace([RegistryChange])
    case readRegistry
    /// Find out which of these processes have ended.
    case findEnded([UInt64])
    /// Copy the shard from another node, for the replica that joined in this view.
    case copy(shard: Int, joined: UInt64, source: String)
    /// As a new primary, take over what another node has.
    case gather(shard: Int, view: UInt64, node: String, GatheredPart)
    /// Write a kept copy to a directory of its own.
    case setAside(AsideName)
}

/// What a new primary takes from a node.
enum GatheredPart: Sendable {
    /// S7.
    case tail
    /// R10: its kept copy.
    case copy
    /// The records of its kept copy above the primary's horizon. The primary's own copy is the better one below it.
    case newerRecords
    /// Nothing: the primary stores the kept Sets, and waits until its own disk has what it has merged, and nothing
    /// else.
    case ownDisk
}

/// How a node's own disk does. A node without a disk has no trouble with it.
struct DiskCondition: Sendable, Hashable {
    /// It takes new records.
    var works = true
    /// It has lacked records for some seconds.
    var isBehind = false
}

/// What the rest of the node knows of a shard.
struct Publication: Sendable, Hashable {
    var role = ReplicaRole()
    /// The view's number; 0 = the node has no replica.
    var view: UInt64 = 0
    /// The view as the registry has it.
    var viewEntry: HeartbeatResponse.ViewEntry?
    /// The number of the view in which this node's replica joined.
    var joined: UInt64 = 0
    /// The number of the view in which the shard's stream began. No replica has an older entry.
    var streamStart: UInt64 = 0
    /// The shard had an earlier stream, whose calls are forgotten.
    var isAfterLoss = false
    /// This node is the view's primary, ready or not.
    var isFirstMember = false
    /// Why the shard takes no writes now; nil = it has enough members.
    var tooFewMembers: String?
    /// The other replicas' nodes.
    var others: [String] = []
    /// Those of them that have no disk, and those that stay though their disk fails.
    var withoutDisk: [String] = []
    var withFailingDisk: [String] = []
    /// R17: whether this replica leaves if its disk fails, and which other ones do.
    var mayLeave = false
    var othersThatMayLeave: [String] = []
    /// Where clients are sent.
    var redirect: View
}

/// All nodes that had all records of a shard have lost them (R10).
package struct RecordLoss: Sendable, Hashable {
    package var nodes: [String]
    /// The nodes that may have older records, with which the shard goes on; none = it began empty.
    package var disks: [String]

    package var text: String {
        disks.isEmpty
            ? "began empty, since \(nodes.listed) lost the records"
            : "went on with older records from \(disks.listed), since \(nodes.listed) lost records; "
                + "the latest writes may be missing"
    }
}

/// What an operator may want to know.
package enum ReplicationEvent: Sendable, Hashable {
    case peerLost(node: String, silentMilliseconds: UInt64, hasEnded: Bool)
    case peerBack(node: String)
    case clockDiffers(node: String, milliseconds: Int64)
    case serving(shard: Int, view: UInt64, members: [String])
    case left(shard: Int, view: UInt64)
    /// The others went on without this node.
    case wasDropped(shards: [Int])
    case lost(shards: [Int], RecordLoss)
    /// A copy may have records that its shard lacks. It is at `path` now; nil = the node has no disk, so it is erased.
    case setAside(shard: Int, records: Int, path: String?)
    case copyFailed(shard: Int, source: String, RPCError)
    case registryFailed(String)
    case registryBack
    /// This node's planner has written a map.
    case planned(epoch: UInt64, String)
    /// Not all records get to this node's disk; the reason is the system's.
    case diskFails(String)
    case diskWell
    case memoryFull(limitBytes: Int)
}
