import KVCore
import KVDiskLog
import KVMembership
import KVSharding
import KVStorage
import KVWire
import Synchronization

/// The inputs that the calling thread passes to each operation on a stream.
struct StreamContext {
    let now: MonotonicTime
}

/// The configuration and resources that all shards of a node share.
final class StreamSettings: Sendable {
    let pool: MemoryPool
    let log: NodeLog?
    let ablations: Ablations
    let routing: KeyRouting
    /// Seeds hash tables and the ids that the node gives to calls.
    let seed: UInt64
    let budget: MemoryBudget
    let cluster: NodeSettings
    /// The number of snapshots begun so far, from which their ids are made.
    let snapshotCount = Atomic<UInt64>(0)
    /// Converts monotonic time to wall time. It is updated at each timer tick.
    let clockOffset = ClockOffset()
    let interests: Interests
    let lanes = Lanes()
    let observer: (any StreamObserver)?
    /// Whether there is an observer, in a form that costs a write only one comparison.
    let isObserved: Bool

    init(
        pool: MemoryPool,
        budget: MemoryBudget,
        log: NodeLog?,
        ablations: Ablations,
        seed: UInt64,
        routing: KeyRouting,
        cluster: NodeSettings,
        observer: (any StreamObserver)? = nil
    ) {
        (self.observer, isObserved) = (observer, observer != nil)
        self.pool = pool
        interests = Interests(pool: pool, budget: budget)
        self.log = log
        self.ablations = ablations
        self.routing = routing
        self.seed = seed
        self.budget = budget
        self.cluster = cluster
    }

    /// The size of the largest entry that fits into a message. It is large enough to resend any stored value, as a
    /// Touch may have to.
    var maxEntryBytes: Int { cluster.maxResponseBytes - 512 }

    /// The size limit of a message between nodes. A message with a single entry may exceed it.
    var messageBytes: Int { min(256 << 10, maxEntryBytes) }

    func shard(of key: UnsafeRawBufferPointer) -> Int { routing.shard(of: key) }

    /// Whether snapshots may save another record. The limit always leaves room for one record of the maximum size.
    var hasRoomForSnapshots: Bool {
        budget.snapshots.load(ordering: .relaxed) < budget.maxSnapshotBytes + maxEntryBytes
    }

    /// The wall clock at a moment of the monotonic one.
    func wall(at now: MonotonicTime) -> WallTime { clockOffset.wall(at: now) }
}

/// One node's replica of one shard, as a state machine without I/O. It implements the S rules of docs/replication.md.
///
/// The primary of the shard's view (its replica list) orders writes into a stream of entries, and starts each view with
/// an empty opening entry. An entry is committed once all replicas have it; the uncommitted entries form the tail.
/// Members are in sync, while a joining replica still copies older records in pages. A call is a client's write
/// together with its retries; `calls` keeps its result, so that it takes effect only once.
///
/// `ShardTable` holds the stream under the shard's lock. The primary's part is in the files `+execute` and
/// `+followers`.
struct ShardStream: ~Copyable {
    /// Whether the store's records match a version of the stream. Changes are recorded in the write-ahead log.
    private enum Phase {
        /// The store has not changed since the replica was created.
        case unchanged
        /// The store matches no single version, because a joining replica applies copied pages and new entries in any
        /// order.
        case mixed
        /// The store matches the version `last` exactly, but the log record that says so may not be flushed yet.
        case flushing
        case exact
    }

    let shard: Int
    let settings: StreamSettings
    /// The state that reads check without taking the shard's lock.
    let gate: UnsafePointer<ReadGate>
    /// Distinguishes this replica from the node's earlier and later replicas of the same shard.
    let generation: UInt64
    /// The shard's records, or nil if the node has no replica.
    let store: ShardStore?
    /// The shard's access to the write-ahead log, or nil if the node has no disk.
    let log: ShardLog?

    /// The number of the view in force, or 0 if there is none.
    private(set) var view: UInt64 = 0
    private(set) var replicaState: ReplicaState?
    private(set) var role = ReplicaRole()
    private(set) var hasEnoughMembers = true
    /// Whether a replica is still copying the shard, and so may lack stored values.
    private(set) var hasJoiningReplica = false
    private(set) var durableWrites = ShardView.DurableWrites.onRequest

