import KVCore
import KVDiskLog
import KVMetadata
import KVReplica
import KVShardMap
import KVStorage

/// Follows the entries of one shard through a replay of the write-ahead log, and tells what copy they amount to.
struct ShardReplayTracker: Sendable {
    /// The entries that make up a consistent copy.
    struct Consistent: Sendable {
        /// Their numbers among the shard's entries, counted from 0.
        let entries: Range<Int>
        let position: Version
        /// About how much room they take in a file.
        let bytes: Int
    }

    /// How up to date the copy is, or nil if the node has no copy.
    private(set) var position: CopyPosition?
    /// The greatest version of the copy's records and positions.
    private(set) var newest = Version.none
    private(set) var hasDeadlines = false
    /// The number of entries so far.
    private(set) var count = 0
    /// The number of the first entry after the last erasure, and the size of the entries since.
    private var first = 0
    private var bytes = 0
    private var kept: Consistent?

    /// The last consistent copy: the present one, or the one from before an unfinished catch-up (rule R9 of
    /// docs/internals/replication.md).
    var consistent: Consistent? {
        guard let position, !position.version.isNone else { return nil }
        return position.isInconsistent
            ? kept : Consistent(entries: first..<count, position: position.version, bytes: bytes)
    }

    mutating func note(_ entry: LogEntry) {
        switch entry {
        case .record(let record):
            noteRecord(record.version, deadline: record.deadline, bytes: record.key.count + record.value.count)
        case .renewal(let renewal): noteRecord(renewal.version, deadline: renewal.deadline, bytes: renewal.key.count)
        case .shard(_, .isAt(let version)):
            note(CopyPosition(version: version))
            kept = nil
        case .shard(_, .isInconsistent(let version)): note(CopyPosition(version: version, isInconsistent: true))
        case .shard(_, .isKept): kept = consistent
        case .shard(_, .isErased):
            position = nil
            newest = .none
            if kept == nil { hasDeadlines = false }
            first = count + 1
            bytes = 0
        case .shard(_, .purgeVersion): break
        }
        count += 1
    }

    private mutating func noteRecord(_ version: Version, deadline: UInt64, bytes: Int) {
        if deadline != 0 { hasDeadlines = true }
        self.bytes += bytes + 24
        newest = max(newest, version)
        // A checkpoint stores a shard's position after its records, so the copy counts as inconsistent until then.
        let known = position ?? CopyPosition(isInconsistent: true)
        position = known.isInconsistent ? known : CopyPosition(version: max(known.version, version))
    }

    private mutating func note(_ next: CopyPosition) {
        position = next
        newest = max(newest, next.version)
    }
}

extension BulkLoader {
    /// Applies an entry of the write-ahead log to the store at `index`. Positions and erasures are left to the caller.
    /// - Parameter deadline: converts a deadline on disk to one for the store.
    @inline(__always)
    mutating func replay(_ entry: LogEntry, at index: Int, deadline: (UInt64) -> UInt64 = { $0 }) {
        switch entry {
        case .record(let record):
            if record.kind == .live { stores[index].bookmarkIfRoot(record.key, kind: .live) }
            let expiresAt = deadline(record.deadline)
            stores[index].listIfScript(
                record.key,
                version: record.version,
                deadline: record.kind == .live ? expiresAt : 0
            )
            add(
                to: index,
                key: record.key,
                value: record.value,
                version: record.version,
                expiresAt: expiresAt,
                kind: record.kind
            )
        case .renewal(let renewal):
            let expiresAt = deadline(renewal.deadline)
            stores[index].listIfScript(renewal.key, version: renewal.version, deadline: expiresAt)
            renew(
                in: index,
                key: renewal.key,
                from: renewal.previous,
                to: renewal.version,
                expiresAt: expiresAt
            )
        case .shard(_, .purgeVersion(let version)): stores[index].raisePurgeVersion(to: version)
        case .shard: break
        }
    }

    /// Frees the values that later entries replace or delete, so that a loader that is over its limit can continue. The
    /// caller must then replay the refused entry again, and all later ones.
    ///
    /// A checkpoint has values that are newer than the start of the log that follows it. So a replay can accumulate
    /// values that were never in memory together. The log has those newer values too, and they are loaded from there.
    /// - Parameter readAhead: passes each later entry, and the index of its store, to its argument.
    mutating func makeRoom(readAhead: ((LogEntry, Int) -> Void) -> Void) {
        finish()
        let stores = stores
        guard isComplete, let pool = stores.first?.pool else { return }
        readAhead { entry, index in
            guard case .record(let record) = entry else { return }
            let hash = pool.hash(record.key)
            let stripe = stores[index].stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            stripe.remove(record.key, hash: hash)
        }
        self = BulkLoader(stores: stores, pool: pool)
    }
}

extension KeyRouting {
    /// The shard of an entry of the write-ahead log.
    func shard(of entry: LogEntry) -> Int {
        switch entry {
        case .record(let record): shard(of: record.key)
        case .renewal(let renewal): shard(of: renewal.key)
        case .shard(let shard, _): shard
        }
    }
}
