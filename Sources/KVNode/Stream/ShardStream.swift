import KVCore
import KVDiskLog
import KVMembership
import KVSharding
import KVStorage
import KVWire
import Synchronization

/// What a step of a stream needs from the thread that runs it.
struct StreamContext {
    let now: MonotonicTime
}

/// What all streams of a node share.
final class StreamSettings: Sendable {
    let pool: MemoryPool
    let log: NodeLog?
    let ablations: Ablations
    let routing: KeyRouting
    /// Seeds hash tables and the ids that the node gives to calls.
    let seed: UInt64
    let budget: MemoryBudget
    let cluster: NodeSettings
    /// How many snapshots there have been.
    let snapshotCount = Atomic<UInt64>(0)
    /// Follows the wall clock at each tick.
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

    /// The largest entry that fits into a message. A Touch of any stored value fits.
    var maxEntryBytes: Int { cluster.maxResponseBytes - 512 }

    /// The size at which a message between nodes ends, unless its only entry is larger.
    var messageBytes: Int { min(256 << 10, maxEntryBytes) }

    func shard(of key: UnsafeRawBufferPointer) -> Int { routing.shard(of: key) }

    /// One largest record always fits.
    var hasRoomForSnapshots: Bool {
        budget.snapshots.load(ordering: .relaxed) < budget.maxSnapshotBytes + maxEntryBytes
    }

    /// The wall clock at a moment of the monotonic one.
    func wall(at now: MonotonicTime) -> WallTime { clockOffset.wall(at: now) }
}

/// One node's replica of one shard, as a state machine without I/O: the rules S1 to S13 of docs/replication.md.
///
/// `ShardTable` holds it under the shard's lock. This file has what every replica does. The primary's part is in the
/// files `+execute` and `+followers`.
struct ShardStream: ~Copyable {
    /// How the store relates to the stream. The log is told of each change.
    private enum Phase {
        /// The store is as the replica found it.
        case unchanged
        /// A joining replica takes pages and entries in any order.
        case mixed
        /// The store is exactly the shard after `last`, but the disk may not know that yet.
        case flushing
        case exact
    }

    let shard: Int
    let settings: StreamSettings
    /// What a read may look at without the shard's lock.
    let gate: UnsafePointer<ReadGate>
    /// Counts the replicas that the node has had of the shard.
    let generation: UInt64
    /// Nil = the node has no replica.
    let store: ShardStore?
    /// Nil = the node has no disk.
    let log: ShardLog?

    /// The number of the view in force; 0 = none.
    private(set) var view: UInt64 = 0
    private(set) var publication: ReplicaState?
    private(set) var role = ReplicaRole()
    private(set) var hasEnoughMembers = true
    /// Some replica may lack the table's values.
    private(set) var hasJoiningReplica = false
    private var durableWrites = ShardView.DurableWrites.onRequest

    /// The newest entry's version; none = the stream has not begun here.
    var last = Version.none
    /// All replicas have the entries up to this one.
    private(set) var commit = Version.none
    /// The commit when the shard last had its minimum of members: the writes up to it may be answered.
    private(set) var acknowledged = Version.none
    /// The first opening entry of a view that names this replica.
    private(set) var opening = Version.none
    /// The newest entry whose call has read or written several keys.
    private var severalKeys = Version.none
    /// The entries after `commit`.
    var tail = ByteFIFO()
    var calls: CallTable
    /// What the node's budget has counted for this replica.
    private var counted = (calls: 0, stream: 0)
    var witnessed = WitnessedSets()
    var snapshots: [ShardSnapshot] = []
    /// The mark of the kept copy with which the replica began; nil = it began empty.
    var mark: CopyMark?
    /// `CopyMark.callCeiling` of the copy with which this replica has begun a stream.
    private(set) var inheritedCallCeiling: UInt64?
    /// A joining replica has copied all records and calls.
    var hasAllPages = false
    /// The position of the copy with which the replica began.
    private let startPosition: CopyPosition
    private var phase = Phase.unchanged

