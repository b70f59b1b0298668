import KVDiskLog
import KVNode
import KVWire

/// Everything that a node counts, read at one time.
struct NodeReading: Sendable {
    var status: GetStatusResponse
    var replication: ReplicationGauges
    /// By method.
    var requests: [RequestMeter.Total] = []
    /// The requests that load shedding refused.
    var shedRequests = 0
    /// Clients and other nodes.
    var connectionCount: Int
    /// Connections that ended because they were too slow, since the start.
    var slowConnectionCount = 0
    /// Since 1970; nil = the node has no certificate.
    var certificateExpiresAtSeconds: Int?
    /// What the process takes of the machine's memory.
    var residentBytes = 0
    /// Nil = the node keeps its records in memory only.
    var log: Log?

    struct Log: Sendable {
        var state: LogState
        var backlog: RecordLog.Backlog
        var slices: CheckpointSlices
    }

    private static let listedMax = 10

    /// What keeps the node from being ready, a reason each; empty = it serves all shards that the shard map gives it.
    var obstacles: [String] {
        var obstacles: [String] = []
        if status.isDraining { obstacles.append("the node is draining") }
        if status.mapEpoch == 0 { obstacles.append("the node has not read the shard map from the registry yet") }
        if !status.mapError.isEmpty {
            obstacles.append("the newest shard map is refused, correct it: \(status.mapError.onOneLine)")
        }
        for (state, what) in [(ShardState.joining, "copied to this node"), (.waiting, "waiting for other nodes")] {
            let shards = status.shards.filter { $0.state == state }.map(\.shard)
            if shards.isEmpty { continue }
            let list = shards.prefix(Self.listedMax).map(String.init).joined(separator: ", ")
            let more = shards.count > Self.listedMax ? " and \(shards.count - Self.listedMax) more" : ""
            obstacles.append("not served yet, \(what): shard \(list)\(more)")
        }
        return obstacles
    }
}
