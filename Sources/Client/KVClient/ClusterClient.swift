package import KVShardMap
package import KVWire
internal import Synchronization

/// Executes calls against a cluster. It finds a key's replicas, balances reads, sends writes to the primary, and fails
/// over to other nodes.
///
/// The transport and the clock are generic parameters, so the same code runs over sockets and over a simulated network.
/// The methods with a completion handler need no task, so a simulation can run them on one thread.
///
/// A call is one operation of the application, and may need several requests. Tags such as S10 name rules in
/// docs/internals/replication.md.
package final class ClusterClient<Sender: ClusterSender, Time: ClientTime>: Sendable {
    package let sender: Sender
    package let time: Time
    package let nodes: NodeTable
    package let retryBudget: SharedRetryBudget
    let calls: CallIDs
    let replicatesWrites: Bool
    private let receiptEnds = Atomic(0)
    let balancer: any Balancer
    let attemptMilliseconds: UInt64
    let random: RandomSource
    let hedging: Hedging
    let routing: Mutex<Routing>
    let viewSearch = ViewSearch()
    let longPolls = LongPollTracker()
    let mapFetch: MapFetch
    let observer: (any ClientObserver)?
    #if ABLATIONS
        let ablations = Mutex<Set<ClientAblation>>([])
    #endif

    /// - Parameters:
    ///   - map: the shard map, or nil to fetch it from one of the `seeds` on first use.
    ///   - epoch: the map's version number, or 0 if it is unknown.
    ///   - seeds: the bootstrap servers to ask for the map, by the names that the sender knows.
    ///   - nodes: the table that tracks each node's health and latency.
    ///   - attemptMilliseconds: how long a call waits for one node before it tries to fail over.
    ///   - hedgeMilliseconds: the shortest time that a hedged read waits before it asks a second replica.
    ///   - limitsRetries: pass false to disable the retry budget, in order to measure its effect.
    ///   - replicatesWrites: send each write to all members at once, and accept their receipts (S10).
    ///   - observer: receives events for metrics.
    package init(
        map: ShardMap?,
        epoch: UInt64 = 0,
        seeds: [String] = [],
        sender: Sender,
        time: Time,
        balancer: any Balancer = LeastCostBalancer(),
        nodes: NodeTable = NodeTable(),
        attemptMilliseconds: UInt64 = 250,
        hedgeMilliseconds: UInt64 = 20,
        random: RandomSource = .system,
        limitsRetries: Bool = true,
        replicatesWrites: Bool = false,
        observer: (any ClientObserver)? = nil
    ) {
        self.nodes = nodes
        self.random = random
        self.observer = observer
        retryBudget = SharedRetryBudget(now: time.monotonicMicroseconds, isLimited: limitsRetries)
        hedging = Hedging(leastMilliseconds: hedgeMilliseconds)
        routing = Mutex(Routing(map, epoch: epoch, nodes: nodes, random: random))
        mapFetch = MapFetch(seeds: seeds)
        calls = CallIDs(time: time, random: random)
        self.replicatesWrites = replicatesWrites
        self.sender = sender
        self.time = time
        self.balancer = balancer
        self.attemptMilliseconds = attemptMilliseconds
    }

    /// How many writes have ended on the followers' receipts, before the primary answered.
    package var writesEndedOnReceipts: Int { receiptEnds.load(ordering: .relaxed) }

    func countEndOnReceipts() {
        receiptEnds.add(1, ordering: .relaxed)
        observer?.endedOnReceipts()
    }

    /// The current shard map, or nil if it has not been fetched yet.
    package var shardMap: ShardMap? { routing.withLock { $0.map } }

    /// The shard map's version number. It is 0 if unknown, and nil if there is no map.
    package var mapEpoch: UInt64? { routing.withLock { $0.map == nil ? nil : $0.epoch } }

    /// Switches to a new shard map. Later attempts use it for shards whose current replicas no server has reported.
    /// - Parameter epoch: the map's version number, or 0 if it is unknown.
    package func follow(_ map: ShardMap, epoch: UInt64 = 0) {
        sender.follow(map)
        for seed in mapFetch.seeds {
            guard let address = NodeAddress(parsing: seed) else { continue }
            sender.learn(View.Member(node: seed, address: address.host, port: UInt16(address.port)))
        }
        let members = routing.withLock { routing in
            routing.follow(map, epoch: epoch)
            return routing.viewMembers
        }
        for member in members { sender.learn(member) }
        nodes.keep { name in map.nodes[name] != nil || members.contains { $0.node == name } }
    }

    /// Returns the route to a key's replicas, which has at least one node, or nil if there is no shard map yet.
    @inline(__always)
    package func route(of key: [UInt8]) throws(CallFailure) -> Route? {
        let route = routing.withLock { $0.route(ofKey: key) }
        if let route, route.nodes.isEmpty {
            throw CallFailure(.unavailable, "shard \(route.shard) has no node in the shard map")
        }
        return route
    }

    package func view(of shard: Int) -> View? { routing.withLock { $0.view(of: shard) } }

    /// Returns the inputs for a plan's next step.
    /// - Parameter now: the current time, in milliseconds.
    func context(_ route: Route, now: UInt64) -> CallContext {
        CallContext(now: now, route: route, random: random, mayRetry: mayRetry, mayHedge: mayHedge)
    }

    /// Takes one retry from the retry budget. Returns false if the budget is exhausted.
    private func mayRetry() -> Bool {
        let now = time.monotonicMicroseconds
        let isAllowed = retryBudget.take(now: now)
        if let observer { observer.wantedToRetry(isAllowed: isAllowed, left: retryBudget.saved(now: now)) }
        return isAllowed
    }

    /// Takes one hedged request from the retry budget. Returns false if the rest is reserved for retries.
    private func mayHedge() -> Bool {
        let now = time.monotonicMicroseconds
        guard retryBudget.takeForHedge(now: now) else { return false }
        if let observer { observer.wantedToRetry(isAllowed: true, left: retryBudget.saved(now: now)) }
        return true
    }

    /// Starts a call and awaits its result. Cancelling the task cancels the call.
    func end<Plan: CallPlan>(of call: RunningCall<Plan, Sender, Time>) async throws(CallFailure) -> Plan.Output {
        let outcome = await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in call.start { continuation.resume(returning: $0) } }
        } onCancel: {
            call.cancel()
        }
        return try outcome.get()
    }

    static func check(key: [UInt8]) throws(CallFailure) {
        if key.isEmpty { throw CallFailure(.invalidArgument, "the key is empty") }
    }
}

func saturatingSum(_ left: UInt64, _ right: UInt64) -> UInt64 {
    let (sum, overflow) = left.addingReportingOverflow(right)
    return overflow ? .max : sum
}