    /// The newest entry's version, or `.none` if this replica has no position in the stream yet.
    var last = Version.none
    /// All replicas have the entries up to this one.
    private(set) var commit = Version.none
    /// The value of `commit` when the shard last had its minimum of members. Writes up to it may be acknowledged to
    /// their clients.
    private(set) var acknowledged = Version.none
    /// The version of the first opening entry of a view that includes this replica, or `.none` until it is applied.
    private(set) var opening = Version.none
    /// The entries after `commit`.
    var tail = ByteFIFO()
    var calls: CallTable
    /// The bytes that are currently charged to the node's memory budget for this replica.
    private var counted = (calls: 0, stream: 0)
    var snapshots: [ShardSnapshot] = []
    /// How far the old data with which this replica started can be trusted, or nil if it started empty.
    var mark: CopyMark?
    /// If the shard was recovered from this node's copy, an upper bound on the start times of the calls applied to that
    /// copy. It is nil if no bound is known, as for a copy that was mixed (see `Phase`) or has changed since.
    private(set) var inheritedCallCeiling: UInt64?
    /// Whether a joining replica has copied all records and the call table.
    var hasAllPages = false
    /// How up to date the store's existing records were when this replica was created.
    private let startPosition: CopyPosition
    private var phase = Phase.unchanged

    var disk = DiskPosition()
    /// The newest version for which this replica has begun a flush.
    var flushAsked = Version.none
    /// On the primary, the version up to which all replicas must flush, because a durable write is waiting.
    var flushWanted = Version.none
    /// On the primary, the newest version for which a response awaits the commit but no flush. On other replicas, the
    /// newest version whose commit they have asked the primary to report.
    var awaited = Version.none
    /// The version up to which the primary announces commits to the other replicas at once, instead of with a later
    /// entry.
    var commitWanted = Version.none

    /// The other replicas, while this one is the primary.
    var followers: [Follower] = []
    var housekeeping = Housekeeping()
    var loops = LoopSignals()

    init(
        shard: Int,
        settings: StreamSettings,
        gate: UnsafePointer<ReadGate>,
        generation: UInt64,
        store: ShardStore?,
        position: CopyPosition = CopyPosition()
    ) {
        self.shard = shard
        self.settings = settings
        self.gate = gate
        self.generation = generation
        self.store = store
        startPosition = position
        log = settings.log.map { ShardLog($0, shard: shard) }
        calls = CallTable(seed: settings.seed)
        gate.pointee.commit.store(0, ordering: .releasing)
    }

    /// Updates the node's memory budget with the replica's usage.
    ///
    /// - Parameter isEnding: whether the replica is being removed from this node, which releases all of its usage.
    @inline(__always)
    mutating func countBytes(isEnding: Bool = false) {
        let now = isEnding ? (calls: 0, stream: 0) : (calls: calls.bytes, stream: tail.capacity)
        if now.calls != counted.calls { settings.budget.calls.add(now.calls - counted.calls, ordering: .relaxed) }
        if now.stream != counted.stream { settings.budget.streams.add(now.stream - counted.stream, ordering: .relaxed) }
        counted = now
    }

    /// Whether a replication rule is enabled. It is always true outside mutation tests.
    @inline(__always)
    func keeps(_ rule: Ablation) -> Bool { !settings.ablations.contains(rule) }

    // MARK: Positions

    /// How up to date this replica is. A joining replica is mixed (inconsistent) until its copy is complete and
    /// flushed.
    var position: CopyPosition {
        phase == .exact ? CopyPosition(version: last) : CopyPosition(version: startPosition.version, isMixed: true)
    }

    /// The position that replaying the write-ahead log would produce.
    var loggedPosition: CopyPosition {
        switch phase {
        case .unchanged: startPosition
        case .mixed: position
        case .flushing, .exact: CopyPosition(version: last)
        }
    }

    @inline(__always)
    private var isExact: Bool { phase == .exact || phase == .flushing }

