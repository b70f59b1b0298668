import KVCore
import KVMembership
import KVRedisCommands
import KVRedisKeys
import KVReplica
import KVStorage
import KVWire

/// Paces the `TreeCollector` for one event loop's shards, and replicates its writes. It frees the pages of large Redis
/// collections that are deleted, expired or trimmed.
///
/// Every replica bookmarks the root records of its collections. When the sweep for expired values has been through a
/// shard that has bookmarks, the primary makes a pass over them. So it does nothing where there are no such
/// collections. Its entries belong to no call, and are not subject to the memory limit.
final class TreeSweeper {
    /// The pause between two passes over a shard.
    ///
    /// A pass costs in proportion to the number of collections, so it waits until its share of time or of memory is
    /// used up: 1 ms or 1 KiB for each collection. That bounds both the idle cost and the garbage.
    struct Pause {
        private let end: MonotonicTime
        private let allowedGrowth: Int
        /// The shard's newest version when the last pass began. Only a later write can have made garbage.
        private let checked: Version
        private var leastAllocatedBytes = Int.max

        init(collections: Int, checked: Version, now: MonotonicTime) {
            end = now + UInt64(collections)
            allowedGrowth = collections << 10
            self.checked = checked
        }

        /// - Parameters:
        ///   - newest: the shard's newest version.
        ///   - allocatedBytes: the memory of this node's records.
        ///   - isShortOfMemory: whether a replica or a database is full, or nearly so.
        mutating func isOver(now: MonotonicTime, newest: Version, allocatedBytes: Int, isShortOfMemory: Bool) -> Bool {
            leastAllocatedBytes = min(leastAllocatedBytes, allocatedBytes)
            let needsMemory = isShortOfMemory || allocatedBytes - leastAllocatedBytes > allowedGrowth
            return now >= end || needsMemory && newest != checked
        }
    }

    private struct Pass {
        let shard: Int
        /// The shard's newest version when the pass began.
        let start: Version
        /// The number of bookmarks that remain. The last of them is being collected.
        var remaining: Int
        /// The steps that this collection has had in a row.
        var steps = 0
        /// Whether the pass has left a collection unfinished, and so must start again.
        var repeats = false
    }

    /// After this many steps, a collection gives way to the others.
    private static var maxStepsInARow: Int { 64 }
    /// The most collections that one slice checks.
    private static var maxChecks: Int { 64 }
    /// A slice ends once its writes have this size.
    private static var sliceBytes: Int { 8 << 10 }

    private let loop: LoopContext
    private let shape: TreeShape
    /// The passes under way, which take turns.
    private var passes: [Pass] = []
    private var pauses: [Int: Pause] = [:]

    init(_ loop: LoopContext) {
        self.loop = loop
        shape = loop.node.redis.shape
    }

    /// Begins a pass over a shard's collections, if it has any and one is due.
    func notice(_ replica: borrowing ShardReplica, now: MonotonicTime) {
        let shard = replica.shard
        guard replica.role.isPrimary, let count = replica.records?.bookmarkCount, count > 0,
            !passes.contains(where: { $0.shard == shard })
        else { return }
        let newest = replica.last
        let allocated = loop.pool.allocatedBytes
        let limit = loop.pool.limitBytes
        let isShort =
            replica.role.isFull || limit > 0 && allocated > limit - limit / 4
            || replica.settings.databases.databases(fullTo: 75) != 0
        let isDue = pauses[shard]?.isOver(now: now, newest: newest, allocatedBytes: allocated, isShortOfMemory: isShort)
        if isDue ?? true { passes.append(Pass(shard: shard, start: newest, remaining: count)) }
    }

    /// Does one slice of work, and returns the milliseconds until the next one, or nil if no pass is under way.
    func slice(now: MonotonicTime) -> Int? {
        if passes.isEmpty { return nil }
        var pass = passes.removeFirst()
        let pause = loop.withReplica(pass.shard) { replica -> Int in
            guard replica.mayAppend, let store = replica.records else { return 1 }
            // Wait while too many entries of the background work are not committed.
            guard replica.maySweep else {
                passes.append(pass)
                return 20
            }
            let records = advance(&pass, in: replica)
            if !records.isEmpty { replica.append(swept: records, now: now) }
            let count = store.bookmarkCount
            if pass.remaining > 0 {
                passes.append(pass)
            } else if pass.repeats {
                passes.append(Pass(shard: pass.shard, start: replica.last, remaining: count))
            } else {
                pauses[pass.shard] = Pause(collections: count, checked: pass.start, now: now)
            }
            return 1
        }
        return passes.isEmpty ? nil : pause
    }

    /// Gives the next collections one step each, and returns their writes as the records of an entry.
    private func advance(_ pass: inout Pass, in replica: borrowing ShardReplica) -> [UInt8] {
        let settings = replica.settings
        var records: [UInt8] = []
        for _ in 0..<Self.maxChecks where records.count < min(Self.sliceBytes, settings.maxEntryBytes / 4) {
            pass.remaining = min(pass.remaining, replica.records?.bookmarkCount ?? 0)
            guard pass.remaining > 0, let key = replica.records?.bookmark(at: pass.remaining - 1) else { break }
            let start = records.count
            var needsMore = step(root: key, in: replica, records: &records)
            // Only forged records can cause an entry that no replica would accept.
            if ReplicationEntry.headerBytes + records.count > settings.maxEntryBytes {
                records.removeLast(records.count - start)
                needsMore = false
            }
            pass.steps += 1
            // A collection's next step must see the writes of this one.
            if needsMore, pass.steps < Self.maxStepsInARow { break }
            pass.remaining -= 1
            pass.steps = 0
            pass.repeats = pass.repeats || needsMore
            if needsMore { break }
        }
        return records
    }

    /// Returns whether the collection needs another step.
    private func step(root key: [UInt8], in replica: borrowing ShardReplica, records: inout [UInt8])
        -> Bool
    {
        let settings = replica.settings
        guard let store = replica.records, store.value(of: key) != nil,
            let root = key.withUnsafeBytes(TreeRecordKey.init)
        else {
            replica.removeBookmark(key)
            return false
        }
        let keyPrefix = RecordSpace.key.prefix(in: root.partition)
        let treePrefix = RecordSpace.tree.prefix(in: root.partition)
        return TreeCollector.step(root.id, shape: shape, maxValueBytes: settings.cluster.storedLimits.maxValueBytes) {
            store.value(of: ($1 == .key ? keyPrefix : treePrefix) + $0)
        } write: { name, value in
            (treePrefix + name).withUnsafeBytes { key in
                let record = value.map { ReplicationEntry.Record(key: key, value: $0, kind: .live) }
                records.append(record ?? ReplicationEntry.Record(key: key))
            }
        }
    }
}
