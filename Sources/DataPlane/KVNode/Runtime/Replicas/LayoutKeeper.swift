import KVCore
import KVMembership
import KVMetadata
import KVRedisKeys
import KVRegistry
import KVReplica
import KVShardMap
import KVWire
import Synchronization

/// Keeps the two places that say which Redis databases are sharded in agreement: each database's layout record, and the
/// cluster's settings (rule M8 of docs/internals/change-capture.md). Either restores the other after a loss.
final class LayoutKeeper: Sendable {
    private let node: NodeContext
    private let replicas: LocalReplicas
    private let membership: MembershipDriver
    /// The shard of each database's layout record. It is empty if the cluster cannot have Redis databases.
    private let shards: [Int]
    /// When the settings may be written again.
    private let nextNoteAt = Mutex(MonotonicTime.zero)

    init(_ node: NodeContext, replicas: LocalReplicas, membership: MembershipDriver) {
        self.node = node
        self.replicas = replicas
        self.membership = membership
        let databases = 0..<(replicas.table.settings.hasRedisDatabases ? RedisPartition.databaseCount : 0)
        shards = databases.map { DatabaseLayout.key(of: $0).withUnsafeBytes(node.cluster.routing.shard(of:)) }
    }

    func tick(now: MonotonicTime) {
        let known = node.settings.shardedDatabases
        let budget = replicas.table.settings.databases
        for (database, shard) in shards.enumerated() {
            guard known.contains(database) || budget.mayHaveLayoutRecord(database), replicas.table.hasReplica(shard)
            else { continue }
            replicas.withReplica(shard) { replica in
                if replica.layout(of: database) == .sharded { known.insert(database) }
                replica.repairLayout(of: database, now: now)
            }
        }
        guard known.mask != 0, let change = node.settings.change(noting: shards.indices.filter(known.contains)) else {
            return
        }
        let isDue = nextNoteAt.withLock { nextNoteAt in
            guard now >= nextNoteAt else { return false }
            nextNoteAt = now + node.times.lease
            return true
        }
        if isDue { membership.replace([change]) { _ in } }
    }

    /// What the status needs in order to find stranded keys.
    var reports: [LayoutReport] {
        shards.indices.map(report).filter { $0.isSettled || $0.slotKeys > 0 }
    }

    private func report(on database: Int) -> LayoutReport {
        var report = LayoutReport(database: database)
        replicas.withReplica(shards[database]) { replica in
            guard replica.role.isPrimary, let records = replica.records else { return }
            let layout = replica.layout(of: database)
            report.isSettled = layout != .changing && records.value(of: DatabaseLayout.markerKey(of: database)) == nil
            report.isSharded = layout == .sharded
            report.unshardedKeys = UInt64(records.keyCount(of: database, inSlots: false))
        }
        guard !node.settings.shardedDatabases.contains(database),
            replicas.table.settings.databases.hasShardedKeys(in: database)
        else { return report }
        for shard in 1...node.shardCount {
            report.slotKeys += replicas.withReplica(shard) { replica in
                replica.role.isPrimary ? UInt64(replica.records?.keyCount(of: database, inSlots: true) ?? 0) : 0
            }
        }
        return report
    }
}

extension ShardRecords {
    fileprivate func keyCount(of database: Int, inSlots: Bool) -> Int {
        keyCount(inGroup: RecordGroup(database: database, kind: .key, isInSlot: inSlots).number).keys
    }
}