    /// Marks the store as inconsistent. Call it before copied records change the store.
    /// - Returns: false if the replica is already complete, so that only entries may change it.
    mutating func beginMixing() -> Bool {
        guard phase == .unchanged else { return phase == .mixed }
        phase = .mixed
        if keeps(.mixedMark) { log?.append(.isMixed(startPosition.version)) }
        return true
    }

    /// Logs that a joining replica has finished copying the shard. `position` reflects that after
    /// `completionIsFlushed`.
    mutating func complete() {
        guard !isExact else { return }
        phase = .flushing
        log?.append(.isAt(last))
    }

    mutating func completionIsFlushed() { if phase == .flushing { phase = .exact } }

    // MARK: Views

    /// Adopts a new view, or a new role in the current view.
    mutating func adoptView(_ next: ReplicaState, _ context: StreamContext) {
        precondition(next.view >= view, "views follow each other")
        let opensView = next.role.isPrimary && (next.view != view || !role.isPrimary)
        (view, role, replicaState) = (next.view, next.role, next)
        durableWrites = next.durableWrites
        hasJoiningReplica = !next.redirect.joining.isEmpty
        hasEnoughMembers = next.tooFewMembers == nil || !keeps(.minMembers)
        if next.role.isMember || next.isFirstMember {
            if last.view < next.streamStart { begin(in: next.streamStart) }
            mark = nil
            complete()
            completionIsFlushed()
        } else {
            _ = beginMixing()
        }
        if hasEnoughMembers { acknowledged = commit }
        if !role.isPrimary { (followers, awaited) = ([], .none) }
        if opensView { open(next, context) }
        loops.notifyWaiting()
    }

    /// Starts a new stream on this member, when the shard is created or recovered.
    private mutating func begin(in view: UInt64) {
        calls = CallTable(seed: settings.seed)
        inheritedCallCeiling = phase == .unchanged && !startPosition.isMixed ? mark?.callCeiling : nil
        snapshots = []
        opening = .none
        last = Version(view: view, count: 0)
        phase = .exact
        log?.append(.isAt(last))
        raiseCommit(to: last)
    }

    /// Whether a joining replica has committed its opening entry, which it needs to become a member (S9).
    var isCaughtUp: Bool { !opening.isNone && commit >= opening || !keeps(.caughtUp) }

    // MARK: Entries

    /// Applies a run (a batch of entries) in order, if it comes from the primary of this replica's view (S2).
    mutating func receive(
        _ run: EntryRun,
        _ entries: UnsafeRawBufferPointer,
        shift: ClockShift,
        _ context: StreamContext
    ) -> StreamPosition {
        guard store != nil, view > 0, !role.isPrimary, run.view == view || !keeps(.oneView), run.commit.view <= view
        else {
            return StreamPosition()
        }
        // A joining replica skips ahead to the primary's commit, because the pages that it copies cover the earlier
        // entries (S8). A complete replica never needs to skip: nothing is committed without it.
        if !isExact, last.isNone || run.commit > last && keeps(.skipAhead) { last = run.commit }
        extend(entries, shift: shift, context)
        raiseCommit(to: min(run.commit, last))
        return StreamPosition(view: run.view, last: last, disk: disk)
    }

    /// Applies those of the entries that follow `last` without a gap.
    mutating func extend(_ entries: UnsafeRawBufferPointer, shift: ClockShift, _ context: StreamContext) {
        StreamEntry.forEach(in: entries) { entry in
            let header = entry.header
            guard header.previous == last || !keeps(.inOrder), header.version > last, header.version.view <= view
            else { return }
            apply(entry, shift: shift, context)
        }
    }

