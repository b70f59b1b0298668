import KVDiskLog
import KVMetadata
import KVNode
import KVRedisLua
import KVServerProtocol
import KVShardMap
import KVStatus
import KVTLS
import KVWire

/// A snapshot of one node's status and counters, for the admin port.
struct MetricsSnapshot: Sendable {
    var status: GetStatusResponse
    /// The shard map in force.
    var map: ShardMap?
    var readiness = Readiness()
    var replication: ReplicationGauges
    /// The calls of each port and command.
    var calls: [CallMeter.Total] = []
    var callsByToken: [String: Int] = [:]
    /// The requests of other nodes and of the Redis port.
    var internalRequests: [(method: String, count: Int)] = []
    /// The time that each event loop has worked.
    var busySeconds: [Double] = []
    /// Whether the node's previous process has ended without a shutdown.
    var followsCrash = false
    /// The requests that load shedding refused.
    var shedRequests = 0
    /// The open connections of clients and of other nodes.
    var connectionCount: Int
    /// The number of connections that the server has closed for being too slow, since it started.
    var slowConnectionCount = 0
    /// All certificates that the node depends on.
    var certificates: [Certificate] = []
    /// The resident set size of the process.
    var residentBytes = 0
    var scripts = ScriptSupervisor.Statistics()
    /// How often Redis commands have exceeded each limit that Redis lacks.
    var redisLimits: [(limit: String, count: Int)] = []
    /// The events that the node has witnessed.
    var eventCounts: [NodeEvent.Kind: Int] = [:]
    /// The state of the write-ahead log, or nil if the node keeps its records in memory only.
    var log: Log?

    struct Log: Sendable {
        var state: LogState
        var backlog: WriteAheadLog.Backlog
        var slices: CheckpointSliceStatistics
        var damage: DamageReport
        var flushLatency = LatencyHistogram()
    }

    /// The problems that `shardkv status --node` would list. No other node is queried.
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
