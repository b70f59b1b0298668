package import KVCore
package import KVDiskLog
package import KVMembership
import KVMetadata
package import KVStorage
package import KVWire

/// The parts of a replica that other nodes copy, and what a joining replica does with those that it has copied.
extension ShardReplica {
    // MARK: The source of a copy

    /// The encoded entries after `version` that some replica may lack, as many as fit into one message (S7).
    package mutating func entries(after version: Version) -> [UInt8] {
        let maxBytes = settings.messageBytes
        return tail.page(after: version, maxBytes: maxBytes)
    }

    /// The page of the deduplication table that starts at `cursor`, or the first page.
    package func callPage(at cursor: DeduplicationPage.Cursor?) -> DeduplicationPage {
        let maxBytes = min(settings.slices.callPageBytes, settings.cluster.maxResponseBytes / 4)
        return calls.page(at: cursor, maxBytes: maxBytes, in: store)
    }

    // MARK: Joining and leaving

    /// How up to date this replica is, or nil if the node has no replica.
    package var copyState: CopyState? {
        guard let store else { return nil }
        // A joining replica may have copied records before it has received any entry from the primary.
        let least = last.isNone && store.statistics.liveCount > 0 ? Version(view: view, count: 0) : .none
        var state = CopyState(position: position, newest: max(last, least), commit: commit)
        state.hasOldRecords = catchUp?.hasOldRecords == true
        state.hasDiskCopy = hasDiskCopy
        return state
    }

    /// The current value for `CatchUp.callCeiling`. It is nil unless the replica is in sync and has applied the
    /// first entry of a view that includes it, because only then has it seen all calls.
    package var callCeiling: UInt64? { role.isMember && !noOp.isNone ? max(calls.cutoff, calls.newestBegan) : nil }

    /// The `CatchUp` to keep with this replica's records if it is dropped now.
    var catchUpAtEnd: CatchUp {
        var next =
            role.isMember
            ? CatchUp(version: replicated, isExact: true) : catchUp ?? CatchUp(version: .none, isExact: false)
        next.interrupt(replicated: replicated)
        next.callCeiling = callCeiling
        guard keeps(.tailSuspects), let entries = tail.entries(maxBytes: .max)?.bytes else { return next }
        ReplicationEntry.forEach(in: entries) { entry in
            entry.forEachRecord { record, _ in
                // A joining replica may receive an entry that is older than its suspect, which then stays in the store.
                let key = Array(record.key)
                next.tailSuspects[key] = max(next.tailSuspects[key] ?? .none, entry.header.version)
            }
        }
        return next
    }

    // MARK: The steps of a catch-up

    /// Hands the catch-up to an attempt, unless a later one has it. The replica must be caught up.
    package mutating func beginCopy(id: UInt64) {
        guard id > copyID, markInconsistent() else { return }
        copyID = id
        if catchUp == nil { catchUp = .fromNothing }
        let detectsRecovery = keeps(.catchUpLog) && (keeps(.resumedLog) || catchUp?.steps.isEmpty == true)
        let logStart = detectsRecovery ? start.view : 0
        catchUp?.begin(logStart: logStart)
    }

    /// Returns the next step. If none is left, the replica takes over its sources' tombstone purge version (R11).
    package mutating func nextCopyStep() -> CatchUp.Step? {
        guard let store else { return nil }
        if let step = catchUp?.nextStep(for: store) { return step }
        guard let catchUp else { return nil }
        if catchUp.purgeVersion > store.purgeVersion {
            store.raisePurgeVersion(to: catchUp.purgeVersion)
            log?.append(.purgeVersion(catchUp.purgeVersion))
        }
        if catchUp.hasAllTombstones { store.lowerPurgeVersion(to: catchUp.purgeVersion) }
        return nil
    }

    /// Notes that all earlier pages are merged or given up, and returns the view that the next one's source must know.
    /// A member of that view has every entry that was replicated in it.
    package mutating func willRequestPage() -> UInt64 {
        isPageInFlight = false
        advancePagesReflect()
        isPageInFlight = true
        return max(replicaState?.joined ?? 0, replicated.view)
    }

    /// Keeps `pagesReflect` up to date between two pages, so that a copy that waits collects no tombstones.
    mutating func advancePagesReflect() {
        if !isPageInFlight, isCaughtUp, replicated.view == view { pagesReflect = replicated }
    }

    package mutating func notePage(of pass: CopyPass, purgeVersion: Version) {
        isPageInFlight = false
        let detectsPurge = keeps(.catchUpPurge) && (keeps(.resumedPurge) || catchUp?.steps.count == 1)
        catchUp?.notePage(of: pass, purgeVersion: purgeVersion, detectsPurge: detectsPurge)
    }