    /// Copies an entry into the tail, with its deadlines by this node's clock, and applies it.
    mutating func apply(_ entry: StreamEntry, shift: ClockShift, _ context: StreamContext) {
        let copy = tail.append(count: entry.bytes)
        copy.copyMemory(from: entry.start, byteCount: entry.bytes)
        entry.forEachRecord { record, offset in
            guard record.deadline != 0 else { return }
            let place = offset + MemoryLayout<StreamEntry.RecordHeader>.offset(of: \.deadline)!
            copy.storeBytes(of: shift.convert(record.deadline), toByteOffset: place, as: UInt64.self)
        }
        // A replica stores accepted entries regardless of its memory limit (R13). If the system itself is out of
        // memory, `last` does not advance, and the primary resends the entry.
        _ = applyLast(StreamEntry(start: copy), ignoresLimit: keeps(.fullReplica), context)
    }

    /// Applies the entry at the end of the tail, and makes it the last one.
    /// - Parameters:
    ///   - place: the hashes of its key, if it has only one and they are known.
    ///   - ignoresLimit: false only at the primary, for an entry with at most one record.
    /// - Returns: false if there is no memory for a record. The entry is then removed from the tail.
    mutating func applyLast(
        _ entry: StreamEntry,
        at place: KeyPlace? = nil,
        ignoresLimit: Bool,
        _ context: StreamContext
    )
        -> Bool
    {
        guard let store else { return false }
        let header = entry.header
        // Record the result before applying the records, because it may refer to values that they replace.
        if !header.call.isNone {
            settings.lanes.note(header.call)
            calls.note(header.call, digest: header.digest, version: header.version, entry.result, in: store) {
                [settings] in
                settings.budget.admitsLargeResult
            }
        }
        let hasSeveralKeys = header.flags.contains(.severalKeys)
        // Log a multi-record entry atomically, except on a joining replica. That replica logs only the records that it
        // stores, because it may already have copied newer ones.
        let isLoggedTogether = (hasSeveralKeys || header.call.isNone) && isExact
        var (isStored, hasRecords) = (true, false)
        entry.forEachRecord { record, _ in
            hasRecords = true
            if !put(
                record,
                header.version,
                in: store,
                at: place,
                ignoresLimit: ignoresLimit,
                logs: !isLoggedTogether,
                context
            ) {
                isStored = false
            }
        }
        guard isStored else {
            if !header.call.isNone { calls.remove(header.call) }
            tail.removeLast(entry.bytes)
            return false
        }
        last = header.version
        if !hasRecords { logWithoutRecords(header) } else if isLoggedTogether { log?.appendRecords(of: entry) }
        if settings.isObserved, role.isPrimary { show(entry, now: context.now) }
        guard header.call.isNone else { return true }
        calls.raiseFloor(to: header.call.began)
        if !keeps(.floor), header.flags.isEmpty { calls.forgetFloor() }
        if header.flags.contains(.opening), opening.isNone, last.view >= replicaState?.joined ?? 0 { opening = last }
        return true
    }

    /// Logs the new position after an entry without records. An opening entry is flushed at once: unless some disk
    /// shows that the new view began, a recovery has to wait for the replicas that left before it.
    @inline(never)
    private func logWithoutRecords(_ header: StreamEntry.Header) {
        guard isExact, keeps(.positionRecord) else { return }
        log?.append(.isAt(header.version))
        if header.flags.contains(.opening) { log?.flushSoon() }
    }

    mutating func raiseCommit(to version: Version) {
        guard version > commit else { return }
        precondition(version <= last, "a replica has all that is committed")
        commit = version
        if hasEnoughMembers { acknowledged = version }
        gate.pointee.commit.store(version.rawValue, ordering: .releasing)
        if !tail.isEmpty { tail.removeFirst(version == last ? tail.count : position(after: version) - tail.start) }
        loops.notifyWaiting()
    }

    /// Where the tail's first entry above `version` begins.
    func position(after version: Version) -> Int {
        var position = tail.start
        while position < tail.end {
            let entry = StreamEntry(start: tail.address(of: position))
            if entry.header.version > version { break }
            position += entry.bytes
        }
        return position
    }

