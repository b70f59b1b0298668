import KVCore
import KVMembership
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

/// The changes of one shard that were read for a watcher. They may be reported once `dependency` is met.
struct ShardChanges {
    var changes: [WatchResponse.Change] = []
    var next: WatchPosition
    /// Includes every record that was examined, also those that were left out.
    var dependency: Dependency
    /// Whether another read may find more changes without waiting.
    var hasMore = false
    /// Whether a write was left out, because a later one has replaced it.
    var hasOmitted = false
    /// When the value of a watched key expires.
    var expiresAt = MonotonicTime.max
    /// The estimated work of reading these changes, in nanoseconds.
    var cost = 300
    private(set) var bytes = 0

    init(next: WatchPosition, of replica: borrowing ShardReplica) {
        self.next = next
        dependency = replica.dependencyOfEmptyPage(rule: .holdWatch)
    }

    mutating func add(_ change: WatchResponse.Change) {
        changes.append(change)
        bytes += change.bytes
        cost += 300 + change.bytes / 4
    }
}

/// Reads the changes of one shard since a watcher's position (rules W1 to W3 of docs/internals/replication.md).
///
/// For one key it looks up the record. For a prefix it follows the journal of recent writes. If the journal does not
/// reach back far enough, it makes a *pass*: a scan of the whole table, in slices.
///
/// During a pass the cursor also has its position, so the pass stays at that member. The member keeps the tombstones
/// that will follow it, so that a slow initial sync can finish. An answer says when the existing values are complete.
struct ChangeReader {
    enum ChangeReading {
        case read(ShardChanges)
        /// The watch must begin again, because the shard can no longer tell what was deleted since the position.
        case lost
        /// This node has no in-sync replica with a read lease.
        case unavailable
    }

    /// The estimated work of one slice of a pass, in nanoseconds.
    private static let passBudget = 100_000

    private let loop: LoopContext
    private var slices: SliceSizes { loop.node.context.slices }

    init(_ loop: LoopContext) { self.loop = loop }

    func changes(for watchTarget: WatchTarget, in shard: Int, from position: WatchPosition, now: MonotonicTime)
        -> ChangeReading
    {
        loop.withStores {
            var plan: PassPlan?
            let reading = loop.withReplica(shard) { replica -> ChangeReading? in
                guard let store = replica.records, replica.role.isMember, loop.table.hasLease(shard, now: now) else {
                    return .unavailable
                }
                let journal =
                    watchTarget.isPrefix ? loop.table.settings.watchIndex.journal(of: watchTarget, in: replica) : nil
                var found = ShardChanges(next: position, of: replica)
                if position.isFromNow {
                    found.next = WatchPosition(since: replica.lastChange)
                    found.dependency.include(replica.lastChange)
                    return .read(found)
                }
                // A member has every committed version. So the cluster has forgotten this one, and its new versions are
                // lower: the watcher would never hear of them.
                if position.since.view > replica.view { return .lost }
                guard let journal else { return read(watchTarget.key, &found, in: &replica, store, now: now) }
                let known = position.since.isNone ? position.pass?.through ?? replica.lastChange : position.since
                if known < replica.start, replica.keeps(.watchPurge) { return .lost }
                // Reject a pass that ends beyond this replica's newest version. A genuine cursor names only committed
                // versions, which every in-sync replica has, so this one is forged and its version might never arrive.
                if position.pass?.through ?? .none > replica.last { return .lost }
                if position.pass != nil { replica.notePass(after: known, now: now) }
                let isInJournal = position.pass == nil && position.since >= journal.from
                if watchTarget.feed?.kind.hasKeyEvents == true {
                    if isInJournal { return events(in: journal, found, replica) }
                    if journal.isTrimmed(after: position.since) { return .lost }
                } else if isInJournal, read(journal, &found, replica, store, now: now) {
                    return hasGap(found, for: watchTarget) ? .lost : .read(found)
                }
                let through = position.pass?.through ?? replica.lastChange
                found = ShardChanges(next: position, of: replica)
                let isOld = through < replica.agedCommit
                let isBehind = watchTarget.feed == nil && (journal.from > through || isOld || position.since.isNone)
                plan = PassPlan(
                    store: store,
                    through: through,
                    isBehind: isBehind,
                    next: isOld ? replica.lastChange : nil,
                    found: found
                )
                return nil
            }
            return reading ?? continuePass(plan!, watchTarget, now: now)
        }
    }

