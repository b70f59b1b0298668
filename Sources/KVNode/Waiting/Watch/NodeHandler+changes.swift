import KVCore
import KVMembership
import KVStorage
import KVWire

/// What a member has read for a watcher. It counts when `needed` is committed (S4).
struct ShardChanges {
    var changes: [WatchResponse.Change] = []
    var next: WatchPosition
    /// The newest version that was looked at. That a record is left out depends on it too.
    var needed = Version.none
    /// The generation of the replica.
    var generation: UInt64 = 0
    /// The shard may have more at once.
    var hasMore = false
    /// When the value of a watched key ends.
    var expiresAt = MonotonicTime.max
    /// In nanoseconds, by estimate.
    var cost = 300
    private(set) var bytes = 0

    init(next: WatchPosition) { self.next = next }

    mutating func add(_ change: WatchResponse.Change) {
        changes.append(change)
        bytes += change.bytes
        cost += 300 + change.bytes / 4
    }
}

/// Reads the changes of one shard for a watcher (W1 to W3).
extension NodeHandler {
    enum ChangeReading {
        case read(ShardChanges)
        /// The shard cannot tell what was deleted since the position.
        case lost
        /// This node has no member with a lease.
        case unavailable
    }

    /// The bytes of changes at which a reading ends.
    static let changeBytes = 256 << 10
    /// How many keys of a journal are looked up under the shard's lock at a time.
    private static let maxLookups = 512
    /// The work of one slice of a pass, in nanoseconds by estimate.
    private static let passBudget = 100_000

    func changes(for interest: Interest, in shard: Int, from position: WatchPosition, now: MonotonicTime)
        -> ChangeReading
    {
        withStores {
            var plan: PassPlan?
            let reading = withStream(shard) { stream -> ChangeReading? in
                guard let store = stream.store, stream.role.isMember, table.hasLease(shard, now: now) else {
                    return .unavailable
                }
                let journal = interest.isPrefix ? table.settings.interests.journal(of: interest, in: stream) : nil
                var found = ShardChanges(next: position)
                found.generation = stream.generation
                if position.isFromNow {
                    (found.next, found.needed) = (WatchPosition(since: stream.last), stream.last)
                    return .read(found)
                }
                guard let journal else { return read(interest.key, &found, in: &stream, store, now: now) }
                let known = position.since.isNone ? position.pass?.through ?? stream.last : position.since
                if known < stream.start, stream.keeps(.watchHorizon) { return .lost }
                // Every member has what a cursor names, so this one is forged. Its commit might never come.
                if position.pass?.through ?? .none > stream.last { return .lost }
                if position.pass != nil { stream.housekeeping.notePass(after: known, now: now) }
                if position.pass == nil, position.since >= journal.from, read(journal, &found, stream, store, now: now)
                {
                    return .read(found)
                }
                let through = position.pass?.through ?? stream.last
                found = ShardChanges(next: position)
                found.generation = stream.generation
                let isOld = through < stream.housekeeping.commits.older
                let isBehind = journal.from > through || isOld || position.since.isNone
                plan = PassPlan(
                    store: store,
                    through: through,
                    isBehind: isBehind,
                    next: isOld ? stream.last : nil,
                    found: found
                )
                return nil
            }
            return reading ?? continuePass(plan!, interest, now: now)
        }
    }

    // MARK: One key

    private func read(
        _ key: [UInt8],
        _ found: inout ShardChanges,
        in stream: inout ShardStream,
        _ store: ShardStore,
        now: MonotonicTime
    ) -> ChangeReading {
        let since = found.next.since
        let record = store.withRecord(key) { record -> (version: Version, deadline: UInt64) in
            if record.version > since, !since.isNone || record.hasValue(at: now) {
                found.add(WatchResponse.Change(record, now: now))
            }
            return (record.version, record.expiresAt)
        }
        let mayMissDelete = record.map { $0.version < since && since < stream.start }
        if !since.isNone, mayMissDelete ?? (since < max(stream.start, store.horizon)), stream.keeps(.watchHorizon) {
            return .lost
        }
        found.needed = record?.version ?? .none
        found.next = WatchPosition(since: max(since, stream.commit, found.needed))
        guard let deadline = record?.deadline, deadline != 0 else { return .read(found) }
        // The sweep would end the value only some seconds later.
        if deadline > now.milliseconds {
            found.expiresAt = MonotonicTime(milliseconds: deadline)
        } else if stream.role.isPrimary {
            stream.expire([key], context(now))
        } else {
            found.expiresAt = now
        }
        return .read(found)
    }

    // MARK: A prefix, by its journal

