package import KVCore
import KVDiskLog
package import KVMembership
package import KVMetadata
import KVRedisKeys
package import KVShardMap
package import KVStorage
package import KVWire
package import Synchronization

/// The configuration and resources that all shards of a node share.
package final class ReplicaSettings: Sendable {
    package let pool: MemoryPool
    let log: NodeLog?
    let ablations: Ablations
    let routing: KeyRouting
    let slices: SliceSizes
    /// Seeds hash tables and the ids that the node gives to calls.
    let seed: UInt64
    let budget: MemoryBudget
    package let cluster: NodeSettings
    /// The number of snapshots begun so far, from which their ids are made.
    let snapshotCount = Atomic<UInt64>(0)
    let clock: ClusterClock
    /// When this process began, if its clients may come from an earlier run of the cluster (R1).
    let runBeganAt: MonotonicTime?
    package let watchIndex: WatchIndex
    let lanes = Lanes()
    /// How many Redis keys this node's primaries have removed because they had expired.
    package let expiredRedisKeys = Atomic(0)
    let observer: (any ReplicaObserver)?
    /// Whether there is an observer, in a form that costs a write only one comparison.
    let isObserved: Bool

    package init(
        pool: MemoryPool,
        budget: MemoryBudget,
        log: NodeLog?,
        ablations: Ablations,
        seed: UInt64,
        routing: KeyRouting,
        cluster: NodeSettings,
        clock: ClusterClock,
        slices: SliceSizes = SliceSizes(),
        runBeganAt: MonotonicTime? = nil,
        observer: (any ReplicaObserver)? = nil
    ) {
        self.observer = observer
        isObserved = observer != nil
        self.pool = pool
        watchIndex = WatchIndex(pool: pool, budget: budget, slices: slices)
        self.log = log
        self.ablations = ablations
        self.routing = routing
        self.slices = slices
        self.seed = seed
        self.budget = budget
        self.cluster = cluster
        self.clock = clock
        self.runBeganAt = runBeganAt
    }

    /// The size of the largest entry that fits into a message. It is large enough to resend any stored value, as a
    /// Touch may have to.
    @inline(__always) package var maxEntryBytes: Int { cluster.maxResponseBytes - 512 }

    /// The size limit of a message between nodes. A message with a single entry may exceed it.
    package var messageBytes: Int { min(slices.messageBytes, maxEntryBytes) }

    package var databases: DatabaseBudget { DatabaseBudget(pool: pool, settings: cluster) }

    func shard(of key: UnsafeRawBufferPointer) -> Int { routing.shard(of: key) }

    /// Whether snapshots may save another record. The limit always leaves room for one record of the maximum size.
    package var hasRoomForSnapshots: Bool {
        budget.snapshots.load(ordering: .relaxed) < budget.maxSnapshotBytes + maxEntryBytes
    }

    /// The position of the copy that the disk keeps if a copy at `position` becomes inconsistent now, if any (R9).
    func diskCopy(at position: CopyPosition) -> Version? {
        guard log != nil, !position.isInconsistent, !position.version.isNone else { return nil }
        return position.version
    }

    /// The cluster's wall clock at a moment of the monotonic one.
    func wall(at now: MonotonicTime) -> WallTime { clock.wall(at: now) }
}

