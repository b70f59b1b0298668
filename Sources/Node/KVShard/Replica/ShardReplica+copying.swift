import KVCluster
package import KVCore
package import KVDiskLog
package import KVMembership
package import KVStorage
package import KVWire

/// The parts of a replica that other nodes copy, and what a joining replica does with those that it has copied.
extension ShardReplica {
    // MARK: The source of a copy

    /// The encoded entries after `version` that some replica may lack, as many as fit into one message (S7).
    package func entries(after version: Version) -> [UInt8] {
        tail.entries(from: tail.position(after: version), maxBytes: settings.messageBytes).map { Array($0.bytes) } ?? []
    }

    /// The number of pages in which the deduplication table should be copied.
    package var callPageCount: Int {
        calls.partCount(partBytes: min(settings.slices.callPageBytes, settings.cluster.maxResponseBytes / 4), in: store)
    }

    /// One of `count` pages of the deduplication table, counted from 0.
    package func callPage(_ index: Int, of count: Int) -> [UInt8] { calls.part(index, of: count, in: store) }

    // MARK: Joining and leaving

    /// How up to date this replica is, or nil if the node has no replica.
    package var copyState: CopyState? {
        guard let store else { return nil }
        // A joining replica may have copied records before it has received any entry from the primary.
        let least = last.isNone && store.statistics.liveCount > 0 ? Version(view: view, count: 0) : .none
        var state = CopyState(position: position, newest: max(last, least), commit: commit)
        state.hasOldRecords = catchUpPoint != nil && !hasAllPages
        state.hasDiskCopy = hasDiskCopy
        return state
    }

    /// The current value for `CatchUpPoint.callCeiling`. It is nil unless the replica is in sync and has applied the
    /// first entry of a view that includes it, because only then has it seen all calls.
    package var callCeiling: UInt64? { role.isMember && !noOp.isNone ? max(calls.cutoff, calls.newestBegan) : nil }

    /// The `CatchUpPoint` to keep with this replica's records if it is dropped now.
    var catchUpPointAtEnd: CatchUpPoint {
        var next =
            role.isMember
            ? CatchUpPoint(version: replicated, isExact: true) : catchUpPoint ?? CatchUpPoint(version: .none)
        next.callCeiling = callCeiling
        guard let entries = tail.entries(maxBytes: .max)?.bytes else { return next }
        ReplicationEntry.forEach(in: entries) { entry in
            entry.forEachRecord { record, _ in
                // A joining replica may receive an entry that is older than its suspect, which then stays in the store.
                let key = Array(record.key)
                next.suspects[key] = max(next.suspects[key] ?? .none, entry.header.version)
            }
        }
        return next
    }

    /// Merges one record of a page. Returns false if there is no memory for it.
    package mutating func put(
        _ value: ShardValue,
        ignoresLimit: Bool,
        logs: Bool = true,
        now: MonotonicTime
    )
        -> Bool
    {
        guard let store else { return false }
        let deadline = TimeToLive.deadline(
            ttlMilliseconds: max(0, value.ttlMillisecondsRemaining),
            now: now.milliseconds
        )
        return value.key.withUnsafeBytes { key in
            value.value.withUnsafeBytes { bytes in
                var record = ReplicationEntry.Record(key: key)
                if value.kind == .live {
                    record = .init(key: key, value: bytes, deadline: min(deadline, TimeToLive.latest), kind: .live)
                }
                return put(record, value.version, in: store, ignoresLimit: ignoresLimit, logs: logs, now: now)
            }
        }
    }

    /// Merges a page of another replica's deduplication table. Returns false if it is malformed.
    package mutating func merge(callPage: [UInt8]) -> Bool {
        callPage.withUnsafeBytes { calls.merge($0, in: store) { [settings] in settings.budget.admitsLargeResult } }
    }

    /// Raises the version up to which tombstones may have been removed (R11).
    package func raisePurgeVersion(to version: Version) {
        guard let store, version > store.purgeVersion else { return }
        store.raisePurgeVersion(to: version)
        log?.append(.purgeVersion(version))
    }

    /// Records that a catch-up has brought all tombstones above this version.
    package func lowerPurgeVersion(to version: Version) { store?.lowerPurgeVersion(to: version) }

    /// Removes the key's record if it still has this version and `isWrong` holds. Returns whether it did.
    package func remove(_ key: [UInt8], _ version: Version, if isWrong: (RecordView) -> Bool) -> Bool {
        guard let store, store.withRecord(key, { $0.version == version && isWrong($0) }) == true else { return false }
        return key.withUnsafeBytes { key in
            let hash = settings.pool.hash(key)
            let stripe = store.stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            return stripe.remove(key, hash: hash) != nil
        }
    }

    /// Logs that a catch-up has removed a record which the shard does not have (R9).
    package func logRemoval(of key: [UInt8], _ version: Version) {
        key.withUnsafeBytes { log?.append(ReplicationEntry.Record(key: $0), version) }
    }

    /// Logs that the node has erased its kept copy of the shard (R14).
    package func logErasure() { if keeps(.erasedRecord) { log?.append(.isErased) } }

    /// Logs that the node's kept copy, which is at this position, has left the memory but stays on the disk (R13).
    package func logEviction(at version: Version) { log?.append(together: ShardEvent.eviction(at: version)) }

    /// Logs a part of the kept copy again, while the node loads it from the disk (R9).
    package func logReloaded(_ entry: LogEntry) { log?.append(entry) }
}
