internal import KVCore
internal import KVWire

/// A client that knows no shards and no views: it asks any node, which does the rest.
final class SmallestClient: StoreClient {
    let name: String
    let numbersCalls = false
    private let kind: Scenario.SmallClient
    private let cluster: SimulatedCluster
    private let nodes: [String]

    init(_ name: String, _ kind: Scenario.SmallClient, cluster: SimulatedCluster, nodes: [String]) {
        self.name = name
        self.kind = kind
        self.cluster = cluster
        self.nodes = nodes
    }

    func get(_ key: [UInt8], timeoutMilliseconds: UInt64, _ done: @escaping (GetResponse?) -> Void) {
        let deadline = cluster.now + timeoutMilliseconds
        var turn = Int.random(in: nodes.indices, using: &cluster.random)
        func ask() {
            turn += 1
            let left = deadline - min(deadline, cluster.now)
            if left == 0 { return done(nil) }
            send(GetRequest(key: key, withMetadata: true), turn, min(left, timeoutMilliseconds / 4)) { [self] result in
                if case .success(let response) = result { return done(response) }
                cluster.after(pause(until: deadline, of: timeoutMilliseconds), ask)
            }
        }
        ask()
    }

    /// With an id it sends the same call until that is answered. Without one it gives up when it is in doubt.
    func write(_ request: SetRequest, isDelete: Bool, timeoutMilliseconds: UInt64, _ done: @escaping (WriteEnd) -> Void)
    {
        let deadline = cluster.now + timeoutMilliseconds
        var request = request
        var isInDoubt = false
        if kind.ids == .callIDs { request.call = newCall(began: cluster.wall(name)) }
        if kind.ids == .requestIDs { request.requestID = cluster.newRequestID(on: name) }
        var turn = Int.random(in: nodes.indices, using: &cluster.random)
        func ask() {
            turn += 1
            let left = deadline - min(deadline, cluster.now)
            if left == 0 { return done(isInDoubt ? .unknown : .failed) }
            let wait = kind.ids != .withoutIDs ? min(left, timeoutMilliseconds / 4) : left
            guard isDelete else { return send(request, turn, wait, ended) }
            send(DeleteRequest(like: request), turn, wait, ended)
        }
        func ended(_ result: Result<MutationResponse, RPCError>) {
            switch result {
            case .success(let response):
                done(response.isConditionFailed ? .conditionFailed(response.version) : .done(response.version))
            case .failure(let error):
                if error.code == .deadlineExceeded || error.reason == .indeterminate { isInDoubt = true }
                if error.code == .unknown || isInDoubt && (kind.ids == .withoutIDs || error.reason == .tooOld) {
                    return done(.unknown)
                }
                if error.code == .failedPrecondition, error.reason == .wrongClock {
                    return done(isInDoubt ? .unknown : .failed)
                }
                if kind.ids == .callIDs, error.reason == .tooOld {
                    request.call = newCall(began: max(error.serverTimeMilliseconds, error.callCutoffMilliseconds + 1))
                }
                cluster.after(pause(until: deadline, of: timeoutMilliseconds), ask)
            }
        }
        ask()
    }

    /// The pause before a retry grows with the age of the call. It is shorter if there are many nodes to ask.
    private func pause(until deadline: UInt64, of timeout: UInt64) -> UInt64 {
        let usual = min(200, 5 + (cluster.now + timeout - deadline) / 4)
        return max(1, usual * 5 / UInt64(max(5, nodes.count)))
    }

    private func newCall(began: UInt64) -> CallID {
        CallID(client: cluster.random.next() | 1, number: 0, firstOpen: 0, began: began)
    }

    private func send<Request: RequestMessage>(
        _ request: Request,
        _ turn: Int,
        _ timeoutMilliseconds: UInt64,
        _ done: @escaping (Result<Request.Response, RPCError>) -> Void
    ) {
        let node = nodes[turn % nodes.count]
        cluster.send(
            request,
            from: name,
            to: node,
            isRouted: kind.isRouted,
            timeoutMilliseconds: timeoutMilliseconds,
            done
        )
    }
}