    /// Whether a watcher of messages or key events has missed one (F1, F2).
    private func hasGap(_ found: ShardChanges, for watchTarget: WatchTarget) -> Bool {
        found.hasOmitted && watchTarget.feed != nil && !loop.node.ablations.contains(.messageGaps)
    }

    // MARK: One key

    private func read(
        _ key: [UInt8],
        _ found: inout ShardChanges,
        in replica: inout ShardReplica,
        _ store: ShardRecords,
        now: MonotonicTime
    ) -> ChangeReading {
        let since = found.next.since
        let record = store.withRecord(key) { record -> (version: Version, deadline: UInt64) in
            if record.version > since, !since.isNone || record.hasValue(at: now) {
                found.add(WatchResponse.Change(record, now: now))
            }
            return (record.version, record.expiresAt)
        }
        let mayMissDelete = record.map { $0.version < since && since < replica.start }
        if !since.isNone, mayMissDelete ?? (since < max(replica.start, store.purgeVersion)), replica.keeps(.watchPurge)
        {
            return .lost
        }
        found.dependency.include(record?.version ?? .none)
        found.next = WatchPosition(since: max(since, replica.readable, found.dependency.version))
        guard let deadline = record?.deadline, deadline != 0 else { return .read(found) }
        // Handle the expiry here, so that the watcher is notified promptly. The background sweep may take seconds.
        if deadline > now.milliseconds {
            found.expiresAt = MonotonicTime(milliseconds: deadline)
        } else if replica.role.isPrimary {
            replica.expire([key], now: now)
        } else {
            found.expiresAt = now
        }
        return .read(found)
    }

    // MARK: A prefix, by its journal

    /// Adds the journal's changes to `found`. Returns false if a single write has changed more than fits into a
    /// response.
    private func read(
        _ journal: WatchJournal,
        _ found: inout ShardChanges,
        _ replica: borrowing ShardReplica,
        _ store: ShardRecords,
        now: MonotonicTime
    ) -> Bool {
        var through = found.next.since
        var lookups = 0
        var keysOfEntry: Set<[UInt8]> = []
        let entries = journal.entries(after: through)
        lazy var newestVersions = Dictionary(entries.lazy.map { ($0.key, $0.version) }, uniquingKeysWith: max)
        for entry in entries where entry.version <= replica.last {
            if entry.version > through {
                found.hasMore = lookups >= slices.journalLookups || found.bytes >= slices.changeBytes
                if found.hasMore { break }
                through = entry.version
                keysOfEntry.removeAll(keepingCapacity: true)
            }
            guard keysOfEntry.insert(entry.key).inserted else { continue }
            lookups += 1
            let version = store.withRecord(entry.key) { record in
                // Skip a key that was written again: it is reported at its later journal entry.
                if record.version == entry.version { found.add(WatchResponse.Change(record, now: now)) }
                return record.version
            }
            // Likewise if its tombstone has been removed. A pass may already have reported one of the later writes.
            if version == nil, entry.isTombstone, newestVersions[entry.key] == entry.version {
                found.add(WatchResponse.Change(key: entry.key, version: entry.version, deleted: true))
            }
            if version != entry.version { found.hasOmitted = true }
            found.dependency.include(max(entry.version, version ?? .none))
            if found.bytes > loop.settings.maxResponseBytes { return false }
        }
        found.cost += 200 * lookups
        found.next.since = found.hasMore ? through : max(through, replica.readable)
        return true
    }

    /// Adds the journal's key events. They are lost if those of a single write do not fit into a response (F2).
    private func events(in journal: WatchJournal, _ start: ShardChanges, _ replica: borrowing ShardReplica)
        -> ChangeReading
    {
        var found = start
        var through = start.next.since
        for entry in journal.entries(after: through) where entry.version <= replica.last {
            found.hasMore = entry.version > through && found.bytes >= slices.changeBytes
            if found.hasMore { break }
            through = entry.version
            found.dependency.include(entry.version)
            found.add(WatchResponse.Change(key: entry.key, value: entry.event?.name ?? [], version: through))
            if found.bytes > loop.settings.maxResponseBytes { return .lost }
        }
        found.next = WatchPosition(since: found.hasMore ? through : max(through, replica.readable))
        return .read(found)
    }