    /// - Parameter digests: those of a member. With none, all buckets differ.
    package mutating func compare(digests: [UInt64]) {
        isPageInFlight = false
        if let store { catchUp?.noteDifferences(store.differences(from: digests), in: store) }
    }

    /// Marks one slice of the old records. The newer ones are right, and the source may not have them yet.
    package mutating func markSuspects(in buckets: BucketSet, from cursor: ScanCursor, budget: Int) {
        guard let store, let joined = replicaState?.joined else { return }
        let next = store.markSuspects(from: cursor, budget: budget) {
            $0.version.view < joined && store.isInBuckets($0.key, buckets)
        }
        catchUp?.noteSlice(next: next)
    }

    /// Removes one slice of the suspects. The write-ahead log gets a tombstone for each.
    package mutating func removeSuspects(from cursor: ScanCursor, budget: Int) {
        var suspects: [(key: [UInt8], version: Version)] = []
        let next = store?.scanSuspects(from: cursor, maxBytes: 8 * settings.slices.pageBytes, budget: budget) {
            suspects.append((Array($0.key), $0.version))
        }
        for (key, version) in suspects {
            remove(key)
            if keeps(.suspects) { key.withUnsafeBytes { log?.append(ReplicationEntry.Record(key: $0), version) } }
        }
        catchUp?.noteSlice(next: next)
    }

    // MARK: The records of a page

    /// Returns whether the replica has a member's record, which is then no longer a suspect.
    /// - Parameter isLate: whether a suspect's deadline may be late, so that the member's must replace it.
    package mutating func confirm(_ summary: RecordSummary, unless isLate: (RecordView) -> Bool) -> Bool {
        guard let store else { return false }
        return store.confirm(summary) { own, isSuspect in
            if isSuspect, isLate(own) { return false }
            if catchUp?.tailSuspects.isEmpty == false { catchUp?.tailSuspects[Array(own.key)] = nil }
            return true
        }
    }

    /// Merges records of a page. For each key the greater version wins. But the member has every entry from before this
    /// replica joined, so its record replaces one of that time whatever their versions.
    /// - Parameter now: when the page arrived, from which its times to live count.
    /// - Returns: false if the system has no memory left.
    package mutating func merge(_ values: ArraySlice<ShardValue>, isLate: (RecordView) -> Bool, now: MonotonicTime)
        -> Bool
    {
        guard let store, let joined = replicaState?.joined else { return false }
        let hasSuspects = catchUp.map { $0.hasOldRecords || !$0.tailSuspects.isEmpty } ?? false
        for value in values {
            var logs = true
            if hasSuspects, let own = store.withRecord(value.key, \.version), own >= value.version, own.view < joined {
                let hash = value.key.withUnsafeBytes { store.pool.hash($0) }
                let summary = RecordSummary(hash: hash, version: value.version, kind: value.kind)
                if confirm(summary, unless: isLate) { continue }
                remove(value.key)
                logs = keeps(.suspects)
            }
            guard put(value, in: store, logs: logs, now: now) else { return false }
        }
        return true
    }

    /// Merges a page of another replica's deduplication table. Returns false if it is malformed.
    package mutating func merge(callPage: [UInt8]) -> Bool {
        callPage.withUnsafeBytes { calls.merge($0, in: store) { [settings] in settings.budget.admitsLargeResult } }
    }

    private mutating func put(_ value: ShardValue, in store: ShardStore, logs: Bool, now: MonotonicTime) -> Bool {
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
                return put(record, value.version, in: store, ignoresLimit: true, logs: logs, now: now)
            }
        }
    }

    /// Removes a record that the shard does not have, and leaves no tombstone.
    private func remove(_ key: [UInt8]) {
        RareBranch.suspectRecord.reach()
        key.withUnsafeBytes { key in
            let hash = settings.pool.hash(key)
            guard let stripe = store?.stripe(hash) else { return }
            stripe.lock()
            defer { stripe.unlock() }
            stripe.remove(key, hash: hash)
        }
    }

    // MARK: Kept copies

    /// Logs that the node has erased its kept copy of the shard (R14).
    package func logErasure() { if keeps(.erasedRecord) { log?.append(.isErased) } }

    /// Logs that the node's kept copy, which is at this position, has left the memory but stays on the disk (R13).
    package func logEviction(at version: Version) { log?.append(together: ShardEvent.eviction(at: version)) }

    /// Logs a part of the kept copy again, while the node loads it from the disk (R9).
    package func logReloaded(_ entry: LogEntry) { log?.append(entry) }
}
