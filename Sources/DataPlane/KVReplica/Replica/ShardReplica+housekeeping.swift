package import KVCore
import KVMembership
package import KVStorage
import Synchronization

/// The history from which a replica decides when old tombstones and the results kept for retries can be removed.
package struct RetentionHistory {
    /// The newest call and the newest version at one moment. Once the retention time has passed, the
    /// primary can forget the results of the calls up to that one.
    struct CallSample {
        let at: MonotonicTime
        let newestBegan: UInt64
        let last: Version
    }

    /// The interval between two rounds of housekeeping, in milliseconds.
    package static let period: UInt64 = 5000

    var calls: CallSample?
    /// The shard's committed version at the last round, and at the round before.
    var commits = (newer: Version.none, older: Version.none)
    /// The version of the newest entry at the last round.
    var last = Version.none
    /// The latest time until which a Lock with a call id may be queued. Its id must not expire before it has run (rule
    /// L1 of docs/internals/replication.md).
    var lockWaitsUntil = MonotonicTime.zero
    /// The table scans (passes) that watchers have in progress (W1). The key is the version after which a pass needs
    /// all tombstones. The value spans the times at which the pass was first and last seen.
    private(set) var passes: [Version: ClosedRange<MonotonicTime>] = [:]

    /// The sweep's newest entry, and how many it has appended since all of its entries were last committed.
    var sweep = (last: Version.none, count: 0)

    private static let maxPasses = 64
    private static let longestPass: UInt64 = 3_600_000

    mutating func notePass(after version: Version, now: MonotonicTime) {
        guard passes[version] != nil || passes.count < Self.maxPasses else { return }
        passes[version] = min(now, passes[version]?.lowerBound ?? now)...now
    }

    mutating func forgetPasses(idleFor milliseconds: UInt64, now: MonotonicTime) {
        passes = passes.filter { now < $1.upperBound + milliseconds }
    }

    /// The version up to which no watcher's scan needs the tombstones. A scan that takes over an hour does not count.
    var unneededTombstones: Version {
        passes.reduce(commits.older) { least, pass in
            pass.value.upperBound < pass.value.lowerBound + Self.longestPass ? min(least, pass.key) : least
        }
    }
}

extension ShardReplica {
    /// The version up to which tombstones may be removed (R11). A joining replica keeps those that must still
    /// override the older values of a page (S8).
    package var removableTombstones: Version {
        let committed = settings.budget.hasCrowdedTombstones ? readable : housekeeping.unneededTombstones
        let version = keeps(.committedTombstones) ? committed : last
        return isExact || !keeps(.joinerTombstones) ? version : min(version, pagesReflect)
    }

    /// Keeps the id of a queued Lock valid until its wait ends (L1).
    package mutating func noteLockWait(until end: MonotonicTime) {
        housekeeping.lockWaitsUntil = max(housekeeping.lockWaitsUntil, end)
    }

    /// Keeps the tombstones after `version`, which a watcher needs after its pass over the table (W1).
    package mutating func notePass(after version: Version, now: MonotonicTime) {
        if keeps(.passTombstones) { housekeeping.notePass(after: version, now: now) }
    }

    /// The version up to which other replicas may have removed tombstones, because it was committed long enough ago.
    package var agedCommit: Version { housekeeping.commits.older }

    /// Whether the background sweep may expire values now.
    package var maySweep: Bool {
        mayAppend && (housekeeping.sweep.last <= readable || housekeeping.sweep.count < settings.slices.sweptEntries)
    }

    /// Runs one slice of `ShardStore.sweep`. A primary appends tombstones for the expired values that it finds.
    package mutating func sweep(lag: UInt64, budget: Int, now: MonotonicTime) -> SweepResult? {
        let isCrowded = settings.budget.hasCrowdedTombstones
        let mayExpire = maySweep
        var keys = [[UInt8]]()
        var bytes = 0
        if !isExact { advancePagesReflect() }
        let removable = removableTombstones
        var result = store?.sweep(
            now: now.milliseconds,
            tombstoneRetentionMilliseconds: isCrowded ? 0 : settings.slices.tombstoneMilliseconds,
            removable: removable,
            maxExpiryLagMilliseconds: isCrowded || settings.watchIndex.wantsEvents ? 0 : lag,
            budget: budget
        ) { key in
            guard mayExpire, bytes < settings.slices.expiredBytes else { return false }
            keys.append(Array(key))
            bytes += key.count
            return true
        }
        if !keys.isEmpty {
            expire(keys, now: now)
            noteSweptEntry()
            result?.isSaturated = bytes >= settings.slices.expiredBytes || !maySweep
        }
        if let result, result.dropped > 0, let store {
            catchUp?.notePurge(through: min(removable, store.purgeVersion))
        }
        if let result, result.moved > 0 { RareBranch.recordsCompacted.reach() }
        if let result, result.dropped > 0, !isCrowded { RareBranch.oldTombstonesRemoved.reach() }
        return result
    }

