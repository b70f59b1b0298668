import KVStorage
import KVWire
import Synchronization

/// Changes of the table. Only the coordinator's decisions make them, one at a time; requests go on meanwhile.
extension Node {
    /// How far a writer's clock may be ahead of this one, for its writes to count as older than the loss of a shard's
    /// records.
    private static let clockToleranceMilliseconds: UInt64 = 600_000

    /// Begins to have a replica of a shard: empty, or with what was on the disk.
    func host(_ shard: Int, fromDisk: Bool, afterLoss: Bool) {
        precondition(table[shard] == .absent, "a shard has one store")
        let found = fromDisk ? log?.found(shard) : nil
        let store = found ?? ShardStore(pool: pool, shardCount: shardCount, bucketCount: bucketCount)
        if afterLoss {
            // R4: what had taken effect before the loss must not do so again when its client repeats it.
            store.raiseDroppedTime(to: (surroundings.wall + Self.clockToleranceMilliseconds) << 16)
        }
        advanceGeneration(of: shard)
        table[shard] = ShardWord(store, ReplicaRole())
        _ = Unmanaged.passRetained(store)
        // Only now, so that a checkpoint meets it in one of the two places.
        if found != nil { log?.removeFound(shard) } else { whenKept(shard, since: diskLosses) { _ in } }
    }

    /// Changes what requests may do. When this returns, none acts by what held before.
    func publish(_ shard: Int, _ publication: Publication) {
        setPublication(of: shard, publication)
        guard let store = table[shard].store?.takeUnretainedValue() else { return }
        table.setView(of: shard, publication.view)
        if publication.role.isPrimary && !table[shard].isPrimary {
            // What other primaries sent is refused by now, and nothing comes through this one yet.
            reigns.withLock { $0[shard - 1] = Reign(began: surroundings.now, newestTime: store.newestTime) }
        }
        table[shard] = ShardWord(store, publication.role)
        store.fence()
    }

    /// A reign begins with its first write, so that also what was sent to the last primary shortly before can be told
    /// from it. Called before a write of which an earlier attempt is in doubt: those come first. No stripe is locked.
    func delayReign(of shard: Int, _ store: ShardStore) {
        let reign = reign(of: shard)
        let now = surroundings.now
        guard now < reign.began + 1000, store.newestTime == reign.newestTime else { return }
        reigns.withLock { reigns in
            if reigns[shard - 1] == reign { reigns[shard - 1].began = now }
        }
    }

    /// Ends the replica of a shard. Its records are freed by and by, in `NodeHandler.maintain`.
    func drop(_ shard: Int) {
        guard let store = table[shard].store?.takeRetainedValue() else { return }
        table.setReadsUntil(shard, 0)
        table.setView(of: shard, 0)
        table[shard] = .absent
        // A request that found the store before notices under its stripe's lock that the table has changed.
        store.fence()
        reclamation.retire(store)
        log?.outdate(shard)
    }

    func forgetDisk(_ shard: Int) {
        guard let log, let store = log.found(shard) else { return }
        log.removeFound(shard)
        reclamation.retire(store)
        log.outdate(shard)
    }

}

/// A time in which a node has been the primary of a shard.
struct Reign: Equatable {
    /// By the steady clock, in milliseconds.
    var began: UInt64 = 0
    /// The greatest `Version.time` of the records that it began with.
    var newestTime: UInt64 = .max
}

extension ShardStore {
    /// With enough stripes that threads rarely meet at one, without much memory for each of thousands of empty shards.
    convenience init(pool: MemoryPool, shardCount: Int, bucketCount: Int) {
        var stripeCount = 8
        while stripeCount < 64 && stripeCount * shardCount < 512 { stripeCount *= 2 }
        self.init(pool: pool, stripeCount: stripeCount, bucketCount: bucketCount)
    }
}
