internal import KVClient
internal import KVShardMap
internal import KVWire

/// What the client asks goes over the simulated network, as from a machine of its name.
final class SimulatedSender: ClusterSender, @unchecked Sendable {
    private let cluster: SimulatedCluster
    private let name: String

    init(_ name: String, cluster: SimulatedCluster) {
        self.cluster = cluster
        self.name = name
    }

    func follow(_ map: ShardMap) {}
    func learn(_ member: View.Member) {}

    func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        cluster.send(request, from: name, to: node, timeoutMilliseconds: UInt64(timeoutMilliseconds), completion)
        return {}
    }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32
    ) async throws(RPCError) -> Request.Response {
        preconditionFailure("simulated calls have completions")
    }
}

/// The clock of a client's machine.
final class SimulatedTime: ClientTime, @unchecked Sendable {
    private let cluster: SimulatedCluster
    private let name: String
    private let clock: ProcessClock

    init(_ name: String, cluster: SimulatedCluster) {
        self.cluster = cluster
        self.name = name
        clock = ProcessClock(cluster.clocks[name] ?? MachineClock(), now: cluster.now)
    }

    var monotonicMicroseconds: UInt64 { clock.steady(cluster.now) * 1000 }
    var wallMilliseconds: UInt64 { cluster.wall(name) }

    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) -> @Sendable () -> Void {
        final class Timer: @unchecked Sendable { var isCancelled = false }
        let timer = Timer()
        // A clock that is slow counts fewer milliseconds.
        cluster.after(max(1, milliseconds * 103 / 100)) { if !timer.isCancelled { body() } }
        return { timer.isCancelled = true }
    }
}
