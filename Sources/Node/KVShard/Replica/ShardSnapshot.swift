package import KVCore
import KVStorage
package import KVWire
import Synchronization

/// A point-in-time snapshot of a shard after one entry (write), which a client reads page by page. Use it under the
/// shard's lock.
///
/// It is copy-on-write. A scan takes the records that are unchanged since that entry. Before a write replaces a record
/// that the scan has not reached, the snapshot saves the old one for the next page. So the reader gets each key once,
/// and the snapshot never grows beyond the shard's size at that entry, however fast the writes come.
package final class ShardSnapshot {
    private struct Saved {
        var value: ShardValue
        let deadline: UInt64

        /// An estimate of the record's memory, which is also an upper bound on its size in a response.
        var bytes: Int { 128 + value.key.count + value.value.count }
    }

    /// The maximum number of snapshots per replica and caller, and the time after which an unread snapshot is
    /// discarded.
    static let maxCount = 4
    static let idleMilliseconds: UInt64 = 60_000
    private static let maxPageBytes = 1 << 20
    /// The limit on the estimated time of one page's scan, in nanoseconds. Writes to the shard wait during the scan.
    private static let scanBudget = 16_000

    /// Identifies the snapshot in page tokens.
    package let id: UInt64
    /// The only caller that may read the snapshot.
    let owner: CallerID
    /// The version of the last write that the snapshot includes.
    package let version: Version
    private let store: ShardStore
    private let settings: ReplicaSettings
    /// The position of the scan, or nil once it has finished.
    private var cursor: ScanCursor? = .start
    /// The saved records that have not been returned to the reader yet, in no particular order.
    private var saved: [Saved] = []
    private var savedBytes = 0
    package private(set) var pageCount: UInt64 = 0
    private(set) var readAt: MonotonicTime
    /// Whether the snapshot was abandoned because saving the replaced records took more memory than the node allows.
    package private(set) var hasOverflowed = false

    init(
        id: UInt64,
        owner: CallerID,
        of store: ShardStore,
        at version: Version,
        settings: ReplicaSettings,
        now: MonotonicTime
    ) {
        self.id = id
        self.owner = owner
        self.version = version
        self.store = store
        self.settings = settings
        readAt = now
    }

    deinit { count(bytes: -savedBytes) }

    /// Whether the reader has received all records.
    package var isComplete: Bool { cursor == nil && saved.isEmpty }

    /// Saves a record that a write is about to replace, if the snapshot still needs it.
    func willReplace(_ record: RecordView, hash: UInt64, now: MonotonicTime) {
        guard isAhead(hash), shows(record, now: now) else { return }
        guard settings.hasRoomForSnapshots else {
            count(bytes: -savedBytes)
            saved = []
            cursor = nil
            hasOverflowed = true
            return
        }
        save(record, now: now)
    }

    /// Undoes `willReplace` after the write failed for lack of memory, because the scan will still find the record.
    func didNotReplace(_ key: UnsafeRawBufferPointer, hash: UInt64) {
        if isAhead(hash), saved.last?.value.key.elementsEqual(key) == true,
            store.version(of: key, hash: hash) <= version
        {
            count(bytes: -saved.removeLast().bytes)
        }
    }

    /// Returns the next page, which may be empty. Its size is at most `maxBytes`, unless it has only one value.
    package func nextPage(maxBytes: Int, now: MonotonicTime) -> [ShardValue] {
        pageCount += 1
        readAt = now
        let maxBytes = min(maxBytes, Self.maxPageBytes)
        if let start = cursor, savedBytes < maxBytes {
            let budget = settings.slices.scanBudget(Self.scanBudget)
            cursor = store.scan(from: start, maxBytes: maxBytes - savedBytes, budget: budget) { record in
                guard shows(record, now: now) else { return false }
                save(record, now: now)
                return true
            }
        }
        var values = [ShardValue]()
        var bytes = 0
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

extension ShardReplica {
    /// Begins a snapshot of the newest records. At the limit, it evicts that caller's least recently read snapshot.
    package mutating func beginSnapshot(for owner: CallerID, now: MonotonicTime) -> ShardSnapshot? {
        guard let store else { return nil }
        let own = snapshots.filter { $0.owner == owner }
        if own.count >= ShardSnapshot.maxCount, let idle = own.min(by: { $0.readAt < $1.readAt }) {
            end(idle)
        }
        // Set the top bit to distinguish the id from a replica's id, which other page tokens store in the same
        // field.
        let id = settings.snapshotCount.add(1, ordering: .relaxed).newValue | 1 << 63
        snapshots.append(ShardSnapshot(id: id, owner: owner, of: store, at: lastChange, settings: settings, now: now))
        return snapshots.last
    }

    /// Returns the caller's open snapshot with this id, if it still exists.
    package func snapshot(_ id: UInt64, of owner: CallerID) -> ShardSnapshot? {
        snapshots.first { $0.id == id && $0.owner == owner }
    }

    package mutating func end(_ snapshot: ShardSnapshot) { snapshots.removeAll { $0 === snapshot } }

    /// Lets the open snapshots save a key's record. Call it under the stripe's lock, before the key is written.
    @inline(never)
    func saveForSnapshots(_ key: UnsafeRawBufferPointer, hash: UInt64, in stripe: Stripe, now: MonotonicTime) {
        guard let record = stripe.find(key, hash: hash) else { return }
        for snapshot in snapshots { snapshot.willReplace(record, hash: hash, now: now) }
    }
}
