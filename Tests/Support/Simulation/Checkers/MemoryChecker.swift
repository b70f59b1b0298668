internal import KVCluster
internal import KVNode
internal import KVSharding
internal import KVStorage
internal import KVWire

/// Checks that a write is refused for lack of memory only if the live data, by the shards' entries, fills the limit.
final class MemoryChecker {
    /// What the partly used and the spare slabs of all size classes take, if slabs are tiny.
    static let partlyUsedSlabBytes = 32 << 10
    /// For how long after a catch-up its freed blocks may wait for compaction: three passes of the sweep.
    private static let compactionMilliseconds: UInt64 = 6000

    /// The memory of a record with so many bytes of key and value: a header and slots, and the rounding to a block.
    static func footprint(ofRecordBytes bytes: Int) -> Int { (bytes + 64) * 17 / 16 }

    private unowned let cluster: SimulatedCluster
    private let verdict: Verdict
    private let shards: [ShardChecker]
    private let limitBytes: Int
    private let largestWriteBytes: Int

    // These fields only recognize `KnownFailure.catchUpFillsMemory`.
    /// The shards that each node has begun to join with sessions that were deleted meanwhile, until it is a member.
    private var catchUps: [String: Set<Int>] = [:]
    private var catchUpEnds: [String: UInt64] = [:]
    /// For each process, the nodes of which it last heard that they are full, when a catch-up had filled them.
    private var believedFull: [UInt64: Set<String>] = [:]
    private var lastOverflow: UInt64 = 0

    /// Returns nil unless the scenario's population sets the nodes' limit.
    init?(_ scenario: Scenario, _ cluster: SimulatedCluster, _ verdict: Verdict, _ shards: [ShardChecker]) {
        guard let population = scenario.population, let limitBytes = population.limitBytes else { return nil }
        self.cluster = cluster
        self.verdict = verdict
        self.shards = shards
        self.limitBytes = limitBytes
        largestWriteBytes = population.batchBytes
    }

    /// A process has answered a client's write, which was sent at that time.
    func noteAnswer(_ result: Result<some Any, RPCError>, sentAt: UInt64) {
        verdict.count(.memory)
        guard case .failure(let error) = result, error.reason == .memoryFull else { return }
        let liveBytes = shards.reduce(Self.partlyUsedSlabBytes) { $0 + $1.liveBytes }
        if isFull(liveBytes) { return }
        let used = cluster.processes.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value.node.pool.allocatedBytes)" }
        let text =
            "the live data needs \(liveBytes) of \(limitBytes) bytes, the nodes use \(used), and: \(error.message)"
        verdict.report(.needlessRefusal, text, cause: cause(of: error, since: sentAt))
    }

    /// A node calls itself full a sixty-fourth below its limit.
    private func isFull(_ bytes: Int) -> Bool { bytes + max(largestWriteBytes, limitBytes / 64) >= limitBytes }

    // MARK: The known failure

    func cause(of error: RPCError, since time: UInt64) -> KnownFailure? {
        lookForOverflow()
        return error.reason == .memoryFull && lastOverflow >= time ? .catchUpFillsMemory : nil
    }

    func note(_ view: ShardView, of shard: Int) {
        for replica in view.joining where catchUps[replica.node]?.contains(shard) != true {
            let values = cluster.living(replica.process)?.node.observedValues(of: shard) ?? []
            if shards[shard - 1].hasRemovedSessions(among: values) { catchUps[replica.node, default: []].insert(shard) }
        }
        for member in view.members where catchUps[member.node]?.remove(shard) != nil {
            catchUpEnds[member.node] = cluster.awake
        }
    }

    /// A process gets the answer to a heartbeat.
    func note(_ answer: HeartbeatResponse, of node: String, at process: UInt64) {
        lookForOverflow()
        believedFull[process]?.remove(node)
        if !answer.hasRoom, isCatchingUp(node) { believedFull[process, default: []].insert(node) }
    }

    private func isCatchingUp(_ node: String) -> Bool {
        catchUps[node]?.isEmpty == false || cluster.awake < (catchUpEnds[node] ?? 0) + Self.compactionMilliseconds
    }

    private func lookForOverflow() {
        let hasOverflow = cluster.processes.contains { name, process in
            isCatchingUp(name) && isFull(process.node.pool.allocatedBytes)
                || believedFull[process.number]?.isEmpty == false
        }
        if hasOverflow { lastOverflow = cluster.now }
    }
}