/// One node's replica of one shard, as a state machine without I/O. It implements the S rules of
/// docs/internals/replication.md.
///
/// The primary of the shard's view orders writes into a replication log, and starts each view with
/// a no-op entry. An entry is *replicated* once all replicas have it in memory, and *committed* once enough
/// members have also flushed it. Members are in sync, while a joining replica still copies older records in pages. A
/// call is a client's write together with its retries; `calls` keeps its result, so that it takes effect only once.
///
/// `ShardTable` holds the replica under the shard's lock. The file `+execute` turns calls into entries, and
/// `+read` answers those that need none.
@usableFromInline
package struct ShardReplica: ~Copyable {
    /// Whether the store's records match a version of the replication log. Changes are recorded in the write-ahead log.
    private enum Phase {
        /// The store has not changed since the replica was created.
        case unchanged
        /// The store matches no single version, because a joining replica applies copied pages and new entries in any
        /// order.
        case inconsistent
        /// The store matches the version `last` exactly, but the write-ahead log record that says so may not be flushed
        /// yet.
        case flushing
        case exact
    }

    package let shard: Int
    package let settings: ReplicaSettings
    /// The state that reads check without taking the shard's lock.
    let gate: UnsafePointer<ReadGate>
    private(set) var lockHolder = LockHolder()
    /// Distinguishes this replica from the node's earlier and later replicas of the same shard. It also changes
    /// when the records are evicted.
    package private(set) var replicaID: UInt64
    /// The shard's records, or nil if the node has no replica.
    private(set) var store: ShardStore?
    package var records: ShardRecords? { store.map(ShardRecords.init) }
    /// The shard's access to the write-ahead log, or nil if the node has no disk.
    let log: ShardLog?
    /// A copy of the settings' observer. An existential also makes Swift pass this large struct by its address, instead
    /// of copying it for each call of a method.
    let observer: (any ReplicaObserver)?

    /// The number of the view in force, or 0 if there is none.
    package private(set) var view: UInt64 = 0
    package private(set) var replicaState: ReplicaState?
    package private(set) var role = ReplicaRole()
    private(set) var hasEnoughMembers = true
    /// How many members must flush an entry for its commit. It is 0 unless the view is durable.
    private var flushQuorum = 0
    /// Whether the view is durable, and lacks the members or the working disks for a commit.
    @inline(__always) package var isBlocked: Bool { blockedSince != nil }
    private var blockedSince: MonotonicTime?
    /// Until when the replica takes no entries, because a dropped replica may still hold a lease (P3).
    package private(set) var leaseWaitEnd = MonotonicTime.zero
    /// Whether a replica is still copying the shard, and so may lack stored values.
    private(set) var hasJoiningReplica = false
    let retention = DatabaseRetention()

    var tail = Tail()
    /// The newest committed version that this replica knows (S3). After a recovery it is `.none` until the first
    /// commit, because a disk cannot tell what was committed.
    package private(set) var commit = Version.none
    /// An upper bound on the versions of the store's records.
    private var newestRecord = Version.none
    /// The newest write whose key events this replica has not noted, because another one has executed it (F2).
    private(set) var eventGap = Version.none
    /// The version of the first no-op entry of a view that includes this replica, or `.none` until it is applied.
    package private(set) var noOp = Version.none
    var calls: DeduplicationTable
    /// The bytes that are currently charged to the node's memory budget for this replica.
    private var counted = (calls: 0, replica: 0)
    var snapshots: [ShardSnapshot] = []
    /// What a joining replica has left to copy. If it has started empty, this is nil until its copy begins.
    package internal(set) var catchUp: CatchUp?
    /// The only attempt that may copy pages into this replica.
    package internal(set) var copyID: UInt64 = 0
    /// A version that every page still to be merged reflects, so that none undoes a delete up to it (S8).
    var pagesReflect = Version.none
    var isPageInFlight = false
    /// If the shard was recovered from this node's copy, an upper bound on the start times of the calls applied to that
    /// copy. It is nil if no bound is known, as for a copy that was inconsistent (see `Phase`) or has changed since.
    private(set) var inheritedCallCeiling: UInt64?
    /// When this replica began a recovered shard without its deduplication table. It is nil after the first commit.
    var callsLostAt: MonotonicTime?
    /// The first entry that this replica has appended under the present cutoff of its deduplication table.
    var cutoffEntry = (cutoff: UInt64(0), version: Version.none, appendedAt: MonotonicTime.zero)
    /// Where a joining replica's next attempt can resume the copy of the deduplication table.
    package var nextCallPage: (source: String, token: [UInt8])?
    /// Whether a joining replica has copied all records and the deduplication table.
    package private(set) var hasAllPages = false
    /// How up to date the store's existing records were when this replica was created.
    private var startPosition: CopyPosition
    private var phase = Phase.unchanged
    /// The position of the consistent copy that the disk keeps until this replica is complete (R9).
    private var keptOnDisk: Version?
    /// The last entry before this joining replica's records were evicted. The pages must bring those entries again.
    private var evictedAt = Version.none

    private var flushes = Flushes()
    /// A replica waits for the replication or the commit of this version, so the primary announces them at once,
    /// instead of with a later entry.
    private var watermarksWanted = Version.none

    /// The other replicas, while this one is the primary.
    package private(set) var followers = Followers()
    var housekeeping = RetentionHistory()
    private var loops = LoopSignals()

    init(
        shard: Int,
        settings: ReplicaSettings,
        gate: UnsafePointer<ReadGate>,
        replicaID: UInt64,
        store: ShardStore?,
        position: CopyPosition = CopyPosition()
    ) {
        self.shard = shard
        self.settings = settings
        self.gate = gate
        self.replicaID = replicaID
        self.store = store
        observer = settings.observer
        startPosition = position
        log = settings.log.map { ShardLog($0, shard: shard) }
        calls = DeduplicationTable(seed: settings.seed)
        gate.pointee.readable.store(0, ordering: .releasing)
    }

    /// Ends this replica, and begins the node's next one of the shard.
    /// - Parameters:
    ///   - records: the next replica's records, or nil if the node no longer has a replica.
    ///   - copy: the kept copy from which they come, if any.
    /// - Returns: the data of the replica that has ended, if there was one.
    package mutating func replace(with records: ShardRecords?, from copy: KeptCopy? = nil) -> KeptCopy? {
        var old: KeptCopy?
        if let store, let state = copyState {
            old = KeptCopy(
                store: store,
                position: state.position,
                newest: state.newest,
                catchUp: catchUpAtEnd,
                diskCopy: phase == .flushing && keptOnDisk != nil ? last : diskCopy
            )
        }
        countBytes(isEnding: true)
        var next = ShardReplica(
            shard: shard,
            settings: settings,
            gate: gate,
            replicaID: replicaID + 1,
            store: records?.store,
            position: copy?.position ?? CopyPosition()
        )
        next.lockHolder = lockHolder
        next.catchUp = copy?.catchUp
        next.keptOnDisk = copy?.diskCopy
        // Wake the waiting event loops, so that they fail the answers that they hold for the old replica (S4).
        next.loops = loops
        next.loops.notifyWaiting()
        self = next
        publishStore()
        return old
    }

    /// Lets a joining replica begin again with an empty store, while it goes on receiving entries (R13).
    /// - Returns: the old records, or nil if the replica has nothing to evict.
    package mutating func evict(to empty: ShardStore) -> ShardRecords? {
        guard phase == .inconsistent else { return nil }
        if keptOnDisk == nil {
            startPosition = CopyPosition()
            log?.append(together: [.isErased, .isInconsistent(.none)])
        } else {
            logEviction(at: startPosition.version)
        }
        replicaID += 1
        catchUp = nil
        nextCallPage = nil
        hasAllPages = false
        evictedAt = last
        defer { publishStore() }
        return exchange(&store, with: empty).map(ShardRecords.init)
    }

    private var storeAddress: UInt { store.map { UInt(bitPattern: Unmanaged.passUnretained($0).toOpaque()) } ?? 0 }

    private func publishStore() {
        _ = store?.shardLock.storeIfNil(lockHolder)
        gate.pointee.store.store(storeAddress, ordering: .sequentiallyConsistent)
    }

    /// Updates the node's memory budget with the replica's usage.
    ///
    /// - Parameter isEnding: whether the replica is being removed from this node, which releases all of its usage.
    @inline(__always)
    mutating func countBytes(isEnding: Bool = false) {
        let now = isEnding ? (calls: 0, replica: 0) : (calls: calls.bytes, replica: tail.capacity)
        if now.calls != counted.calls { settings.budget.calls.add(now.calls - counted.calls, ordering: .relaxed) }
        if now.replica != counted.replica {
            settings.budget.replication.add(now.replica - counted.replica, ordering: .relaxed)
        }
        counted = now
    }

    /// Whether a replication rule is enabled. It is always true outside mutation tests.
    @inline(__always)
    package func keeps(_ rule: Ablation) -> Bool { !settings.ablations.contains(rule) }

    // MARK: Positions

    /// The version at which the shard's replication log began, when the shard was created or last recovered.
    /// Writes from before a recovery may have been lost.
    package var start: Version { Version(view: replicaState?.logStart ?? 0, count: 0) }
    @inline(__always) package var last: Version { tail.last }
    @inline(__always) package var replicated: Version { tail.replicated }
    /// The newest entry that is known to be on this node's disk. Only the members of durable views keep track of it.
    @inline(__always) package var flushed: Version { flushes.flushed }
    @inline(__always) package var isDurable: Bool { flushQuorum > 0 }

    /// The version up to which clients may see records (S4).
    @inline(__always) package var readable: Version { progress.reached(.read) }

    /// A version after which no entry has changed a record. Scans wait for it rather than for `last`, which may be the
    /// no-op entry of a view that cannot commit.
    package var lastChange: Version { max(newestRecord, readable) }

    @inline(__always)
    package var progress: ReplicaProgress {
        ReplicaProgress(replicaID: replicaID, watermarks: watermarks, isDurable: isDurable, blockedSince: blockedSince)
    }

    @inline(__always) private var watermarks: Watermarks { Watermarks(replicated: replicated, commit: commit) }

    /// The size of all entries that this replica has ever appended.
    package var appendedBytes: Int { tail.end }

    /// Calls that began at or before this time, in milliseconds since 1970, are refused unless they are known (S5).
    package var callCutoff: UInt64 { calls.cutoff }

    /// Whether a call has not run yet, and is recent enough to run.
    package func isNew(_ call: CallID) -> Bool { calls.find(call).isNew }

    /// The primary's node, unless it is this one.
    package var remotePrimary: String? {
        replicaState?.isFirstMember == false ? replicaState?.redirect.members.first?.node : nil
    }

    /// How up to date this replica is. A joining replica is inconsistent until its copy is complete and
    /// flushed.
    var position: CopyPosition {
        phase == .exact
            ? CopyPosition(version: last) : CopyPosition(version: startPosition.version, isInconsistent: true)
    }

    /// The position that replaying the write-ahead log would produce.
    package var loggedPosition: CopyPosition {
        switch phase {
        case .unchanged: startPosition
        case .inconsistent: position
        case .flushing, .exact: CopyPosition(version: last)
        }
    }

    /// The position of the consistent copy that only the disk has, while `loggedPosition` is inconsistent.
    package var diskCopy: Version? { isExact ? nil : keptOnDisk }

    @inline(__always)
    var isExact: Bool { phase == .exact || phase == .flushing }

    /// Marks the store as inconsistent. Call it before copied records change the store.
    /// - Returns: false if the replica is already complete, so that only entries may change it.
    package mutating func markInconsistent() -> Bool {
        guard phase == .unchanged else { return phase == .inconsistent }
        phase = .inconsistent
        keptOnDisk = keptOnDisk ?? settings.diskCopy(at: startPosition)
        if keptOnDisk != nil { log?.append(.isKept) }
        if keeps(.inconsistentRecord) { log?.append(.isInconsistent(startPosition.version)) }
        return true
    }

    package mutating func noteAllPagesCopied() { hasAllPages = true }

    /// Logs that a joining replica has finished copying the shard. `position` reflects that after
    /// `completionIsFlushed`.
    package mutating func complete() {
        guard !isExact else { return }
        phase = .flushing
        newestRecord = last
        log?.append(.isAt(last))
    }

    package mutating func completionIsFlushed() { if phase == .flushing { phase = .exact } }

    /// Whether the disk may have a consistent copy that the memory lacks, whether or not a better one is being flushed.
    var hasDiskCopy: Bool { keptOnDisk != nil && phase != .exact }

    // MARK: Views

    /// Adopts a new view, or a new role in the current view.
    package mutating func adoptView(_ next: ReplicaState, now: MonotonicTime) {
        precondition(next.view >= view, "views follow each other")
        let beginsView = next.role.isPrimary && (next.view != view || !role.isPrimary)
        view = next.view
        role = next.role
        replicaState = next
        flushQuorum = next.flushQuorum
        leaseWaitEnd = next.leaseWaitEnd
        hasJoiningReplica = !next.redirect.joining.isEmpty
        hasEnoughMembers = next.tooFewMembers == nil || !keeps(.minMembers)
        let wasBlocked = isBlocked
        let canCommit = !isDurable || hasEnoughMembers && next.lackOfDisks == nil
        blockedSince = canCommit ? nil : blockedSince ?? now
        if isBlocked, hasEnoughMembers { RareBranch.viewLacksDisks.reach() }
        if next.role.isMember || next.isFirstMember {
            if last.view < next.logStart { begin(in: next.logStart) }
            catchUp = nil
            complete()
            completionIsFlushed()
        } else {
            _ = markInconsistent()
        }
        publishWatermarks()
        if role.isPrimary, wasBlocked { loops.notifySender() }
        if !role.isPrimary {
            followers = Followers()
            watermarksWanted = .none
        }
        guard beginsView else { return }
        let members = next.redirect.members.map(\.node)
        followers = Followers(nodes: next.others, members: members)
        beginView(next, now: now)
    }

    /// Starts a new replication log on this member, when the shard is created or recovered.
    private mutating func begin(in view: UInt64) {
        calls = DeduplicationTable(seed: settings.seed)
        inheritedCallCeiling = phase == .unchanged && !startPosition.isInconsistent ? catchUp?.callCeiling : nil
        if inheritedCallCeiling != nil { RareBranch.callCeilingInherited.reach() }
        snapshots = []
        noOp = .none
        tail.skip(to: Version(view: view, count: 0))
        phase = .exact
        newestRecord = last
        log?.append(.isAt(last))
        commit = replicaState?.hasEarlierLog == true && keeps(.firstCommit) ? .none : last
    }

    /// Whether a joining replica's no-op entry is replicated, and any evicted ones, so that it may copy pages (S8).
    package var isCaughtUp: Bool { !noOp.isNone && replicated >= max(noOp, evictedAt) || !keeps(.caughtUp) }

    // MARK: Entries

    /// Applies a batch of entries in order, if it comes from the primary of this replica's view (S2), and after
    /// `leaseWaitEnd`. Returns whether it does.
    package mutating func receive(
        _ batch: EntryBatch,
        _ entries: UnsafeRawBufferPointer,
        shift: DeadlineConverter,
        now: MonotonicTime
    ) -> Bool {
        if now < leaseWaitEnd { return false }
        guard store != nil, view > 0, !role.isPrimary, batch.view == view || !keeps(.oneView),
            batch.watermarks.replicated.view <= view
        else {
            RareBranch.batchOfOtherView.reach()
            return false
        }
        // A joining replica skips ahead to the replicated version, because the pages that it copies cover the earlier
        // entries (S8). A complete replica never needs to skip: nothing is replicated without it.
        if !isExact, last.isNone || batch.watermarks.replicated > last && keeps(.skipAhead) {
            if !last.isNone { RareBranch.joinerSkipsAhead.reach() }
            // A new primary may send entries again whose successors' tombstones are gone.
            if let point = catchUp?.version { catchUp?.version = min(point, batch.watermarks.replicated) }
            tail.skip(to: batch.watermarks.replicated)
            publishWatermarks()
        }
        extend(entries, shift: shift, now: now)
        // Without a flush to wait for, the receipts for the new entries are due now (S10).
        if !isDurable { loops.notifyWaiting() }
        raise(to: batch.watermarks)
        return true
    }

    /// Applies those of the entries that follow `last` without a gap.
    package mutating func extend(_ entries: UnsafeRawBufferPointer, shift: DeadlineConverter, now: MonotonicTime) {
        ReplicationEntry.forEach(in: entries) { entry in
            let header = entry.header
            guard header.previous == last || !keeps(.inOrder), header.version > last, header.version.view <= view
            else { return }
            apply(entry, shift: shift, now: now)
        }
    }

    /// Copies an entry into the tail, with its deadlines by this node's clock, and applies it.
    mutating func apply(_ entry: ReplicationEntry, shift: DeadlineConverter, now: MonotonicTime) {
        let copy = tail.reserve(entry.bytes)
        copy.copyMemory(from: entry.start, byteCount: entry.bytes)
        entry.forEachRecord { record, offset in
            guard record.deadline != 0 else { return }
            let deadlineOffset = offset + MemoryLayout<ReplicationEntry.RecordHeader>.offset(of: \.deadline)!
            copy.storeBytes(of: shift.convert(record.deadline), toByteOffset: deadlineOffset, as: UInt64.self)
        }
        // A replica stores accepted entries regardless of its memory limit (R13). If the system itself is out of
        // memory, `last` does not advance, and the primary resends the entry.
        _ = applyLast(ReplicationEntry(start: copy), ignoresLimit: keeps(.fullReplica), now: now)
    }

    /// Applies the entry at the end of the tail, and makes it the last one.
    /// - Parameters:
    ///   - hashes: the hashes of its key, if it has only one and they are known.
    ///   - ignoresLimit: false only at the primary, for an entry with at most one record.
    ///   - namesEvents: see `Draft.namesEvents`.
    /// - Returns: false if there is no memory for a record. The entry is then removed from the tail.
    mutating func applyLast(
        _ entry: ReplicationEntry,
        at hashes: KeyHashes? = nil,
        ignoresLimit: Bool,
        namesEvents: Bool = false,
        now: MonotonicTime
    )
        -> Bool
    {
        guard let store else { return false }
        let header = entry.header
        // Record the result before applying the records, because it may refer to values that they replace.
        if !header.call.isNone {
            // The settings outlive the replica, so an entry need not retain their parts.
            let budget = Unmanaged.passUnretained(settings.budget)
            Unmanaged.passUnretained(settings.lanes)._withUnsafeGuaranteedRef { $0.note(header.call) }
            calls.note(header.call, digest: header.digest, version: header.version, entry.result, in: store) {
                budget.takeUnretainedValue().admitsLargeResult
            }
        }
        let hasSeveralKeys = header.flags.contains(.severalKeys)
        // Log a multi-record entry atomically, except on a joining replica. That replica logs only the records that it
        // stores, because it may already have copied newer ones.
        let isLoggedTogether = (hasSeveralKeys || header.call.isNone) && isExact
        var isStored = true
        var hasRecords = false
        entry.forEachRecord { record, _ in
            hasRecords = true
            if !put(
                record,
                header.version,
                in: store,
                at: hashes,
                ignoresLimit: ignoresLimit,
                logs: !isLoggedTogether,
                namesEvents: namesEvents,
                now: now
            ) {
                isStored = false
            }
        }
        guard isStored else {
            if !header.call.isNone { calls.remove(header.call) }
            RareBranch.noMemoryForEntry.reach()
            tail.giveBack(entry.bytes)
            return false
        }
        tail.accept(header.version)
        if hasRecords { newestRecord = last }
        if !hasRecords { logWithoutRecords(header) } else if isLoggedTogether { log?.appendRecords(of: entry) }
        if settings.isObserved, role.isPrimary { show(entry, now: now) }
        guard header.call.isNone else { return true }
        calls.raiseCutoff(to: header.call.began)
        if !keeps(.cutoff), header.flags.isEmpty { calls.forgetCutoff() }
        if header.flags.contains(.noOp), noOp.isNone, last.view >= replicaState?.joined ?? 0 { noOp = last }
        return true
    }

    /// Logs the new position after an entry without records. A no-op entry is flushed at once: unless some disk
    /// shows that the new view began, a recovery has to wait for the replicas that left before it.
    @inline(never)
    private func logWithoutRecords(_ header: ReplicationEntry.Header) {
        guard isExact, keeps(.positionRecord) else { return }
        log?.append(.isAt(header.version))
        if header.flags.contains(.noOp) { log?.flushSoon() }
    }

    // MARK: The commit

    /// Adopts the watermarks that are greater than the known ones.
    private mutating func raise(to next: Watermarks) {
        let before = watermarks
        if case let version = min(next.replicated, last), version > replicated { tail.markReplicated(through: version) }
        commit = max(commit, min(next.commit, replicated))
        guard watermarks != before else { return }
        publishWatermarks()
        if !followers.isEmpty { loops.notifySender() }
    }

    private mutating func publishWatermarks() {
        precondition(commit <= replicated && flushed <= last, "S3: the watermarks are in order")
        gate.pointee.readable.store(readable.rawValue, ordering: .releasing)
        loops.notifyWaiting()
    }

    /// The commit rule (S3), which the primary applies after each report.
    private mutating func advanceWatermarks() {
        let replicated = followers.inAllMemories(own: last, countsJoining: keeps(.joiningCounts))
        let onDisks = !isDurable ? last : keeps(.flushed) ? followers.onDisks(flushQuorum, own: flushed) : flushed
        let reached = min(replicated, onDisks)
        // The entries of earlier views commit with this view's no-op entry.
        let commits = hasEnoughMembers && reached > Version(view: view, count: 0)
        raise(to: Watermarks(replicated: replicated, commit: commits ? reached : .none))
    }

    /// Schedules a new entry to be sent and flushed.
    @inline(__always)
    mutating func replicate() {
        if followers.isEmpty { advanceWatermarks() }
        if !followers.isEmpty || isDurable { loops.notifySender() }
    }

    /// Adopts the primary's answer to a GetCommits.
    package mutating func learn(readable: Version, in view: UInt64) {
        guard view == self.view, !role.isPrimary else { return }
        raise(to: Watermarks(replicated: readable, commit: isDurable ? readable : .none))
    }

    /// Notes that a replica waits for this version's replication or commit (S3). Returns false if that is no news.
    @discardableResult
    package mutating func wantWatermarks(through version: Version) -> Bool {
        guard version > watermarksWanted else { return false }
        watermarksWanted = version
        if role.isPrimary { loops.notifySender() }
        return true
    }

    // MARK: Answers

    /// Whether the replica may answer reads without asking the other replicas (R7).
    func hasLease(at now: MonotonicTime) -> Bool { now < gate.pointee.readsUntil.load(ordering: .relaxed) }

    /// The dependency that is safe for any reply, because it covers all records (S4).
    package var dependencyOnAllRecords: Dependency { dependency(on: lastChange, .read) }

    /// The dependency of a page that is still empty. It must `include` each record and tombstone that it examines.
    /// - Parameter rule: the switch by which a mutation test disables this wait.
    package func dependencyOfEmptyPage(rule: Ablation) -> Dependency { dependency(on: .none, .read, rule: rule) }

    /// The same for GetShardContents. A joining replica's page need not be flushed, and a stale one need not wait.
    package func dependencyOfEmptyPage(for request: GetShardContentsRequest) -> Dependency {
        if request.copy != nil { return dependency(on: .none, .replication, rule: .holdPage) }
        guard request.staleAllowed else { return dependencyOfEmptyPage(rule: .holdPage) }
        return Dependency(shard: shard, replicaID: replicaID, version: .none, need: nil)
    }

    /// - Parameter version: that of the newest record or tombstone that was examined, or `.none` if there was neither.
    @inline(__always)
    func dependency(on version: Version, _ need: Dependency.Need, rule: Ablation = .holdRead) -> Dependency {
        let version = version.isNone ? start : version
        return Dependency(shard: shard, replicaID: replicaID, version: version, need: keeps(rule) ? need : nil)
    }

    /// Whether a reply must still wait. If so, the event loop with this bit is notified of the shard's progress.
    package mutating func mustWait(for dependency: Dependency, notifying loopBit: UInt64) -> Bool {
        if dependency.isMet(by: progress) { return false }
        notifyOfProgress(loopBit)
        return true
    }

    // MARK: Event loops

    /// Has the event loop with this bit notified of the shard's next progress.
    package mutating func notifyOfProgress(_ loopBit: UInt64) { loops.waiting |= loopBit }

    /// Records that a loop has followed its notification, and so needs another one for further changes.
    package mutating func noteVisit(by loopBit: UInt64) { loops.noteLook(by: loopBit) }

    /// Returns the bits of the loops that the caller must notify after releasing the shard's lock.
    mutating func takeDueLoops() -> UInt64 { loops.takeDue() }

    // MARK: The disk

    /// Whether the commit counts this replica's disk, and that may lack entries.
    @inline(__always) package var needsFlush: Bool { isDurable && role.isMember && flushed < last }

    /// Learns how far the write-ahead log is flushed, and returns the number of the flush that this replica waits for,
    /// if any.
    package mutating func follow(_ log: NodeLog) -> UInt64? {
        guard needsFlush else { return nil }
        let before = flushed
        let awaited = flushes.update(last: last, next: log.nextFlush, succeeded: log.succeededFlush)
        if flushed > before {
            if role.isPrimary { advanceWatermarks() } else { loops.notifyWaiting() }
        }
        return awaited
    }

    // MARK: Followers

    /// Records the number of the link on which the sender reaches a follower.
    package mutating func setLink(_ link: Int, for index: Int) { followers[index].link = link }

    /// Records whether the sender has queued an empty batch for a follower.
    package mutating func setQueued(_ isQueued: Bool, for index: Int) { followers[index].isQueued = isQueued }

    /// Whether a follower lacks entries, or watermarks for which a replica waits.
    @inline(__always)
    package func hasUrgentBatch(for index: Int) -> Bool {
        let told = followers[index].told
        return followers[index].sent < last || told.replicated < min(replicated, watermarksWanted)
            || told.commit < min(commit, watermarksWanted)
    }

    /// Whether a follower should soon get a batch even without entries: to tell it the watermarks, or to ask for a
    /// flush whose report may have been lost.
    @inline(__always)
    package func needsEmptyBatch(for index: Int) -> Bool {
        guard followers[index].state == .streaming else { return false }
        return followers[index].told != watermarks
            || isDurable && !isBlocked && max(commit, followers[index].flushed) < replicated
    }

    /// Appends a batch for a follower: the next entries that fit into `maxBytes`, and the watermarks.
    package mutating func appendBatch(for index: Int, maxBytes: Int, to batches: inout [UInt8]) -> EntryBatch {
        let watermarks = watermarks
        return followers[index].appendBatch(
            shard: shard,
            view: view,
            watermarks,
            from: tail,
            maxBytes: maxBytes,
            to: &batches
        )
    }

    /// Processes a follower's answer to a batch. `answer.view` is 0 if the AppendEntries request has failed.
    /// - Returns: whether the batch was for a follower of the view in force.
    package mutating func take(_ answer: FollowerPosition, for batch: EntryBatch, from link: Int) -> Bool {
        guard batch.view == view, let index = followers.index(ofLink: link) else { return false }
        let hasNewState = followers[index].take(answer, for: batch, tail: tail)
        advanceWatermarks()
        if hasNewState || !followers[index].isQueued && needsEmptyBatch(for: index) { loops.notifySender() }
        return true
    }

    /// Processes a follower's ReportFlushes. Only the process that this view names can have one of its entries.
    package mutating func noteFlush(through version: Version, at node: String) {
        guard version.view == view, version <= last, let index = followers.index(ofNode: node) else { return }
        followers[index].noteFlush(through: version)
        advanceWatermarks()
    }

    /// Traps if the replica's parts contradict each other. The simulation calls it after each step.
    package func checkInvariants() {
        precondition(commit <= replicated && replicated <= last && flushed <= last, "S3: the watermarks are in order")
        precondition(gate.pointee.readable.load(ordering: .acquiring) == readable.rawValue, "S4: reads know the commit")
        precondition(role.isPrimary || followers.isEmpty, "only a primary has followers")
        precondition(gate.pointee.store.load(ordering: .acquiring) == storeAddress, "reads find this replica's records")
        // A mutation test may break the replication log on purpose.
        guard settings.ablations == [] else { return }
        precondition(tail.isContiguous, "S2: the tail has exactly the unreplicated entries")
        precondition(last.view <= view, "S2: no entry comes from a later view")
        precondition(!role.isPrimary || last.view == view, "S1: a primary has appended its no-op entry")
        precondition(!role.isMember || phase == .exact, "S8: a member has all records")
        precondition(!role.isMember || catchUp == nil, "R9: a member has no suspects")
        precondition(noOp <= last && evictedAt <= last && newestRecord <= last, "no entry is rolled back")
        for index in followers.indices { followers[index].checkInvariants(view: view, watermarks, tail: tail) }
    }

    /// Checks the invariants that need a pass over the tables. The simulation does so with each housekeeping.
    func checkTables() {
        guard let store, settings.ablations == [] else { return }
        precondition(!ShardRecords(store).isRetired, "a replica's records are not being freed")
        calls.checkInvariants()
        guard isExact else { return }
        _ = store.scan(from: .start, since: newestRecord, maxBytes: .max, budget: .max) { record in
            precondition(record.version <= newestRecord, "S4: `lastChange` covers all records")
            return false
        }
    }
}

