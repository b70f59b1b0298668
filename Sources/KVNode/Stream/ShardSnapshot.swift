import KVCore
import KVStorage
import KVWire
import Synchronization

/// A shard as it was after one entry of its stream, for a reader that takes it page by page. Use it under the shard's
/// lock.
///
/// It is copy-on-write. A scan takes the records that are unchanged since that entry. Before a write replaces a record
/// that the scan has not reached, the snapshot saves the old one for the next page. So the reader gets each key once,
/// and never more than the shard held, however fast the writes come.
final class ShardSnapshot {
    private struct Saved {
        var value: ShardValue
        let deadline: UInt64

        /// About what it takes in memory, and more than it takes in a response.
        var bytes: Int { 128 + value.key.count + value.value.count }
    }

    /// How many snapshots a replica keeps, and how long one waits for its reader, in milliseconds.
    static let maxCount = 4
    static let idleMilliseconds: UInt64 = 60_000
    private static let maxPageBytes = 1 << 20
    /// The work of one page's scan, in nanoseconds by estimate. Writes to the shard wait that long.
    private static let scanBudget = 16_000

    /// Names it in page tokens.
    let id: UInt64
    /// The entry after which it shows the shard.
    let version: Version
    private let store: ShardStore
    private let settings: StreamSettings
    /// Nil = the scan is over.
    private var cursor: ScanCursor? = .start
    /// Records that the reader has not got yet, in no order.
    private var saved: [Saved] = []
    private var savedBytes = 0
    private(set) var pageCount: UInt64 = 0
    private(set) var readAt: MonotonicTime
    /// Writes have replaced more records than the node may keep for snapshots. This one is of no use any more.
    private(set) var hasOverflowed = false

    init(id: UInt64, of store: ShardStore, at version: Version, settings: StreamSettings, now: MonotonicTime) {
        self.id = id
        self.version = version
        self.store = store
        self.settings = settings
        readAt = now
    }

    deinit { count(bytes: -savedBytes) }

    /// The reader has all records.
    var isComplete: Bool { cursor == nil && saved.isEmpty }

    /// A write is about to replace this record.
    func willReplace(_ record: RecordView, hash: UInt64, now: MonotonicTime) {
        guard isAhead(hash), shows(record, now: now) else { return }
        guard settings.hasRoomForSnapshots else {
            count(bytes: -savedBytes)
            (saved, cursor, hasOverflowed) = ([], nil, true)
            return
        }
        save(record, now: now)
    }

    /// The write after `willReplace` has found no memory, so the scan will still meet the record.
    func didNotReplace(_ key: UnsafeRawBufferPointer, hash: UInt64) {
        if isAhead(hash), saved.last?.value.key.elementsEqual(key) == true,
            store.version(of: key, hash: hash) <= version
        {
            count(bytes: -saved.removeLast().bytes)
        }
    }

    /// The next values; it may be none. They take at most `maxBytes`, unless there is only one.
    func nextPage(maxBytes: Int, now: MonotonicTime) -> [ShardValue] {
        (pageCount, readAt) = (pageCount + 1, now)
        let maxBytes = min(maxBytes, Self.maxPageBytes)
        if let start = cursor, savedBytes < maxBytes {
            cursor = store.scan(from: start, maxBytes: maxBytes - savedBytes, budget: Self.scanBudget) { record in
                guard shows(record, now: now) else { return false }
                save(record, now: now)
                return true
            }
        }
        var (values, bytes) = ([ShardValue](), 0)
        while var next = saved.last, bytes == 0 || bytes + next.bytes <= maxBytes {
            saved.removeLast()
            bytes += next.bytes
            if TimeToLive.isExpired(deadline: next.deadline, now: now.milliseconds) { continue }
            next.value.ttlMillisecondsRemaining = TimeToLive.remainingMilliseconds(
                deadline: next.deadline,
                now: now.milliseconds
            )
            values.append(next.value)
        }
        count(bytes: -bytes)
        return values
    }

    private func isAhead(_ hash: UInt64) -> Bool { cursor.map { !store.isScanned(hash, at: $0) } ?? false }

    private func shows(_ record: RecordView, now: MonotonicTime) -> Bool {
        record.version <= version && record.hasValue(at: now)
    }

    private func save(_ record: RecordView, now: MonotonicTime) {
        let next = Saved(value: ShardValue(record, now: now), deadline: record.expiresAt)
        saved.append(next)
        count(bytes: next.bytes)
    }

    private func count(bytes: Int) {
        savedBytes += bytes
        settings.budget.snapshots.add(bytes, ordering: .relaxed)
    }
}

extension ShardStream {
    /// Begins a snapshot at the newest entry. It takes the place of the one that has waited longest, if need be.
    mutating func beginSnapshot(now: MonotonicTime) -> ShardSnapshot? {
        guard let store else { return nil }
        if snapshots.count >= ShardSnapshot.maxCount, let idle = snapshots.min(by: { $0.readAt < $1.readAt }) {
            snapshots.removeAll { $0 === idle }
        }
        // The top bit keeps it apart from the generations, which the tokens of other scans have in its place.
        let id = settings.snapshotCount.add(1, ordering: .relaxed).newValue | 1 << 63
        snapshots.append(ShardSnapshot(id: id, of: store, at: last, settings: settings, now: now))
        return snapshots.last
    }

    /// Call it under the stripe's lock, before a write of the key.
    @inline(never)
    func saveForSnapshots(_ key: UnsafeRawBufferPointer, hash: UInt64, in stripe: Stripe, now: MonotonicTime) {
        guard let record = stripe.find(key, hash: hash) else { return }
        for snapshot in snapshots { snapshot.willReplace(record, hash: hash, now: now) }
    }
}
