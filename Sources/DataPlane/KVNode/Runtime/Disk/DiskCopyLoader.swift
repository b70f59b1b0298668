import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVReplica
import KVShardMap
import KVStorage
import Synchronization

/// Undoes unfinished catch-ups for a recovery: it replaces inconsistent copies in memory with the consistent ones that
/// the disk has kept (rule R9 of docs/internals/replication.md).
///
/// It appends each copy to the write-ahead log again, like the pages of a catch-up that completes at the old position.
/// So a crash at any moment leaves that copy on the disk.
final class DiskCopyLoader: Sendable {
    private static let retryMilliseconds: UInt64 = 5000

    private let node: NodeContext
    private let replicas: LocalReplicas
    /// The shards that wait, and when the next attempt may start after a failed one.
    private let work = Mutex<(shards: [Int], retryAt: MonotonicTime)>(([], .zero))

    init(_ node: NodeContext, replicas: LocalReplicas) {
        self.node = node
        self.replicas = replicas
    }

    func enqueue(_ shard: Int) { work.withLock { $0.shards.append(shard) } }

    var isDue: Bool { work.withLock { !$0.shards.isEmpty && node.environment.now >= $0.retryAt } }

    /// Loads the copies of all waiting shards, and blocks on the disk meanwhile. No checkpoint may be in progress.
    func load(for membership: MembershipDriver) {
        guard let log = node.log else { return }
        let shards = work.withLock { exchange(&$0.shards, with: []) }.sorted()
        do {
            try load(shards, log, membership)
        } catch {
            work.withLock { $0.retryAt = node.environment.now + Self.retryMilliseconds }
            node.report(.reloaded(shards: shards, failure: "\(error)"))
        }
        for shard in shards { membership.step(.reloaded(shard: shard)) }
    }

    private func load(_ wanted: [Int], _ log: NodeLog, _ membership: MembershipDriver) throws(DiskError) {
        var reader = DiskCopyReader(shards: wanted, log, routing: node.cluster.routing)
        while try reader.surveyNext() {}
        let copies = reader.copies
        let shards = copies.keys.sorted()
        replicas.deadlines.update(in: replicas, isNeeded: true)
        membership.withCoordinator { _ in
            for shard in wanted {
                copies[shard] == nil ? replicas.forgetDiskCopy(of: shard) : replicas.evictCopy(shard)
            }
        }
        while !replicas.reclamation.release(budget: .max) {}
        let stores: [ShardStore]
        do {
            stores = try read(&reader, shards, log)
        } catch {
            // The log must not keep a part of a copy that the memory lacks.
            membership.withCoordinator { _ in shards.forEach(replicas.evictCopy) }
            throw error
        }
        membership.withCoordinator { _ in
            for (shard, store) in zip(shards, stores) { replicas.keep(store, of: shard, at: copies[shard]!.position) }
        }
        for _ in shards { RareBranch.diskCopyReloaded.reach() }
        if !shards.isEmpty { node.report(.reloaded(shards: shards, failure: nil)) }
    }

    /// Returns a store with the copy of each shard.
    private func read(_ reader: inout DiskCopyReader, _ shards: [Int], _ log: NodeLog) throws(DiskError) -> [ShardStore]
    {
        let indices = Dictionary(uniqueKeysWithValues: zip(shards, 0...))
        let deadline = log.clock.makeReader()
        var loader = BulkLoader(stores: shards.map { _ in replicas.makeStore() }, pool: node.pool)
        let surveyed = reader
        var count = 0
        var hasMadeRoom = false
        while try reader.readNext({ entry, shard in
            loader.replay(entry, at: indices[shard]!, deadline: deadline)
            count += 1
            if loader.isOverLimit, !exchange(&hasMadeRoom, with: true) {
                loader.makeRoom { visit in surveyed.readAgain(skipping: count) { visit($0, indices[$1]!) } }
                loader.replay(entry, at: indices[shard]!, deadline: deadline)
            }
            replicas.withReplica(shard) { $0.logReloaded(entry) }
            if log.records.isBusy { log.records.flush(now: node.environment.now.milliseconds) }
        }) {}
        loader.finish()
        guard loader.isComplete, !loader.isOverLimit else {
            throw DiskError("hold the records", "raise --max-memory")
        }
        return loader.stores
    }
}