extension ShardReplica {
    /// Merges a record into the store, and logs it if `logs` is set and the store has changed. Returns false if there
    /// is no memory for it.
    @inline(__always)
    mutating func put(
        _ record: ReplicationEntry.Record,
        _ version: Version,
        in store: ShardStore,
        at hashes: KeyHashes? = nil,
        ignoresLimit: Bool,
        logs: Bool = true,
        namesEvents: Bool = false,
        now: MonotonicTime
    ) -> Bool {
        let hashes = hashes ?? KeyHashes(record.key, settings.pool)
        if calls.shared.count > 0, record.renewed.isNone {
            copyForResults(before: record, hash: hashes.hash, in: store)
        }
        let stripe = store.stripe(hashes.hash)
        stripe.lock()
        if !snapshots.isEmpty { saveForSnapshots(record.key, hash: hashes.hash, in: stripe, now: now) }
        let before =
            settings.watchIndex.wantsEvents ? valueState(of: record.key, hashes.hash, in: stripe, now: now) : nil
        let outcome =
            record.renewed.isNone
            ? stripe.merge(
                key: record.key,
                hash: hashes.hash,
                fingerprint: hashes.fingerprint,
                value: record.value,
                version: version,
                expiresAt: record.deadline,
                kind: record.kind,
                ignoresLimit: ignoresLimit,
                now: now.milliseconds
            )
            : stripe.renew(
                record.key,
                hash: hashes.hash,
                fingerprint: hashes.fingerprint,
                from: record.renewed,
                to: version,
                expiresAt: record.deadline
            )
        stripe.unlock()
        switch outcome {
        case .outOfMemory:
            for snapshot in snapshots { snapshot.didNotReplace(record.key, hash: hashes.hash) }
            return false
        // A joining replica may get a new deadline for a value that it lacks. It copies both later (S8).
        case .superseded: return true
        case .stored, .unchanged:
            settings.watchIndex.note(record, version, hash: hashes.hash, shard: shard)
            updateRedisState(for: record, version, in: store, replacing: before, namesEvents: namesEvents)
            if logs, case .stored = outcome { log?.append(record, version) }
            return true
        }
    }

