internal import KVShardMap
internal import KVWire
internal import Synchronization

/// Lets all calls of a client share one fetch of the shard map. Only a client with bootstrap servers (`seeds`) fetches
/// the map.
final class MapFetch: Sendable {
    typealias Waiter = @Sendable (CallFailure?) -> Void

    private struct State {
        var isRunning = false
        var lastPlace = 0
        var waiting: [Int: Waiter] = [:]
    }

    /// The bootstrap servers, which can be reached before there is a map.
    let seeds: [String]
    private let state = Mutex(State())

    init(seeds: [String]) { self.seeds = seeds }

    /// Marks a fetch as running.
    /// - Returns: true if no fetch was running. The caller must then fetch the map and call `ended`.
    func begin() -> Bool {
        state.withLock { state in
            defer { state.isRunning = true }
            return !state.isRunning
        }
    }

    /// Registers `waiter` to be called when the fetch completes.
    /// - Returns: a handle for `leave`.
    func wait(_ waiter: @escaping Waiter) -> Int {
        state.withLock { state in
            state.lastPlace += 1
            state.waiting[state.lastPlace] = waiter
            return state.lastPlace
        }
    }

    func leave(_ place: Int) { state.withLock { _ = $0.waiting.removeValue(forKey: place) } }

    func ended(_ failure: CallFailure?) {
        let waiting = state.withLock { state in
            defer {
                state.isRunning = false
                state.waiting = [:]
            }
            return state.waiting.sorted { $0.key < $1.key }
        }
        for (_, tell) in waiting { tell(failure) }
    }
}

extension ClusterClient {
    /// The timeout of a fetch. Each waiting call still fails at its own deadline.
    private static var fetchMilliseconds: UInt64 { 10_000 }

    /// Calls `completion` with nil when the shard map has arrived, or with the failure of the fetch.
    /// - Returns: a closure that cancels the wait.
    func awaitMap(_ completion: @escaping MapFetch.Waiter) -> @Sendable () -> Void {
        let place = mapFetch.wait(completion)
        if mapFetch.begin() { fetchMap() }
        return { self.mapFetch.leave(place) }
    }

    /// Refetches the shard map if a server reports a newer version (epoch) of it. A short random delay keeps many
    /// clients from asking at the same moment.
    package func noticeEpoch(_ epoch: UInt64) {
        guard !mapFetch.seeds.isEmpty, let known = mapEpoch, epoch > known, mapFetch.begin() else { return }
        _ = time.after(milliseconds: UInt64(random.fraction * 100)) { self.fetchMap() }
    }

    /// Forgets the views and the map's epoch, which mean nothing in a new run of the cluster, and refetches the map.
    package func followNewRun() {
        routing.withLock { $0 = Routing($0.map, epoch: 0, nodes: nodes, random: random) }
        noticeEpoch(1)
    }

    /// Refetches the shard map if a server's list of replicas shows that a node's address has changed.
    func noticeAddresses(in view: View) {
        guard !mapFetch.seeds.isEmpty, let map = shardMap, let epoch = mapEpoch else { return }
        let hasMoved = view.members.contains { member in
            map.nodes[member.node].map { $0 != NodeAddress(host: member.address, port: Int(member.port)) } ?? false
        }
        if hasMoved { noticeEpoch(epoch + 1) }
    }

    /// Fetches the shard map from the first server that answers.
    private func fetchMap() {
        let known = shardMap?.nodeNames ?? []
        let servers = random.turned(known) + random.turned(mapFetch.seeds)
        guard !servers.isEmpty else {
            return mapFetch.ended(CallFailure(.unavailable, "there is no shard map, and no server to ask for it"))
        }
        let route = Route(shard: 0, nodes: servers.map { nodes.state(of: $0) })
        let plan = ReadPlan(
            GetShardMapRequest(),
            deadline: time.monotonicMilliseconds + Self.fetchMilliseconds,
            attemptMilliseconds: attemptMilliseconds,
            fault: fault
        )
        RunningCall(plan, client: self) { route }.start { result in
            switch result {
            case .success(let response): self.take(response)
            case .failure(var failure):
                failure.message = "no server returned the shard map: \(failure.message)"
                self.mapFetch.ended(failure)
            }
        }
    }

    private func take(_ response: GetShardMapResponse) {
        guard let map = try? ShardMap(json: response.json) else { preconditionFailure("`fault` has found a valid map") }
        follow(map, epoch: response.epoch)
        for view in response.views { learn(view) }
        mapFetch.ended(nil)
    }

    @Sendable private func fault(_ response: GetShardMapResponse) -> RPCError? {
        if let known = mapEpoch, response.epoch < known {
            return RPCError(
                .failedPrecondition,
                "the server's shard map is older: epoch \(response.epoch), known \(known)"
            )
        }
        do throws(ShardMapError) { _ = try ShardMap(json: response.json) } catch {
            return RPCError(.internal, "the server's shard map is not valid: \(error.summary)")
        }
        return nil
    }
}
