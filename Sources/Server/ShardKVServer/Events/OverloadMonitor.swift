import KVMetadata
import KVStatus

/// Turns sustained load shedding and refused connections into problems.
struct OverloadMonitor {
    private var shedRequests = RefusalWindow()
    private var refusedConnections = RefusalWindow()
    private var callsPerSecond = 0

    mutating func record(_ load: LoadSample) {
        callsPerSecond = 1000 * Int(load.requests) / max(1, load.durationMilliseconds)
    }

    /// Records the counters since the node's start, and returns the current problems. Call it once a second.
    mutating func sample(at node: String, shedCount: Int, connections: ConnectionUsage) -> [Problem] {
        shedRequests.record(total: shedCount)
        refusedConnections.record(total: connections.turnedAway)
        var problems: [Problem] = []
        if shedRequests.isSustained {
            problems.append(.shedsLoad(at: node, isSevere: 10 * shedRequests.rate >= callsPerSecond))
        }
        if refusedConnections.isSustained { problems.append(.refusesConnections(at: node, limit: connections.limit)) }
        return problems
    }
}
