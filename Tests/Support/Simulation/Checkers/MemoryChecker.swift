internal import KVCore
internal import KVMembership
internal import KVMetadata
internal import KVNode
import KVReplica
internal import KVShardMap
internal import KVStorage
internal import KVWire

/// Checks that a write is refused, or has to wait, for lack of memory only if the live data fills the limit.
/// A primary learns from messages that a member has room again, so the data may have been deleted two leases ago.
/// A tombstone keeps its key until the members know its commit, because a failover may still undo the delete. So long
/// keys count until two leases after their deletes were acknowledged.
final class MemoryChecker {
    /// What the partly used and the spare slabs of all size classes take, if slabs are tiny.
    static let partlyUsedSlabBytes = 32 << 10

    /// The memory of a record with so many bytes of key and value: a header and slots, and the rounding to a block.
    static func footprint(ofRecordBytes bytes: Int) -> Int { (bytes + 64) * 17 / 16 }

    private unowned let cluster: SimulatedCluster
    private let verdict: Verdict
    private let shards: [ShardChecker]
    private let limitBytes: Int
    private let largestWriteBytes: Int
    /// When the live data last filled the limit, by the time that the machines were awake.
    private var fullAt: UInt64?
    /// Whether the sessions have padded keys, and the recent deletes of those.
    private let hasLongKeys: Bool
    private var deletes: [(at: UInt64, bytes: Int)] = []
    private var unacknowledgedDeletes: [(shard: ShardChecker, version: Version, bytes: Int)] = []

    /// Returns nil unless the scenario's population sets the nodes' limit.
    init?(_ scenario: Scenario, _ cluster: SimulatedCluster, _ verdict: Verdict, _ shards: [ShardChecker]) {
        guard let population = scenario.population, let limitBytes = population.limitBytes else { return nil }
        self.cluster = cluster
        self.verdict = verdict
        self.shards = shards
        self.limitBytes = limitBytes
        largestWriteBytes = population.batchBytes
        hasLongKeys = population.keyBytes > 16
    }

    func didAppend(_ entry: ObservedEntry, to shard: ShardChecker) {
        guard hasLongKeys else { return }
        for record in entry.records where record.value == nil && SimulatedPopulation.owns(record.key) {
            unacknowledgedDeletes.append((shard, entry.version, Self.footprint(ofRecordBytes: record.key.count)))
        }
    }

    /// A process has answered a client's write.
    func noteAnswer(_ result: Result<some Any, RPCError>) {
        verdict.count(.memory)
        let liveBytes = shards.reduce(Self.partlyUsedSlabBytes) { $0 + $1.liveBytes }
        if isFull(liveBytes + updateTombstoneBytes()) { fullAt = cluster.awake }
        guard case .failure(let error) = result, isForMemory(error) else { return }
        if let fullAt, cluster.awake <= fullAt + 2 * cluster.times.lease { return }
        let used = cluster.processes.sorted { $0.key < $1.key }.map { name, process in
            "\(name) \(process.node.pool.allocatedBytes) with \(process.node.pool.tombstoneBytes) of tombstones"
        }
        let text =
            "the live data needs \(liveBytes) of \(limitBytes) bytes, the nodes use \(used), and: \(error.message)"
        verdict.report(.needlessRefusal, text)
    }

    /// Forgets old deletes, and returns the memory that the tombstones of the others may still need.
    private func updateTombstoneBytes() -> Int {
        for delete in exchange(&unacknowledgedDeletes, with: []) {
            if delete.version <= delete.shard.newestAcknowledged {
                deletes.append((cluster.awake, delete.bytes))
            } else {
                unacknowledgedDeletes.append(delete)
            }
        }
        deletes.removeAll { cluster.awake > $0.at + 2 * cluster.times.lease }
        return (deletes.map(\.bytes) + unacknowledgedDeletes.map(\.bytes)).reduce(0, +)
    }

    /// The reason NOT_READY does not tell what a write waits for.
    private func isForMemory(_ error: RPCError) -> Bool {
        error.reason == .memoryFull || error.reason == .notReady && error.message.contains("out of memory")
    }

    /// A node calls itself full a sixty-fourth below its limit.
    private func isFull(_ bytes: Int) -> Bool { bytes + max(largestWriteBytes, limitBytes / 64) >= limitBytes }
}
