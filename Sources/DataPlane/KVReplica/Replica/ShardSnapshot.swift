package import KVCore
import KVMembership
import KVStorage
package import KVWire
import Synchronization

/// A point-in-time snapshot of a shard after one entry (write), which a client reads page by page. Use it under the
/// shard's lock.
///
/// It is copy-on-write. A scan takes the records that are unchanged since that entry. Before a write replaces a record
/// that the scan has not reached, the snapshot saves the old one for the next page. So the reader gets each key once,
/// and the snapshot never grows beyond the shard's size at that entry, however fast the writes come.
///
/// With `since` it has only the changes after that version, including deletes (rules C1 to C4 of
/// docs/internals/change-capture.md).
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
    package static let maxPageBytes = 1 << 20
    /// The limit on the estimated time of one step's scan, in nanoseconds. Writes to the shard wait during the scan.
    private static let scanBudget = 16_000

    /// Identifies the snapshot in page tokens.
    package let id: UInt64
    /// The only caller that may read the snapshot.
    let owner: CallerID
    /// The version of the last write that the snapshot includes.
    package let version: Version
    /// The version after which it has all changes, or `.none` if it has all values.
    package let since: Version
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
        since: Version,
        settings: ReplicaSettings,
        now: MonotonicTime
    ) {
        self.id = id
        self.owner = owner
        self.version = version
        self.since = since
        self.store = store
        self.settings = settings
        readAt = now
    }

    deinit { count(bytes: -savedBytes) }

    /// Whether the reader has received all records.
    package var isComplete: Bool { cursor == nil && saved.isEmpty }

    package var hasSavedRecords: Bool { !saved.isEmpty }

    /// Saves a record that a write is about to replace, if the snapshot still needs it.
    func willReplace(_ record: RecordView, hash: UInt64, now: MonotonicTime) {
        guard isAhead(hash), shows(record, now: now), !settings.ablations.contains(.savedRecords) else { return }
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

    /// Begins the next page, which makes the last page's token invalid.
    package func beginPage(now: MonotonicTime) {
        pageCount += 1
        readAt = now
    }

    /// Scans and saves a few more records, unless `maxBytes` are saved already.
    package func scan(maxBytes: Int, now: MonotonicTime) {
        guard let start = cursor, savedBytes < maxBytes else { return }
        let budget = settings.slices.scanBudget(Self.scanBudget)
        cursor = store.scan(
            from: start,
            since: since,
            skipsOlder: true,
            maxBytes: maxBytes - savedBytes,
            budget: budget
        ) {
            guard shows($0, now: now) else { return false }
            save($0, now: now)
            return true
        }
    }

    /// Removes and returns saved records of at most `maxBytes`.
    /// - Parameter isPageEmpty: whether one record is returned even if it is larger.
    package func take(maxBytes: Int, isPageEmpty: Bool, now: MonotonicTime) -> (values: [ShardValue], bytes: Int) {
        var values = [ShardValue]()
        var bytes = 0
        while var next = saved.last, isPageEmpty && bytes == 0 || bytes + next.bytes <= maxBytes {
            saved.removeLast()
            bytes += next.bytes
            if TimeToLive.isExpired(deadline: next.deadline, now: now.milliseconds) {
                if since.isNone || settings.ablations.contains(.expiredChanges) { continue }
                values.append(ShardValue(key: next.value.key, version: next.value.version, deleted: true))
                continue
            }
            next.value.ttlMillisecondsRemaining = TimeToLive.remainingMilliseconds(
                deadline: next.deadline,
                now: now.milliseconds
            )
            values.append(next.value)
        }
        count(bytes: -bytes)
        return (values, bytes)
    }

    private func isAhead(_ hash: UInt64) -> Bool { cursor.map { !store.isScanned(hash, at: $0) } ?? false }

    private func shows(_ record: RecordView, now: MonotonicTime) -> Bool {
        guard record.version <= version else { return false }
        if since.isNone { return record.hasValue(at: now) }
        return record.version > since && (record.kind == .live || !settings.ablations.contains(.deletedChanges))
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
    package mutating func beginSnapshot(for owner: CallerID, since: Version, now: MonotonicTime) -> ShardSnapshot? {
        guard let store else { return nil }
        let own = snapshots.filter { $0.owner == owner }
        if own.count >= ShardSnapshot.maxCount, let idle = own.min(by: { $0.readAt < $1.readAt }) {
            end(idle)
        }
        // Set the top bit to distinguish the id from a replica's id, which other page tokens store in the same
        // field.
        let id = settings.snapshotCount.add(1, ordering: .relaxed).newValue | 1 << 63
        // Another member may have known of a later commit, of entries without records.
        let version = max(lastChange, start, since <= last ? since : .none)
        snapshots.append(
            ShardSnapshot(id: id, owner: owner, of: store, at: version, since: since, settings: settings, now: now)
        )
        return snapshots.last
    }

    /// Whether a snapshot may lack changes: tombstones were removed, the shard was recovered, or it has forgotten the
    /// version at which they begin (C3).
    package func hasGap(_ snapshot: ShardSnapshot) -> Bool {
        guard !snapshot.since.isNone, let store, keeps(.changeGaps) else { return false }
        return snapshot.since < max(start, store.purgeVersion) || snapshot.since > snapshot.version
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