    // MARK: A prefix, by a pass over the table

    private struct PassPlan {
        let store: ShardRecords
        let through: Version
        /// Whether the pass also reports records newer than `through`, at the risk of duplicates. A watch's first pass
        /// does, because it must report every key that has a value. So does a pass that will be followed by another
        /// pass instead of the journal; otherwise a constantly rewritten key would be too new for every pass.
        let isBehind: Bool
        /// The `through` of a second pass that must follow on this node, or nil. It is set when this pass has taken so
        /// long that other replicas may have removed the tombstones written meanwhile.
        let next: Version?
        let found: ShardChanges
    }

    private func continuePass(_ plan: PassPlan, _ watchTarget: WatchTarget, now: MonotonicTime) -> ChangeReading {
        let since = plan.found.next.since
        let storeID = loop.node.process &+ plan.found.dependency.replicaID &* 0x9E37_79B9_7F4A_7C15
        let start = plan.found.next.pass.flatMap { $0.store == storeID ? $0.cursor : nil } ?? .start
        var found = plan.found
        var cursor = ScanCursor?.none
        let budget = slices.scanBudget(Self.passBudget)
        // If the changes overflow a response, try again with a single record.
        for maxBytes in [slices.changeBytes, 1] {
            found = plan.found
            cursor = plan.store.scan(from: start, since: since, maxBytes: maxBytes, budget: budget) { record in
                guard record.version > since, watchTarget.covers(record.key) else { return false }
                // The table has no events. It can only show that none has happened before the journal began.
                if watchTarget.feed?.kind.hasKeyEvents == true {
                    found.hasOmitted = true
                    return false
                }
                if watchTarget.feed != nil, record.kind != .live {
                    if Feed.version(ofMessage: record.key) > since.rawValue { found.hasOmitted = true }
                    return false
                }
                found.dependency.include(record.version)
                guard record.version <= plan.through || plan.isBehind else { return false }
                guard !since.isNone || watchTarget.feed != nil || record.hasValue(at: now) else { return false }
                found.add(WatchResponse.Change(record, now: now))
                return true
            }
            if found.bytes <= loop.settings.maxResponseBytes { break }
        }
        if hasGap(found, for: watchTarget) { return .lost }
        if watchTarget.feed != nil { found.changes.sort(by: Feed.isPublishedEarlier) }
        // Check the tombstone purge version after the scan, so that it also covers tombstones
        // removed during the scan. A watcher below it may have missed a deletion.
        if !since.isNone, since < plan.store.purgeVersion, !loop.node.ablations.contains(.watchPurge) { return .lost }
        found.dependency.include(plan.through)
        found.hasMore = true
        found.cost += cursor == nil ? Self.passBudget / 10 : Self.passBudget
        found.next = WatchPosition(since: max(since, plan.through))
        if let cursor {
            let pass = WatchPosition.Pass(
                through: plan.through,
                node: loop.node.name.hash64,
                store: storeID,
                cursor: cursor
            )
            found.next = WatchPosition(since: since, pass: pass)
        } else if let next = plan.next {
            found.next.pass = WatchPosition.Pass(
                through: next,
                node: loop.node.name.hash64,
                store: storeID,
                cursor: .start
            )
            found.dependency.include(next)
        }
        return .read(found)
    }
}

extension WatchPosition.Pass {
    fileprivate init(through: Version, node: UInt64, store: UInt64, cursor: ScanCursor) {
        self.init(through: through, node: node, store: store, stripe: cursor.stripe, position: cursor.position)
    }

    fileprivate var cursor: ScanCursor { ScanCursor(stripe: stripe, position: position) }
}

extension WatchResponse.Change {
    init(_ record: RecordView, now: MonotonicTime) {
        self.init(
            key: Array(record.key),
            value: Array(record.value),
            ttlMillisecondsRemaining: TimeToLive.remainingMilliseconds(
                deadline: record.expiresAt,
                now: now.milliseconds
            ),
            version: record.version,
            deleted: record.kind != .live
        )
    }

    /// An upper bound of the change's encoded size, which is also about its size in memory.
    var bytes: Int { 96 + key.count + value.count }
}

extension String {
    /// A hash that is the same in all processes, unlike `hashValue`.
    var hash64: UInt64 { Array(utf8).withUnsafeBytes(RoutingHash.fingerprint) }
}
