internal import KVCore
internal import KVHistory
internal import KVMetadata
internal import KVShardMap
internal import KVWire

/// Checks that the healthy members of a shard stay members and answer calls, while the ledger promises that.
final class ProgressChecker {
    /// A call to a healthy member succeeds within so many leases.
    static let callLeases: UInt64 = 5
    /// After a recovery a shard refuses request ids for 10 s (S5). It may also pause for some leases before that.
    private static let floorMilliseconds: UInt64 = 20_000

    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    private let lease: UInt64
    private var isStopped = false
    private lazy var keys = cluster.keyOfEachShard(prefix: "health")
    /// The open calls whose nodes have been healthy members since they began, by their deadlines.
    private var promised: [UInt64: (node: String, shard: Int)] = [:]
    /// For each shard, when a map last did not want a node. The node may act on that map a little later.
    private var unwantedAt: [Int: [String: UInt64]] = [:]

    init(_ scenario: Scenario, _ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict) {
        (self.cluster, self.ledger, self.verdict, lease) = (cluster, ledger, verdict, scenario.leaseMilliseconds)
    }

    // MARK: Members

    func noteEnd(of map: ShardMap) {
        for shard in map.shards {
            for name in Set(cluster.processes.keys).subtracting(map.members(of: shard)) {
                unwantedAt[shard, default: [:]][name] = cluster.now
            }
        }
    }

    func note(_ view: ShardView, of shard: Int, after old: ShardView) {
        let staying = ledger.protectedMembers(of: old).filter { name in
            cluster.map?.members(of: shard).contains(name) == true
                && cluster.now > (unwantedAt[shard]?[name] ?? 0) + lease
        }
        if !staying.isEmpty { verdict.count(.membership) }
        for name in staying where view.member(name) == nil && !ledger.isEndOfOnlyLossyLink(name, in: old) {
            verdict.report(.droppedHealthyNode, "shard \(shard) drops \(name); faulty: \(ledger.faultyNodes)")
        }
    }

    // MARK: Calls

    func stop() { isStopped = true }

    /// Sends a Set or a Get to a healthy member about four times in a lease.
    func start() {
        followLedger()
        let pause = { [self] in UInt64.random(in: 0..<lease / 2, using: &cluster.random) }
        cluster.steps.addCaller("prober", pause: pause) { [self] done in
            if isStopped { return }
            let (shard, isWrite) = (cluster.random.number(1...keys.count), cluster.random.chance(0.7))
            if let node = ledger.availableMembers(of: shard).randomElement(using: &cluster.random) {
                let deadline = cluster.now + Self.callLeases * lease
                promised[deadline] = (node, shard)
                call(node, for: shard, isWrite: isWrite, deadline: deadline)
            }
            done()
        }
    }

    private func followLedger() {
        cluster.after(lease / 4) { [self] in
            if isStopped { return }
            promised = promised.filter { ledger.availableMembers(of: $1.shard).contains($1.node) }
            ledger.refresh()
            followLedger()
        }
    }

    /// Calls one node as a generated stub does, until that succeeds or is no longer promised.
    private func call(_ node: String, for shard: Int, isWrite: Bool, deadline: UInt64) {
        let hasRecovered = cluster.losses.contains { $0.span.end / 1000 + Self.floorMilliseconds > cluster.now }
        let hasID = isWrite && ledger.hasCorrectClocks && !hasRecovered
        func ended(_ error: RPCError?) {
            guard promised.removeValue(forKey: deadline) != nil, ledger.availableMembers(of: shard).contains(node)
            else { return }
            if hasID, !ledger.wrongClocks.isEmpty { verdict.count(.clocks) }
            guard let error else { return verdict.count(.progress) }
            let text = "a \(isWrite ? "Set" : "Get") of shard \(shard) at \(node) fails with \(error)"
            if hasID, [.tooOld, .wrongClock].contains(error.reason) { return verdict.report(.refusedRequestID, text) }
            guard cluster.now + lease / 10 < deadline else {
                return verdict.report(.lateCall, "\(text); faulty: \(ledger.faultyNodes)")
            }
            promised[deadline] = (node, shard)
            cluster.after(lease / 10) { self.call(node, for: shard, isWrite: isWrite, deadline: deadline) }
        }
        func send(_ request: some RequestMessage) {
            let timeout = deadline - min(deadline, cluster.now)
            cluster.send(request, from: "prober", to: node, isRouted: true, timeoutMilliseconds: timeout) { result in
                if case .failure(let error) = result { ended(error) } else { ended(nil) }
            }
        }
        guard isWrite else { return send(GetRequest(key: keys[shard - 1])) }
        send(SetRequest(key: keys[shard - 1], value: [1], requestID: hasID ? cluster.newRequestID(on: "prober") : ""))
    }
}