    /// Keeps Redis' key events, and its lists of large collections and scripts, in step with a stored record.
    @inline(__always)
    private mutating func updateRedisState(
        for record: ReplicationEntry.Record,
        _ version: Version,
        in store: ShardStore,
        replacing before: ValueState?,
        namesEvents: Bool
    ) {
        if let before { noteEvents(of: record, version, replacing: before, areNamed: namesEvents) }
        store.bookmarkIfRoot(record.key, kind: record.kind)
        store.listIfScript(record.key, version: version, deadline: record.kind == .live ? record.deadline : 0)
    }

    private enum ValueState { case absent, expired, live }

    @inline(never)
    private func valueState(of key: UnsafeRawBufferPointer, _ hash: UInt64, in stripe: Stripe, now: MonotonicTime)
        -> ValueState
    {
        guard let old = stripe.find(key, hash: hash), old.kind == .live else { return .absent }
        return old.isExpired(at: now) ? .expired : .live
    }

    /// Notes the key events that a stored record shows. Only the primary can tell an expiry from a deletion, because
    /// the other replicas' deadlines are a little late (F2).
    @inline(never)
    private mutating func noteEvents(
        of record: ReplicationEntry.Record,
        _ version: Version,
        replacing old: ValueState,
        areNamed: Bool
    ) {
        guard role.isPrimary, version.view == view else {
            if keeps(.primaryRemovals) { eventGap = max(eventGap, version) }
            return
        }
        let watchIndex = settings.watchIndex
        if old == .expired, record.renewed.isNone { watchIndex.note(.expired, of: record.key, version, shard: shard) }
        guard !areNamed, record.kind == .live || old == .live else { return }
        let event: KeyEvent =
            record.kind != .live ? .del : record.renewed.isNone ? .set : record.deadline == 0 ? .persist : .expire
        watchIndex.note(event, of: record.key, version, shard: shard)
    }

