package import KVMetadata
import KVShardMap
package import KVWire

/// An event that the server logs for operators.
package enum ReplicationEvent: Sendable, Hashable {
    case peerLost(node: String, silentMilliseconds: UInt64, hasEnded: Bool)
    case peerBack(node: String)
    /// The shards should long have continued without these nodes.
    case failoverOverdue(shards: [Int], nodes: [String])
    case clockDiffers(node: String, milliseconds: Int64)
    case serving(shard: Int, view: UInt64, members: [String])
    case left(shard: Int, view: UInt64)
    /// The other replicas have dropped this node from these shards.
    case wasDropped(shards: [Int])
    /// The shards were recovered from this node's copies, which have every acknowledged write.
    case recovered(shards: [Int])
    case lost(shards: [Int], RecordLoss)
    /// This node's copy of the shard may have records that the other replicas lack, and was backed up at `path`. The
    /// path is nil if the node has no disk for the backup.
    case quarantine(shard: Int, records: Int, path: String?)
    /// This node has freed the memory of its old copies of these shards, and copies them completely.
    case evicted(shards: [Int])
    /// A recovery needs the consistent copies that the disk has kept of these shards. The text says why they could not
    /// be read, or is nil if they were.
    case reloaded(shards: [Int], failure: String?)
    case copyFailed(shard: Int, source: String, RPCError)
    case registryFailed(String)
    case registryBack
    /// This node's planner has written a map.
    case planned(epoch: UInt64, String)
    /// This node's disk is failing to store records. The text is the system's error message.
    case diskFails(String)
    case diskWell
    /// A file of this running node is damaged. The text says where.
    case diskDamaged(String)
    case memoryFull(limitBytes: Int)
    /// A Redis database has refused a write at its own memory limit.
    case databaseFull(Int, limitBytes: Int)
    /// A Lua script has exceeded a limit.
    case scriptFailed(sha: String, database: Int, limit: String)
}

/// A possible loss of acknowledged writes in a recovery. Shards with equal losses are reported together.
package struct RecordLoss: Sendable, Hashable {
    package let kind: ShardView.Loss.Kind
    /// The members that lost their records.
    package let nodes: [String]
    /// The node from whose stale or incomplete copy the shards were recovered.
    private let source: String

    package init(_ loss: ShardView.Loss) {
        kind = loss.kind
        nodes = loss.nodes
        source = kind == .olderCopy || kind == .inconsistentCopy ? loss.source : ""
    }

    package var text: String {
        switch kind {
        case .recentWrites:
            "recovered from the disks after a crash of \(nodes.listed); the last writes may be missing, unless they "
                + "were durable"
        case .savedWrites:
            "lost acknowledged writes, because a disk was replaced by an older copy; \(nodes.listed) has saved them"
        case .olderCopy:
            "continued with older records from \(source), because \(nodes.listed) lost records; the latest writes may "
                + "be missing"
        case .inconsistentCopy:
            "continued with an incomplete copy from \(source), because \(nodes.listed) lost records; writes and parts "
                + "of transactions may be missing, and deleted keys may be back"
        case .everything: "restarted empty, because \(nodes.listed) lost the records"
        }
    }
}