    /// Returns as many entries from `position` on as fit into `maxBytes` (at least one), and the version of the last of
    /// them. Returns nil at the end of the tail. The bytes are valid until the tail changes.
    func entries(from position: Int, maxBytes: Int) -> (bytes: UnsafeRawBufferPointer, last: Version)? {
        guard position < tail.end else { return nil }
        var (count, newest) = (tail.end - position, last)
        if count > maxBytes {
            count = 0
            while position + count < tail.end {
                let entry = StreamEntry(start: tail.address(of: position + count))
                if count > 0 && count + entry.bytes > maxBytes { break }
                (count, newest) = (count + entry.bytes, entry.header.version)
            }
        }
        return (UnsafeRawBufferPointer(start: tail.address(of: position), count: count), newest)
    }

    // MARK: The disk

    /// Records the start of a flush of all entries so far. Pass the result to `end` when the flush has finished.
    mutating func beginFlush() -> ShardFlush {
        flushAsked = last
        return ShardFlush(shard: shard, generation: generation, last: last)
    }

    mutating func end(_ flush: ShardFlush, isDurable: Bool) {
        guard flush.generation == generation else { return }
        disk.flushed = max(disk.flushed, flush.last)
        if !isDurable { disk.lost = max(disk.lost, flush.last) }
        loops.notifyWaiting()
    }
}

/// A flush of one replica's entries that is under way.
struct ShardFlush: Sendable {
    let shard: Int
    let generation: UInt64
    let last: Version
}

extension ShardStream {
    /// Merges a record into the store, and logs it if `logs` is set and the store has changed. Returns false if there
    /// is no memory for it.
    @inline(__always)
    mutating func put(
        _ record: StreamEntry.Record,
        _ version: Version,
        in store: ShardStore,
        at place: KeyPlace? = nil,
        ignoresLimit: Bool,
        logs: Bool = true,
        _ context: StreamContext
    ) -> Bool {
        let place = place ?? KeyPlace(record.key, settings.pool)
        if calls.shared.count > 0, record.renewed.isNone { copyForResults(before: record, hash: place.hash, in: store) }
        let stripe = store.stripe(place.hash)
        stripe.lock()
        if !snapshots.isEmpty { saveForSnapshots(record.key, hash: place.hash, in: stripe, now: context.now) }
        let outcome =
            record.renewed.isNone
            ? stripe.merge(
                key: record.key,
                hash: place.hash,
                fingerprint: place.fingerprint,
                value: record.value,
                version: version,
                expiresAt: record.deadline,
                kind: record.kind,
                ignoresLimit: ignoresLimit,
                now: context.now.milliseconds
            )
            : stripe.renew(
                record.key,
                hash: place.hash,
                fingerprint: place.fingerprint,
                from: record.renewed,
                to: version,
                expiresAt: record.deadline
            )
        stripe.unlock()
        switch outcome {
        case .outOfMemory:
            for snapshot in snapshots { snapshot.didNotReplace(record.key, hash: place.hash) }
            return false
        // A joining replica may get a new deadline for a value that it lacks. It copies both later (S8).
        case .superseded: return true
        case .stored, .unchanged:
            settings.interests.note(record, version, hash: place.hash, shard: shard)
            if logs, case .stored = outcome { log?.append(record, version) }
            return true
        }
    }

    /// Copies a key's value before it is overwritten, if results that are kept for retries refer to it (S5).
    @inline(never)
    private mutating func copyForResults(before record: StreamEntry.Record, hash: UInt64, in store: ShardStore) {
        let old = store.liveRecord(record.key, hash: hash)?.value
        // While a replica joins, a Touch writes the whole value again.
        if hasJoiningReplica, record.kind == .live, old?.hasSameBytes(as: record.value) == true { return }
        calls.shared.willReplace(record.key, hash: hash) { [settings] in settings.budget.admitsLargeResult ? old : nil }
    }
}

/// The two hashes of a key.
struct KeyPlace {
    /// The node's seeded hash (`MemoryPool.hash`), which locates the key in the hash tables.
    let hash: UInt64
    /// The cluster-wide hash (`RoutingHash.fingerprint`), which is used for routing and digests.
    let fingerprint: UInt64
}

extension KeyPlace {
    @inline(__always)
    init(_ key: UnsafeRawBufferPointer, _ pool: MemoryPool) {
        self.init(hash: pool.hash(key), fingerprint: RoutingHash.fingerprint(key))
    }
}
