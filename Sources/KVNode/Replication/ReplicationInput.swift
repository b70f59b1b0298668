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

    /// Have a store for the shard: empty, or with what was on the disk.
    case host(Int, fromDisk: Bool)
    /// What was on the disk of a shard is not needed any more.
    case forgetDisk(Int)
    /// Forget the shard's records and its store.
    case drop(Int)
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
    /// Take over the tail of another replica, or what another node has found on its disk.
    case gather(shard: Int, view: UInt64, node: String, isOfDisk: Bool)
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
    /// Those of them that have no disk, and those whose disk fails.
    var withoutDisk: [String] = []
    var withFailingDisk: [String] = []
    /// Where clients are sent.
    var redirect: View
}

/// All nodes that had all records of a shard have lost them (R10).
package struct RecordLoss: Sendable, Hashable {
    package var nodes: [String]
    /// The nodes whose disks have older records, with which the shard goes on; none = it began empty.
    package var disks: [String]

    package var text: String {
        disks.isEmpty
            ? "began empty, since \(nodes.listed) lost the records"
            : "went on with older records, if the disk of \(disks.listed) had any, since \(nodes.listed) lost records"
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
