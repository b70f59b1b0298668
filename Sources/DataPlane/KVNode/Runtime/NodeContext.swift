import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVShardMap
import KVStorage
import KVWire

/// The identity, configuration and resources that all parts of a node share. No reference in it ever changes.
final class NodeContext: Sendable {
    let name: String
    /// A random number that distinguishes the processes of one node.
    let process: UInt64
    let cluster: ClusterIdentity
    /// The same number in all runs of a local cluster without disks, and nil in any other cluster (R1).
    let lineage: UInt64?
    let secret: ClusterSecret
    let callers: Callers
    let audit = AuditLog()
    let revocations: Revocations
    let settings: NodeSettings
    let pool: MemoryPool
    let budget: MemoryBudget
    let times: ReplicationTimes
    let slices: SliceSizes
    let ablations: Ablations
    /// The write-ahead log, or nil if the node keeps its records in memory only.
    let log: NodeLog?
    let environment: any NodeEnvironment
    let clock: ClusterClock
    let timerGaps: TimerGaps
    /// Tells the operator about an event. Any thread may call it.
    let report: @Sendable (ReplicationEvent) -> Void

    init(
        name: String,
        process: UInt64,
        cluster: ClusterIdentity,
        lineage: UInt64?,
        settings: ClusterSettings,
        pool: MemoryPool,
        times: ReplicationTimes,
        slices: SliceSizes,
        ablations: Ablations,
        log: NodeLog?,
        environment: any NodeEnvironment,
        report: @escaping @Sendable (ReplicationEvent) -> Void
    ) {
        self.name = name
        self.process = process
        self.cluster = cluster
        self.settings = NodeSettings(settings)
        self.lineage = lineage
        self.times = times
        self.slices = slices
        self.ablations = ablations
        self.pool = pool
        budget = MemoryBudget(pool: pool)
        self.log = log
        secret = ClusterSecret(cluster.secret)
        callers = Callers(cluster: cluster.name)
        revocations = Revocations(audit: audit)
        self.environment = environment
        let passed = log.flatMap { $0.clock.inherited.absolute ?? $0.clock.inherited.relative }
        clock = ClusterClock(node: name, times: times, passed: passed, host: environment)
        timerGaps = TimerGaps(times: times, now: environment.now)
        self.report = report
    }

    var shardCount: Int { cluster.shardCount }

    /// The percentage of their memory limit that the records use, or 0 if there is no limit.
    var memoryPercent: Int {
        pool.limitBytes == 0 ? 0 : Int(100 * Double(pool.allocatedBytes) / Double(pool.limitBytes))
    }

    var hasRoom: Bool { budget.hasRoomForRecords }

    /// A number for this process and purpose that clients cannot predict, although HELLO publishes `process`. It is
    /// derived from the cluster's secret instead of drawn, so that simulations are reproducible.
    func secretNumber(for purpose: String) -> UInt64 {
        secret.number(for: purpose, withUnsafeBytes(of: process.littleEndian) { Array($0) })
    }
}