    /// Replaces deadlines that came from the disk, in one slice of the records of this replica or of the shard's kept
    /// copy. `next` returns nil to leave one alone.
    /// - Returns: where the next slice starts.
    package func correctDeadlines(
        of records: ShardRecords,
        from cursor: ScanCursor,
        budget: Int,
        to next: (RecordView) -> UInt64?
    ) -> ScanCursor? {
        if records.isRetired { return nil }
        var changes: [(key: [UInt8], version: Version, deadline: UInt64)] = []
        let end = records.scan(from: cursor, maxBytes: .max, budget: budget) { record in
            if record.expiresAt != 0, let deadline = next(record) {
                changes.append((Array(record.key), record.version, deadline))
            }
            return false
        }
        for (key, version, deadline) in changes {
            key.withUnsafeBytes { key in
                let hashes = KeyHashes(key, settings.pool)
                let stripe = records.store.stripe(hashes.hash)
                stripe.lock()
                stripe.renew(
                    key,
                    hash: hashes.hash,
                    fingerprint: hashes.fingerprint,
                    from: version,
                    to: version,
                    expiresAt: deadline
                )
                stripe.unlock()
            }
        }
        return end
    }

    /// Forgets the bookmark of a large collection whose root has gone without an entry.
    package func removeBookmark(_ key: [UInt8]) { store?.bookmarks.withLock { $0.remove(key) } }

    /// Appends the encoded records that background work has written, as one entry.
    package mutating func append(swept records: [UInt8], now: MonotonicTime) {
        append(records: records, now: now)
        noteSweptEntry()
    }

    private mutating func noteSweptEntry() {
        housekeeping.sweep = (last, housekeeping.sweep.last <= readable ? 1 : housekeeping.sweep.count + 1)
    }

    /// Whether the primary has used a quarter of the versions of its view, and should ask for a new view number.
    package var needsNewView: Bool { role.isPrimary && last.view == view && last.count > settings.slices.viewEntries }

    /// Frees old call results, snapshots and buffers. It is called once every `RetentionHistory.period`.
    package mutating func runHousekeeping(now: MonotonicTime) {
        if settings.isObserved { checkTables() }
        housekeeping.commits = (readable, housekeeping.commits.newer)
        tail.trim()
        calls.moveCount = 0
        calls.forgetLargeResponses { [settings] lane, began, _ in settings.lanes.isOver(lane: lane, began: began) }
        snapshots.removeAll { now > $0.readAt + ShardSnapshot.idleMilliseconds }
        housekeeping.forgetPasses(idleFor: settings.slices.tombstoneMilliseconds, now: now)
        if settings.clock.vote.hasMajority { calls.correctCutoff(at: settings.clock.latest(at: now)) }
        let earlier = exchange(&housekeeping.last, with: last)
        retention.published.forgetExpired(now: now)
        guard role.isPrimary else { return }
        // Raise the cutoff, the start time up to which calls are forgotten. That is always safe: a late retry then gets
        // an unknown outcome, but never runs twice.
        if settings.budget.forgetsCallsEarly, earlier <= commit, mayAppend {
            RareBranch.callsForgottenEarly.reach()
            let hasWaiters = now < housekeeping.lockWaitsUntil + RetentionHistory.period
            let age = RetentionHistory.period + (hasWaiters ? DeduplicationTimeouts.longestLockWait : 0)
            let cutoff = min(calls.newestBegan, settings.wall(at: now).earlier(by: age).milliseconds)
            if cutoff > calls.cutoff { append(cutoff: cutoff, now: now) }
        }
        if let sample = housekeeping.calls {
            let retention = DeduplicationTimeouts.retention
            // Keep the calls while their writes are unacknowledged, because their clients may still retry them.
            guard now >= sample.at + retention, sample.last <= commit, mayAppend else { return }
            // Cap the cutoff by this node's clock, so that a client with a fast clock cannot expire other clients'
            // calls (S5).
            let wall = settings.wall(at: now)
            let cutoff = min(sample.newestBegan, wall.earlier(by: retention).milliseconds)
            if cutoff > calls.cutoff { append(cutoff: cutoff, now: now) }
        }
        housekeeping.calls =
            calls.newestBegan == 0 ? nil : .init(at: now, newestBegan: calls.newestBegan, last: last)
    }
}