    /// False = one entry has written more than an answer can hold.
    private func read(
        _ journal: Journal,
        _ found: inout ShardChanges,
        _ stream: borrowing ShardStream,
        _ store: ShardStore,
        now: MonotonicTime
    ) -> Bool {
        var (through, lookups) = (found.next.since, 0)
        var keysOfEntry: Set<[UInt8]> = []
        for entry in journal.entries(after: through) where entry.version <= stream.last {
            if entry.version > through {
                found.hasMore = lookups >= Self.maxLookups || found.bytes >= Self.changeBytes
                if found.hasMore { break }
                through = entry.version
                keysOfEntry.removeAll(keepingCapacity: true)
            }
            guard keysOfEntry.insert(entry.key).inserted else { continue }
            lookups += 1
            let version = store.withRecord(entry.key) { record in
                // A newer record has an entry of its own.
                if record.version == entry.version { found.add(WatchResponse.Change(record, now: now)) }
                return record.version
            }
            if version == nil, entry.isTombstone {
                found.add(WatchResponse.Change(key: entry.key, version: entry.version, deleted: true))
            }
            found.needed = max(found.needed, entry.version, version ?? .none)
            if found.bytes > settings.maxResponseBytes { return false }
        }
        found.cost += 200 * lookups
        found.next.since = found.hasMore ? through : max(through, stream.commit)
        return true
    }

    // MARK: A prefix, by a pass over the table

    private struct PassPlan {
        let store: ShardStore
        let through: Version
        /// The journal does not reach back to the pass, so another pass will follow. A key that is written all the time
        /// would escape them all. So the pass reports newer records too, though they may come again. So does
        /// the first pass, which must miss no key that has a value.
        let isBehind: Bool
        /// The pass has taken so long that other members may lack the tombstones since. So the next one, up to this
        /// version, follows here.
        let next: Version?
        let found: ShardChanges
    }

    private func continuePass(_ plan: PassPlan, _ interest: Interest, now: MonotonicTime) -> ChangeReading {
        let (since, storeID) = (plan.found.next.since, node.process &+ plan.found.generation &* 0x9E37_79B9_7F4A_7C15)
        let start = plan.found.next.pass.flatMap { $0.store == storeID ? $0.cursor : nil } ?? .start
        var (found, cursor) = (plan.found, ScanCursor?.none)
        // A very large value needs an answer of its own.
        for maxBytes in [Self.changeBytes, 1] {
            found = plan.found
            cursor = plan.store.scan(from: start, since: since, maxBytes: maxBytes, budget: Self.passBudget) { record in
                guard record.version > since, interest.matches(record.key) else { return false }
                found.needed = max(found.needed, record.version)
                guard record.version <= plan.through || plan.isBehind, !since.isNone || record.hasValue(at: now)
                else { return false }
                found.add(WatchResponse.Change(record, now: now))
                return true
            }
            if found.bytes <= settings.maxResponseBytes { break }
        }
        // After the records: a sweep raises the horizon before anybody can miss the tombstone.
        if !since.isNone, since < plan.store.horizon, !node.ablations.contains(.watchHorizon) { return .lost }
        found.needed = max(found.needed, plan.through)
        found.hasMore = true
        found.cost += cursor == nil ? Self.passBudget / 10 : Self.passBudget
        found.next = WatchPosition(since: max(since, plan.through))
        if let cursor {
            let pass = WatchPosition.Pass(through: plan.through, node: node.name.hash64, store: storeID, cursor: cursor)
            found.next = WatchPosition(since: since, pass: pass)
        } else if let next = plan.next {
            found.next.pass = WatchPosition.Pass(through: next, node: node.name.hash64, store: storeID, cursor: .start)
            found.needed = max(found.needed, next)
        }
        return .read(found)
    }
}

extension ShardStream {
    /// The first version of the shard's stream. Earlier writes may have been lost with the shard's memory.
    var start: Version { Version(view: publication?.streamStart ?? 0, count: 0) }
}

extension ShardStore {
    /// Runs `body` under the stripe's lock. Nil = the key has no record.
    func withRecord<Result>(_ key: [UInt8], _ body: (RecordView) -> Result) -> Result? {
        key.withUnsafeBytes { key in
            let hash = pool.hash(key)
            let stripe = stripe(hash)
            stripe.lock()
            defer { stripe.unlock() }
            return stripe.find(key, hash: hash).map(body)
        }
    }
}

extension RecordView {
    func hasValue(at now: MonotonicTime) -> Bool { kind == .live && !isExpired(at: now) }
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

    /// What it takes in an answer at most, and about what it takes in memory.
    var bytes: Int { 96 + key.count + value.count }
}

extension String {
    /// The same in all processes.
    var hash64: UInt64 { Array(utf8).withUnsafeBytes(RoutingHash.fingerprint) }
}

extension UnsafeRawBufferPointer {
    func begins(with prefix: [UInt8]) -> Bool {
        guard count >= prefix.count else { return false }
        var index = 0
        while index < prefix.count, self[index] == prefix[index] { index += 1 }
        return index == prefix.count
    }
}
