import KVDiskLog
import KVNode
import KVScripting
import KVSecurity
import KVSharding
import KVStatus
import KVWire

/// Everything that a node counts, read at one time.
struct NodeReading: Sendable {
    var status: GetStatusResponse
    /// The shard map in force.
    var map: ShardMap?
    var readiness = Readiness()
    var replication: ReplicationGauges
    /// By method.
    var requests: [RequestMeter.Total] = []
    /// By the name in the access list.
    var requestsByToken: [String: Int] = [:]
    /// The requests that load shedding refused.
    var shedRequests = 0
    /// Clients and other nodes.
    var connectionCount: Int
    /// Connections that ended because they were too slow, since the start.
    var slowConnectionCount = 0
    /// All that the node depends on.
    var certificates: [Certificate] = []
    /// What the process takes of the machine's memory.
    var residentBytes = 0
    var scripts = ScriptSupervisor.Statistics()
    /// Nil = the node keeps its records in memory only.
    var log: Log?

    struct Log: Sendable {
        var state: LogState
        var backlog: RecordLog.Backlog
        var slices: CheckpointSlices
    }

    /// What `shardkv status --node` would name. It needs no answer of another node.
    var ownProblems: [Problem] {
        guard let map else { return status.problems.map(Problem.init) }
        return ClusterStatus(map: map, nodes: [.init(name: status.node, address: "", answer: .success(status))])
            .problems
    }

    /// The body of `/readyz`: `ready` or the obstacles, then the problems.
    var readinessText: String {
        let lines = (readiness.isReady ? ["ready"] : readiness.obstacles) + ownProblems.map(\.line)
        return lines.map { "\($0.onOneLine)\n" }.joined()
    }
}
