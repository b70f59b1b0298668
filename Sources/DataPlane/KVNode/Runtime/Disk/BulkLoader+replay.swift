import KVCore
import KVDiskLog
import KVReplica
import KVStorage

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
