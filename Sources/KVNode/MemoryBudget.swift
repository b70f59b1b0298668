import KVCore
import KVStorage
import KVWire
import Synchronization

/// Counts all that `--max-memory` limits, and decides what may grow (docs/operations.md, "Memory").
///
/// Records cannot give memory back, so their pool has a limit of its own. The other parts share the *working memory*: a
/// reserve, and whatever the records leave of their limit. Call tables and waiters may take fixed fractions of it.
/// Writes under way take the rest by dynamic thresholds (Choudhury and Hahne, 1998): a shard may hold as much as half
/// of what is still free. So one busy shard can borrow much, and shards that hang never take it all.
package final class MemoryBudget: Sendable {
    /// The working memory of a node without a limit.
    private static let unlimitedBytes = 2 << 30
    /// What a shard may always hold.
    static let leastShardBytes = 16 << 10

    private let pool: MemoryPool
    private let reserveBytes: Atomic<Int>

    /// Tails, held answers, witnessed Sets and Stores under way.
    let streams = Atomic(0)
    let snapshots = Atomic(0)
    let calls = Atomic(0)
    let waiters = Atomic(0)
    let journals = Atomic(0)
    let forwarded = Atomic(0)
    /// The child processes that run Lua scripts.
    let scripts = Atomic(0)
    /// These two are copies of their owners' counts, as of the last tick.
    let connections = Atomic(0)
    let log = Atomic(0)

    /// As of the last tick.
    let peerHasCrowdedCalls = Atomic(false)

    /// The requests that were refused for want of working memory.
    private let refusals = Atomic(0)
    /// A bit for each of the last seconds that had one, and the state when the newest second began.
    private let history = Mutex<(seconds: UInt16, refusals: Int, at: MonotonicTime)>((0, 0, .zero))

    init(pool: MemoryPool) {
        self.pool = pool
        reserveBytes = Atomic(max(4 << 20, pool.limitBytes / 3))
    }

    /// Divides the memory anew.
    /// - Parameter recordBytes: 0 = no limit.
    package func divide(recordBytes: Int, reserveBytes: Int) {
        pool.limitBytes = recordBytes
        self.reserveBytes.store(reserveBytes, ordering: .relaxed)
    }

    /// Of all parts together; 0 = no limit.
    var totalBytes: Int { pool.limitBytes == 0 ? 0 : pool.limitBytes + reserveBytes.load(ordering: .relaxed) }

    /// Replicas store what their primaries have accepted, so records can take a part of the reserve too.
    package var workingBytes: Int {
        let (limit, reserve) = (pool.limitBytes, reserveBytes.load(ordering: .relaxed))
        return limit == 0 ? Self.unlimitedBytes : max(reserve / 2, reserve + limit - pool.allocatedBytes)
    }

    private var freeBytes: Int {
        let working = workingBytes
        let replication = streams.load(ordering: .relaxed) + snapshots.load(ordering: .relaxed)
        let clients = min(working / 4, connections.load(ordering: .relaxed)) + forwarded.load(ordering: .relaxed)
        return working - replication - clients - calls.load(ordering: .relaxed) - waiterBytes
            - log.load(ordering: .relaxed) - scripts.load(ordering: .relaxed)
    }

    private var waiterBytes: Int { waiters.load(ordering: .relaxed) + journals.load(ordering: .relaxed) }

    // MARK: What may grow

    /// Whether one shard's tail, or one of its queues, may reach this size.
    @inline(__always)
    func admits(shardBytes: Int) -> Bool { shardBytes <= Self.leastShardBytes || shardBytes <= freeBytes / 2 }

    /// Durable writes stop here. At twice as much the log drops records.
    var maxUnflushedBytes: Int { min(128 << 20, workingBytes / 4) }

    private var maxCallBytes: Int { min(256 << 20, workingBytes / 3) }

    var hasCrowdedCalls: Bool { calls.load(ordering: .relaxed) > maxCallBytes / 2 }

    /// A replica forgets calls only when its primary does, so that does it early also for another node's sake.
    var forgetsCallsEarly: Bool { hasCrowdedCalls || peerHasCrowdedCalls.load(ordering: .relaxed) }

    /// Otherwise large results are forgotten at once, so that they never cause a refusal.
    var admitsLargeResult: Bool { calls.load(ordering: .relaxed) < maxCallBytes / 4 * 3 }

    /// The more a client holds in one shard, the earlier its next call is refused.
    /// - Parameter clientBytes: see `CallTable.bytes(with:)`.
    @inline(__always)
    func admitsCall(clientBytes: Int) -> Bool {
        clientBytes == 0 || 16 * clientBytes <= maxCallBytes - calls.load(ordering: .relaxed)
    }

    /// What new waiters may still take. A connection gets no more once it holds as much as that.
    var roomForWaiters: Int { min(256 << 20, workingBytes / 8) - waiters.load(ordering: .relaxed) }

    /// Watchers may read changes ahead.
    var admitsChanges: Bool { waiters.load(ordering: .relaxed) < min(512 << 20, workingBytes / 4) }

    var maxJournalBytes: Int { min(16 << 20, workingBytes / 16) }
    var maxSnapshotBytes: Int { min(256 << 20, workingBytes / 4) }
    var maxForwardedBytes: Int { min(256 << 20, workingBytes / 8) }

    /// R11: tombstones take more than the records may still grow, so they go as soon as that is safe.
    var hasCrowdedTombstones: Bool {
        pool.limitBytes > 0 && pool.tombstoneBytes > max(0, pool.limitBytes - pool.allocatedBytes)
    }

    // MARK: For the status

    var parts: [MemoryPart] {
        let tombstones = pool.tombstoneBytes
        return [
            ("records", max(0, pool.allocatedBytes - tombstones)), ("tombstones", tombstones),
            ("replication", streams.load(ordering: .relaxed) + snapshots.load(ordering: .relaxed)),
            ("calls", calls.load(ordering: .relaxed)), ("waiters", waiterBytes),
            ("connections", connections.load(ordering: .relaxed) + forwarded.load(ordering: .relaxed)),
            ("log", log.load(ordering: .relaxed)), ("scripts", scripts.load(ordering: .relaxed)),
        ].map { MemoryPart(name: $0, bytes: $1) }
    }

    /// What the parts other than records and tombstones take.
    package var usedWorkingBytes: Int { parts.dropFirst(2).reduce(0) { $0 + $1.bytes } }

    func noteRefusal() { refusals.add(1, ordering: .relaxed) }

    func tick(now: MonotonicTime) {
        history.withLock { history in
            guard now >= history.at + 1000 else { return }
            let count = refusals.load(ordering: .relaxed)
            history = ((history.seconds << 1 | (count > history.refusals ? 1 : 0)) & 0x3FF, count, now)
        }
    }

    /// It has refused requests in five of the last ten seconds.
    var hasLastingRefusals: Bool { history.withLock { $0.seconds.nonzeroBitCount >= 5 } }
}
