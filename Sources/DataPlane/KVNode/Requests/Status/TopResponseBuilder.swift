import KVCore
import KVMembership
import KVMetadata
import KVPlanner
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire

/// Builds the GetTop response. In short steps, it samples the records of the shards of which this node is the primary.
///
/// Records are scanned in hash order, so the beginning of a shard is a random sample of it. The limits on records and
/// time are divided among the shards in proportion to their record counts, and each sample is extrapolated to its whole
/// shard.
final class TopResponseBuilder: SteppedResponse {
    private static let maxRecords = 500_000
    private static let maxMilliseconds: UInt64 = 1000

    private struct Shard {
        let number: Int
        let recordCount: Int
        let bytes: Int
    }

    private let loop: LoopContext
    private let caller: Caller
    private let beganAt: MonotonicTime
    /// The shards that remain to be sampled. The last one is being read.
    private var shards: [Shard]
    private let total: (records: Int, bytes: Int)
    /// The total number of records in the finished shards, including those that were not sampled.
    private var finishedCount = 0
    private var cursor = ScanCursor.start
    private var sizes: PrefixSizes

    init(_ loop: LoopContext, for caller: Caller, now: MonotonicTime) {
        self.loop = loop
        self.caller = caller
        beganAt = now
        shards = (1...loop.table.shardCount).compactMap { number in
            guard let counts = loop.withReplica(number, { $0.role.isPrimary ? $0.records?.statistics : nil }),
                counts.liveCount > 0
            else { return nil }
            let bytes = Planner.Memory.bytes(keys: counts.liveCount, bytes: counts.liveBytes)
            return Shard(number: number, recordCount: counts.liveCount, bytes: bytes)
        }
        total = (shards.reduce(0) { $0 + $1.recordCount }, shards.reduce(0) { $0 + $1.bytes })
        sizes = PrefixSizes(totalBytes: total.bytes)
    }

    func step(now: MonotonicTime, _ parts: borrowing ResponseParts<GetTopResponse>) -> Bool {
        guard let shard = shards.last else {
            var top = GetTopResponse(recordBytes: UInt64(total.bytes), prefixes: sizes.largest)
            loop.node.info.reportRequests(in: &top, now: now)
            top.failedScripts = loop.node.redis.failedScripts
            hideForbiddenKeys(in: &top)
            parts.append(top)
            return true
        }
        let next = loop.withStores { read(shard) }
        let dueAt = beganAt + Self.maxMilliseconds * UInt64(finishedCount + shard.recordCount) / UInt64(total.records)
        let hasEnough = sizes.shardRecordCount * total.records > Self.maxRecords * shard.recordCount
        if let next, sizes.shardRecordCount == 0 || now <= dueAt && !hasEnough {
            cursor = next
        } else {
            sizes.endShard(recordCount: shard.recordCount)
            finishedCount += shards.removeLast().recordCount
            cursor = .start
        }
        return false
    }

    private func hideForbiddenKeys(in top: inout GetTopResponse) {
        func isForbidden(_ key: [UInt8]) -> Bool { !key.withUnsafeBytes(caller.mayRead(record:)) }
        guard isForbidden([]) else { return }
        top.hidesKeys = true
        top.keys.removeAll { isForbidden($0.key) }
        top.prefixes.removeAll { isForbidden($0.prefix) }
        for index in top.slowRequests.indices where isForbidden(top.slowRequests[index].key) {
            top.slowRequests[index].key = []
        }
        for index in top.failedScripts.indices where isForbidden(top.failedScripts[index].key) {
            top.failedScripts[index].key = []
        }
    }

    /// Samples the next records of a shard. Returns the position to continue from, or nil at the shard's end.
    private func read(_ shard: Shard) -> ScanCursor? {
        guard let store = loop.table.records(shard.number) else { return nil }
        var pages: [(key: TreeRecordKey, bytes: Int)] = []
        let next = store.scan(from: cursor, maxBytes: .max, budget: 10 * LoopContext.stepBudget) { record in
            guard record.kind == .live else { return false }
            let bytes = Planner.Memory.bytes(keys: 1, bytes: record.key.count + record.value.count)
            if record.key.first == UInt8(ascii: "{"), let page = TreeRecordKey(record.key) {
                pages.append((page, bytes))
            } else {
                sizes.add(record.key, bytes: bytes, wholeShardBytes: shard.bytes)
            }
            return false
        }
        // The pages of a large Redis collection count towards its key. A scan cannot look that up while it runs.
        for (page, bytes) in pages {
            (store.owner(of: page) ?? page.rootKey).withUnsafeBytes {
                sizes.add($0, bytes: bytes, wholeShardBytes: shard.bytes)
            }
        }
        return next
    }
}
