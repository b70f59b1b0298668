package import KVCore
import KVMembership
package import KVMetadata
package import KVStorage
import KVWire
package import Synchronization

/// Accounts for all memory that `--max-memory` limits, and decides which allocations to admit (docs/concepts/sizing.md,
/// "Memory").
///
/// Records cannot be evicted, so their pool has its own limit. All other parts share the *working memory*, which is a
/// reserve plus the unused part of the records' limit.
///
/// Deduplication tables and waiting Watches and Locks are limited to fixed fractions of the working
/// memory. In-flight writes share the rest by dynamic thresholds (Choudhury and Hahne, 1998): a shard may buffer up to
/// half as much as is still free. One busy shard can thus use a lot, but stalled shards cannot exhaust the memory.
package final class MemoryBudget: Sendable {
    /// The bytes that a shard may always buffer, however short memory is.
    static let leastShardBytes = 16 << 10

    private let pool: MemoryPool
    private let reserveBytes: Atomic<Int>

    /// The bytes of unreplicated writes, of responses that wait for a commit, and of replication requests in flight.
    package let replication = Atomic(0)
    let snapshots = Atomic(0)
    let calls = Atomic(0)
    package let waiters = Atomic(0)
    let journals = Atomic(0)
    package let forwarded = Atomic(0)
    /// The memory of the child processes that run Lua scripts.
    package let scripts = Atomic(0)
    /// The bytes in connection buffers and in the write-ahead log's buffer, sampled at the last timer tick.
    package let connections = Atomic(0)
    package let log = Atomic(0)

    /// The working memory of a node without a limit. Only the simulation changes it.
    package let unlimitedBytes = Atomic(2 << 30)

    /// The most that the watchers' journals take, however much memory is free. Only the simulation lowers it.
    package let journalLimitBytes = Atomic(16 << 20)

    /// Whether another node was short of memory for its deduplication tables at the last timer tick.
    package let peerHasCrowdedCalls = Atomic(false)

    /// The number of requests refused for lack of working memory.
    private let refusals = Atomic(0)
    /// `seconds` has one bit for each of the last ten seconds, set if it had a refusal. `refusals` and `at` are the
    /// refusal count and the time at the start of the current second.
    private let history = Mutex<(seconds: UInt16, refusals: Int, at: MonotonicTime)>((0, 0, .zero))

    package init(pool: MemoryPool) {
        self.pool = pool
        reserveBytes = Atomic(max(4 << 20, pool.limitBytes / 3))
    }

    /// Sets the limit for records, where 0 means no limit, and the working memory that is reserved for everything else.
    package func divide(recordBytes: Int, reserveBytes: Int) {
        pool.limitBytes = recordBytes
        self.reserveBytes.store(reserveBytes, ordering: .relaxed)
    }

    /// The limit for all parts together, or 0 if there is no limit.
    package var totalBytes: Int { pool.limitBytes == 0 ? 0 : pool.limitBytes + reserveBytes.load(ordering: .relaxed) }

    /// The current size of the working memory. Records can eat into the reserve, because a replica must store every
    /// write that its primary has accepted.
    package var workingBytes: Int {
        let limit = pool.limitBytes
        if limit == 0 { return unlimitedBytes.load(ordering: .relaxed) }
        let reserve = reserveBytes.load(ordering: .relaxed)
        return max(reserve / 2, reserve + limit - pool.allocatedBytes)
    }

    private var freeBytes: Int {
        let working = workingBytes
        let replication = replication.load(ordering: .relaxed) + snapshots.load(ordering: .relaxed)
        let clients = min(working / 4, connections.load(ordering: .relaxed)) + forwarded.load(ordering: .relaxed)
        // Workers stay when their scripts have ended, so refusing writes would never free their memory.
        let workers = min(working / 2, scripts.load(ordering: .relaxed))
        return working - replication - clients - workers - calls.load(ordering: .relaxed) - waiterBytes
            - log.load(ordering: .relaxed)
    }

    private var waiterBytes: Int { waiters.load(ordering: .relaxed) + journals.load(ordering: .relaxed) }

    // MARK: What may grow

    /// Whether the records are below their limit, with a margin for the writes in flight (rule R13 of
    /// docs/internals/replication.md).
    package var hasRoomForRecords: Bool {
        pool.limitBytes == 0 || pool.allocatedBytes < pool.limitBytes - pool.limitBytes / 64
    }

    /// Whether a shard's unreplicated entries, or one of its queues, may reach this size.
    @inline(__always)
    package func admits(shardBytes: Int) -> Bool { shardBytes <= Self.leastShardBytes || shardBytes <= freeBytes / 2 }

    /// The backlog of the write-ahead log at which durable writes are refused. At twice this size the log drops
    /// records.
    package var maxUnflushedBytes: Int { min(128 << 20, workingBytes / 4) }

    private var maxCallBytes: Int { min(256 << 20, workingBytes / 3) }

    package var hasCrowdedCalls: Bool { calls.load(ordering: .relaxed) > maxCallBytes / 2 }

    /// Whether primaries should evict the results kept for retries early. Replicas evict them only when their primary
    /// does, so a shortage at another node counts too.
    var forgetsCallsEarly: Bool { hasCrowdedCalls || peerHasCrowdedCalls.load(ordering: .relaxed) }

    /// Whether a large result may be kept for retries. If not, it is dropped at once, so that it never causes a
    /// refusal.
    var admitsLargeResult: Bool { calls.load(ordering: .relaxed) < maxCallBytes / 4 * 3 }

    /// Whether a deduplication table has room for another call. As memory runs short, the
    /// clients with the most stored results are refused first.
    /// - Parameter clientBytes: the memory that this client's results would need, or 0 if the table need not grow.
    @inline(__always)
    func admitsCall(clientBytes: Int) -> Bool {
        clientBytes == 0 || 16 * clientBytes <= maxCallBytes - calls.load(ordering: .relaxed)
    }

    /// The memory for watchers and lock waiters, and the part of it that is still free.
    var maxWaiterBytes: Int { min(256 << 20, workingBytes / 8) }
    package var roomForWaiters: Int { maxWaiterBytes - waiters.load(ordering: .relaxed) }

    /// Whether watchers may buffer more changes ahead of their next request.
    package var admitsChanges: Bool { waiters.load(ordering: .relaxed) < min(512 << 20, workingBytes / 4) }

    /// The size of a shard that GetShardContents returns without pages.
    package var maxWholeShardBytes: Int { totalBytes == 0 ? 64 << 20 : min(64 << 20, totalBytes / 24) }
    var maxJournalBytes: Int { min(journalLimitBytes.load(ordering: .relaxed), workingBytes / 16) }
    var maxSnapshotBytes: Int { min(256 << 20, workingBytes / 4) }
    package var maxForwardedBytes: Int { min(256 << 20, workingBytes / 8) }

    /// The bytes that are left for records, minus a reserve for the writes that arrive while background work frees
    /// memory. It is `Int.max` if there is no limit.
    package var spareRecordBytes: Int {
        let limit = pool.limitBytes
        guard limit > 0 else { return .max }
        let reserve = min(limit / 8, max(limit / 32, 2 << 20))
        return max(0, limit - reserve - pool.allocatedBytes)
    }

    /// Whether tombstones take more memory than the records can spare. They are then removed as soon as that is safe
    /// (rule R11 of docs/internals/replication.md).
    package var hasCrowdedTombstones: Bool { pool.tombstoneBytes > spareRecordBytes }

    /// Whether records and tombstones take over half of their limit.
    package var isHalfFull: Bool { pool.limitBytes > 0 && pool.allocatedBytes > pool.limitBytes / 2 }

    // MARK: For the status

    package var parts: [MemoryPart] {
        let tombstones = pool.tombstoneBytes
        return [
            ("records", max(0, pool.allocatedBytes - tombstones)), ("tombstones", tombstones),
            ("replication", replication.load(ordering: .relaxed) + snapshots.load(ordering: .relaxed)),
            ("calls", calls.load(ordering: .relaxed)), ("waiters", waiterBytes),
            ("connections", connections.load(ordering: .relaxed) + forwarded.load(ordering: .relaxed)),
            ("log", log.load(ordering: .relaxed)), ("scripts", scripts.load(ordering: .relaxed)),
        ].map { MemoryPart(name: $0, bytes: $1) }
    }

    /// The bytes used by all parts other than records and tombstones.
    package var usedWorkingBytes: Int { parts.dropFirst(2).reduce(0) { $0 + $1.bytes } }

    package func noteRefusal() {
        RareBranch.noWorkingMemory.reach()
        refusals.add(1, ordering: .relaxed)
    }

    package func tick(now: MonotonicTime) {
        history.withLock { history in
            guard now >= history.at + 1000 else { return }
            let count = refusals.load(ordering: .relaxed)
            history = ((history.seconds << 1 | (count > history.refusals ? 1 : 0)) & 0x3FF, count, now)
        }
    }

    /// Whether the node has refused requests in five of the last ten seconds.
    package var hasLastingRefusals: Bool { history.withLock { $0.seconds.nonzeroBitCount >= 5 } }
}