    /// Copies a key's value before it is overwritten, if results that are kept for retries refer to it (S5).
    @inline(never)
    private mutating func copyForResults(before record: ReplicationEntry.Record, hash: UInt64, in store: ShardStore) {
        let old = store.liveRecord(record.key, hash: hash)?.value
        // While a replica joins, a Touch writes the whole value again.
        if hasJoiningReplica, record.kind == .live, old?.hasSameBytes(as: record.value) == true { return }
        calls.shared.willReplace(record.key, hash: hash) { [settings] in settings.budget.admitsLargeResult ? old : nil }
    }
}

/// The two hashes of a key.
@usableFromInline
package struct KeyHashes {
    /// The node's seeded hash (`MemoryPool.hash`), which locates the key in the hash tables.
    @usableFromInline package let hash: UInt64
    /// The cluster-wide hash (`RoutingHash.fingerprint`), which is used for routing and digests.
    @usableFromInline package let fingerprint: UInt64
}

extension KeyHashes {
    /// The placeholder for a Run, which finds and hashes its keys as it executes.
    package static var unknown: KeyHashes { KeyHashes(hash: 0, fingerprint: 0) }

    @inline(__always)
    package init(_ key: UnsafeRawBufferPointer, _ pool: MemoryPool) {
        self.init(hash: pool.hash(key), fingerprint: RoutingHash.fingerprint(key))
    }
}