    var disk = DiskPosition()
    /// The newest version for which this replica has begun a flush.
    var flushAsked = Version.none
    /// The primary needs all disks to have the entries up to this one.
    var flushWanted = Version.none
    /// At the primary, an answer waits for the commit of this version and not for the disks. Another replica has asked
    /// the primary for it.
    var awaited = Version.none
    /// The primary sends each commit up to this one at once.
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
        gate.pointee.hasWitnessed.store(false, ordering: .releasing)
    }

    /// Tells the node's budget what the replica takes, or that it is about to go.
    @inline(__always)
    mutating func countBytes(isEnding: Bool = false) {
        let now = isEnding ? (calls: 0, stream: 0) : (calls: calls.bytes, stream: tail.capacity + witnessed.bytes)
        if now.calls != counted.calls { settings.budget.calls.add(now.calls - counted.calls, ordering: .relaxed) }
        if now.stream != counted.stream { settings.budget.streams.add(now.stream - counted.stream, ordering: .relaxed) }
        counted = now
    }

    @inline(__always)
    func keeps(_ rule: Ablation) -> Bool { !settings.ablations.contains(rule) }

    // MARK: Positions

    /// How far this replica reaches. A joining one is mixed until it is complete and flushed.
    var position: CopyPosition {
        phase == .exact ? CopyPosition(version: last) : CopyPosition(version: startPosition.version, isMixed: true)
    }

    /// The position that the log's entries so far add up to.
    var loggedPosition: CopyPosition {
        switch phase {
        case .unchanged: startPosition
        case .mixed: position
        case .flushing, .exact: CopyPosition(version: last)
        }
    }

    @inline(__always)
    private var isExact: Bool { phase == .exact || phase == .flushing }

    /// Call it before a page or a catch-up changes the store.
    /// - Returns: false = the replica is complete, and only entries may change it.
    mutating func beginMixing() -> Bool {
        guard phase == .unchanged else { return phase == .mixed }
        phase = .mixed
        if keeps(.mixedMark) { log?.append(.isMixed(startPosition.version)) }
        return true
    }

    /// A joining replica has all pages, and is caught up. `position` shows that after `completionIsFlushed`.
    mutating func complete() {
        guard !isExact else { return }
        phase = .flushing
        log?.append(.isAt(last))
    }

    mutating func completionIsFlushed() { if phase == .flushing { phase = .exact } }

    // MARK: Views

    /// Takes on a view, or another role in it.
    mutating func take(_ next: ReplicaState, _ context: StreamContext) {
        precondition(next.view >= view, "views follow each other")
        let opensView = next.role.isPrimary && (next.view != view || !role.isPrimary)
        (view, role, publication) = (next.view, next.role, next)
        durableWrites = next.durableWrites
        hasJoiningReplica = !next.redirect.joining.isEmpty
        hasEnoughMembers = next.tooFewMembers == nil || !keeps(.minMembers)
        if next.role.isMember || next.isFirstMember {
            if last.view < next.streamStart {
                begin(in: next.streamStart)
                witnessAgain(mark?.sets ?? [], after: startPosition.version, context)
            }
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

    /// The shard has no earlier stream, or has lost it: this member begins one.
    private mutating func begin(in view: UInt64) {
        calls = CallTable(seed: settings.seed)
        inheritedCallCeiling = phase == .unchanged && !startPosition.isMixed ? mark?.callCeiling : nil
        witnessed = WitnessedSets()
        snapshots = []
        opening = .none
        last = Version(view: view, count: 0)
        phase = .exact
        log?.append(.isAt(last))
        raiseCommit(to: last)
        releaseWitnessed()
    }

    /// S9: a joining replica may become a member.
    var isCaughtUp: Bool { !opening.isNone && commit >= opening || !keeps(.caughtUp) }

    /// S10: a call on several keys is not committed. A Set that was done before it is would show their order to readers
    /// of its other keys, at replicas that do not have it yet.
    var awaitsSeveralKeys: Bool { severalKeys > commit && keeps(.severalKeys) }

    // MARK: Entries

    /// S2: applies a run from the primary of this replica's view.
    mutating func receive(
        _ run: Run,
        _ entries: UnsafeRawBufferPointer,
        shift: ClockShift,
        _ context: StreamContext
    ) -> StreamPosition {
        guard store != nil, view > 0, !role.isPrimary, run.view == view || !keeps(.oneView), run.commit.view <= view
        else {
            return StreamPosition()
        }
        // S8: the stream of a joining replica begins at the primary's commit, and its pages bring the rest.
        // Once it is complete, every commit has waited for it.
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
        if !witnessed.isEmpty { releaseWitnessed() }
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
        // R13: no limit holds for an entry. If the system itself has no memory, `last` stays, and it comes again.
        _ = applyLast(StreamEntry(start: copy), ignoresLimit: true, context)
    }

    /// Applies the entry at the end of the tail, and makes it the last one.
    /// - Parameters:
    ///   - place: the hashes of its key, if it has only one and they are known.
    ///   - ignoresLimit: false only at the primary, for an entry with at most one record.
    /// - Returns: false = there is no memory for a record, and the tail is without the entry again.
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
        // The result comes first, because it may refer to values that the records replace.
        if !header.call.isNone {
            settings.lanes.note(header.call)
            calls.note(header.call, digest: header.digest, version: header.version, entry.result, in: store) {
                [settings] in
                settings.budget.admitsLargeResult
            }
        }
        let hasSeveralKeys = header.flags.contains(.severalKeys)
        // A mixed replica logs only the records that it stores, because a page may have brought newer ones.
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
        if hasSeveralKeys { severalKeys = last }
        if !hasRecords { logWithoutRecords(header) } else if isLoggedTogether { log?.appendRecords(of: entry) }
        if settings.isObserved, role.isPrimary { show(entry, now: context.now) }
        guard header.call.isNone else { return true }
        calls.raiseFloor(to: header.call.began)
        if !keeps(.floor), header.flags.isEmpty { calls.forgetFloor() }
        if header.flags.contains(.opening), opening.isNone, last.view >= publication?.joined ?? 0 { opening = last }
        return true
    }

    /// An entry without records moves the position too. A recovery waits for former replicas until some disk shows a
    /// later view, so an opening entry is flushed at once.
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

    /// The entries from a position on that fit into `maxBytes`, but at least one, and the version of the last of them.
    /// They hold until the tail changes.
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

    /// R18: whether the view makes a write durable that is not so by its own level. The node then proposes a view that
    /// allows the lower level.
    @inline(__always)
    func raises(_ level: DurabilityLevel) -> Bool {
        if case .onRequest = durableWrites { return false }
        if case .ofServer = level { return true }
        gate.pointee.hasLoweredWrite.store(true, ordering: .relaxed)
        return durableWrites == .all && keeps(.loweredLevel)
    }

    /// A flush begins that covers all entries so far.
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
    /// Merges a record into its table, and logs it if it is new there. False = there is no memory for it.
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
        // S8: a joining replica that lacks the value of a renewal gets both with its pages.
        case .superseded: return true
        case .stored, .unchanged:
            settings.interests.note(record, version, hash: place.hash, shard: shard)
            if logs, case .stored = outcome { log?.append(record, version) }
            return true
        }
    }

    /// S5: the results that refer to the key's value get a copy of it.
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
    /// `MemoryPool.hash`.
    let hash: UInt64
    /// `RoutingHash.fingerprint`.
    let fingerprint: UInt64
}

extension KeyPlace {
    @inline(__always)
    init(_ key: UnsafeRawBufferPointer, _ pool: MemoryPool) {
        self.init(hash: pool.hash(key), fingerprint: RoutingHash.fingerprint(key))
    }
}
