import KVServing
import KVCore
import KVMembership
import KVStorage
import KVWire

/// The id and the execution options of a write, independent of its operation.
struct Write {
    var call: CallID
    var digest = RequestDigest.unknown
    /// Whether the id is a `request_id`. Such a caller cannot adjust the id's time to the shard's clock.
    var hasRequestID = false
    /// Whether this node assigned the id, because the caller sent none.
    var hasAssignedID = false
    /// The reason why the disks cannot accept a durable write, if any.
    var diskRefusal: Refusal?
    /// The bytes of this shard's responses that the event loop holds back until their commit, plus the size of this
    /// request if the loop keeps it for a retry. They count towards the shard's memory limit.
    var heldBytes = 0
}

/// Where the response of a write goes.
struct Reply {
    unowned(unsafe) let frames: ResponseFrames
    unowned(unsafe) let output: OutputBuffer
    let requestID: UInt32

    func send(encoded: UnsafeRawBufferPointer) { frames.response(requestID, encoded: encoded, to: output) }

    func send(_ response: Draft.Response, maxBytes: Int) {
        let start = output.count
        frames.beginFrame(in: output)
        output.commit(response.pack(to: output.reserve(maxBytes)))
        frames.endFrame(requestID, from: start, in: output)
    }
}

/// Time limits for the call tables that deduplicate retried writes, in milliseconds.
enum CallTimes {
    /// The minimum time for which a call's result is kept, unless its client promises not to retry the call.
    static let retention: UInt64 = 60_000
    /// How far a call's time may be ahead of the primary's wall clock.
    static let ahead: UInt64 = 5000
    /// After a shard has lost its call table, it rejects calls that began up to this far in the future. That covers
    /// every call that an earlier primary with a similar clock can have accepted.
    static let afterLoss = 2 * ahead
    /// The longest time that one Lock request may wait for its turn.
    static let longestLockWait: UInt64 = 10_000
}

/// The primary executes each write, and appends its effects to the shard's stream (its replication log) as an entry
/// (S1).
///
/// A call is a request together with its retries. The call table keeps results to answer those retries, and rejects
/// unknown calls that began at or before a cutoff time, its floor. A `Draft` collects a call's reads and writes.
extension ShardReplica {
    enum Execution {
        /// The write has taken effect with this version. `isRepeated` is true if it was a retry and did not run again.
        case done(Version, isRepeated: Bool)
        case refused(Refusal)
    }

    /// Runs a write against the newest records, committed or not. All that it writes becomes one entry.
    /// - Parameters:
    ///   - place: the hashes of the mutation's `key`.
    ///   - reply: may have been written to even if the write is refused.
    mutating func execute(
        _ mutation: Mutation,
        at place: KeyPlace,
        as write: Write,
        _ context: ReplicaContext,
        reply: Reply? = nil
    )
        -> Execution
    {
        guard role.isPrimary, let store else { return .refused(.wrongView(shard: shard)) }
        if let early = admit(write, context, reply) { return early }
        let header = nextHeader(call: write.call, flags: [])
        let steps = mutation.steps
        return withUnsafeTemporaryAllocation(byteCount: Draft.scratchBytes(steps: steps + 1), alignment: 8) { scratch in
            var draft = Draft(
                version: header.version,
                store: store,
                firstPlace: place,
                steps: steps,
                scratch: scratch.baseAddress.unsafelyUnwrapped,
                now: context.now
            )
            let response = draft.makeResponse()
            do throws(Refusal) {
                try mutation.run(in: &draft, response)
                try append(draft, header, response, as: write, context, reply)
                return .done(last, isRepeated: false)
            } catch { return .refused(error) }
        }
    }

    /// Writes the draft's entry into the tail, and applies it.
    @inline(__always)
    private mutating func append(
        _ draft: borrowing Draft,
        _ header: ReplicationEntry.Header,
        _ response: Draft.Response,
        as write: Write,
        _ context: ReplicaContext,
        _ reply: Reply?
    ) throws(Refusal) {
        let renews = !hasJoiningReplica || !keeps(.wholeRecords)
        let totals = draft.totals(response, renews: renews)
        let isSingle = draft.count == 1
        if let refusal = refusal(of: totals, isSingle: isSingle) {
            // A change of deadline is normally replicated without the value (`renews`), but a joining replica may lack
            // the value and must be sent it. If the entry is too large only for that reason, report "not ready",
            // because a retry after the join will succeed.
            if case .longEntry = refusal, draft.totals(response, renews: true).entryBytes <= settings.maxEntryBytes {
                throw .notReady(shard: shard)
            }
            throw refusal
        }
        let bytes =
            tail.byteCount + totals.entryBytes + write.heldBytes
            + (draft.hasReferences ? draft.maxBytes(of: response) : 0)
        guard settings.budget.admits(shardBytes: bytes) else { throw .overloaded }
        let hasEntry = !response.isConditionFailed || keeps(.entryForEveryWrite)
        // Encode the response now, because applying the entry may overwrite the stored values that it points to.
        if draft.hasReferences || !hasEntry { reply?.send(response, maxBytes: draft.maxBytes(of: response)) }
        guard hasEntry else { return }

        var header = header
        header.digest = write.digest
        if !isSingle { header.flags.insert(.severalKeys) }
        let start = tail.reserve(totals.entryBytes)
        draft.write(header, response, renews: renews, to: start)
        let entry = ReplicationEntry(start: start)
        tail.giveBack(totals.entryBytes - entry.bytes)
        let place = isSingle ? draft.items.pointee.place : nil
        guard applyLast(entry, at: place, ignoresLimit: !isSingle, context) else {
            precondition(isSingle, "the system has no memory for the rest of a transaction")
            throw .memoryFull
        }
        if !draft.hasReferences { reply?.send(encoded: entry.result.response) }
        replicate()
    }

    /// Returns the earlier result of a retried write, or a refusal. Returns nil if the write should be executed.
    @inline(__always)
    private func admit(_ write: Write, _ context: ReplicaContext, _ reply: Reply?) -> Execution? {
        switch keeps(.deduplication) ? calls.find(write.call, digest: write.digest) : .new {
        case .known(let version, let kept):
            guard let response = kept.whole(in: store) else { return .refused(tooOld(write)) }
            if version > commit { RareBranch.retryOfUncommittedCall.reach() }
            // Check the budget, because each retry holds its own copy of a response that has to wait.
            if version > commit, response.count > 1024,
                !settings.budget.admits(shardBytes: write.heldBytes + response.count)
            {
                return .refused(.overloaded)
            }
            response.withUnsafeBytes { reply?.send(encoded: $0) }
            return .done(version, isRepeated: true)
        case .tooOld: return .refused(tooOld(write))
        case .reused: return .refused(.idReused)
        case .new: break
        }
        guard let refusal = refusal(of: write, context) ?? write.diskRefusal else { return nil }
        return .refused(refusal)
    }

    /// The time for the id of a call that this node names.
    @inline(__always)
    func newCallTime(now: MonotonicTime) -> UInt64 { max(settings.wall(at: now).milliseconds, calls.cutoff &+ 1) }

    /// Returns why this replica cannot accept the call now, or nil if it can.
    @inline(__always)
    func refusal(of write: Write, _ context: ReplicaContext) -> Refusal? {
        let wall = settings.wall(at: context.now)
        if write.call.began > wall.milliseconds &+ CallTimes.ahead, write.call.began - 1 > calls.cutoff {
            return write.hasRequestID ? .clockAhead(idTime: write.call.began) : tooOld(write)
        }
        // Reject an old id even if an idle shard's floor is still below it. Otherwise a client with a slow clock would
        // work at first, and fail only under load.
        if write.hasRequestID, write.call.began &+ CallTimes.retention < wall.milliseconds { return tooOld(write) }
        if !hasEnoughMembers { return .notReady(shard: shard) }
        guard hasRoom else { return .overloaded }
        if write.hasAssignedID { return nil }
        guard let bytes = calls.bytes(with: write.call) else { return .overloaded }
        return settings.budget.admitsCall(clientBytes: bytes) ? nil : .overloaded
    }

    @inline(__always)
    private func tooOld(_ write: Write) -> Refusal {
        RareBranch.callTooOld.reach()
        return write.hasRequestID ? .forgotten(idTime: write.call.began) : .tooOld(cutoff: calls.cutoff)
    }

    /// Returns a refusal if the call's writes exceed a size or memory limit. The store checks a single record's memory
    /// itself.
    @inline(__always)
    private func refusal(of totals: Draft.Totals, isSingle: Bool) -> Refusal? {
        if totals.entryBytes > settings.maxEntryBytes { return .longEntry(bytes: totals.entryBytes) }
        if totals.growth > 0, role.isFull { return .replicaFull(shard: shard) }
        guard !isSingle, totals.growth > 0 || totals.resizesValue, case let limit = settings.pool.limitBytes, limit > 0
        else { return nil }
        // Allow a write that adds no data to exceed the limit slightly: even a smaller value needs a new block, and the
        // old block's memory is returned only when its entire slab is free.
        let room = totals.growth > 0 ? limit - totals.growth : limit + limit / 16
        return settings.pool.allocatedBytes <= room ? nil : .memoryFull
    }

    /// Whether there is memory for another undelivered entry, and a version number for it in the current view.
    @inline(__always)
    var hasRoom: Bool {
        settings.budget.admits(shardBytes: tail.byteCount)
            && (last.count < Version.maxCount - 1 << 24 || last.view < view)
    }

    /// Whether this replica may append an entry that no write has asked for. Such entries would only pile up while
    /// nothing can commit (S4).
    var mayAppend: Bool { role.isPrimary && !isBlocked && hasRoom }

    /// The refusal of a read that needs an entry although `mayAppend` is false.
    var refusalToAppend: Refusal { isBlocked ? .notReady(shard: shard) : .overloaded }

    /// Returns the version of the key's value, which is `.none` if the value is absent or has expired, and whether it
    /// has expired.
    func value(of key: UnsafeRawBufferPointer, _ place: KeyPlace, now: MonotonicTime) -> (
        version: Version, isExpired: Bool
    ) {
        guard let stripe = store?.stripe(place.hash) else { return (.none, false) }
        stripe.lock()
        defer { stripe.unlock() }
        guard let record = stripe.find(key, hash: place.hash), record.kind == .live else { return (.none, false) }
        return TimeToLive.isExpired(deadline: record.expiresAt, now: now.milliseconds)
            ? (.none, true) : (record.version, false)
    }

    /// Answers a Touch with slack without an entry, if the key lives long enough (S6). The caller must have a lease.
    /// - Returns: the version whose commit the reply must wait for, or nil if the Touch must be executed as a write.
    func read(
        _ touch: TouchWrite,
        at place: KeyPlace,
        as write: Write,
        _ context: ReplicaContext,
        reply: Reply
    ) -> Version? {
        guard role.isPrimary, let store else { return nil }
        // An earlier attempt may have written, and then its result counts (S5).
        if !write.hasAssignedID {
            guard case .new = calls.find(write.call, digest: write.digest) else { return nil }
        }
        return withUnsafeTemporaryAllocation(byteCount: Draft.scratchBytes(steps: 2), alignment: 8) { scratch in
            var draft = Draft(
                version: .none,
                store: store,
                firstPlace: place,
                steps: 1,
                scratch: scratch.baseAddress.unsafelyUnwrapped,
                now: context.now
            )
            let response = draft.makeResponse()
            let view = keeps(.ownDeadline) ? view : nil
            guard let version = touch.read(in: &draft, at: place, view: view, response) else { return nil }
            let bytes = draft.maxBytes(of: response)
            guard isReadable(version) || settings.budget.admits(shardBytes: write.heldBytes + bytes) else { return nil }
            reply.send(response, maxBytes: bytes)
            return version
        }
    }

    // MARK: Reads of several keys

    /// The outcome of a read-only call.
    enum Reading {
        /// The reply may be sent once this version is committed.
        case answered(dependsOn: Version)
        /// Only the primary can answer.
        case needsPrimary
    }

    /// Runs a read-only call on any in-sync replica (S6). Usually the replica's read lease and committed version prove
    /// that all the records were current at one moment. Otherwise the primary must run the call and append an empty
    /// entry, whose commit gives that proof.
    /// - Parameters:
    ///   - heldBytes: the size of the shard's replies that this loop already holds.
    ///   - body: reads the keys, fills in the response, and returns the version of the newest record that it has seen.
    mutating func read(
        hasLease: Bool,
        heldBytes: Int,
        _ context: ReplicaContext,
        reply: Reply,
        _ body: (inout Draft, Draft.Response) throws(Refusal) -> Version
    ) throws(Refusal) -> Reading {
        guard let store, role.isPrimary || hasLease else { return .needsPrimary }
        let scratchBytes = Draft.scratchBytes(steps: 1)
        return try withUnsafeTemporaryAllocation(byteCount: scratchBytes, alignment: 8) { scratch in
            var draft = Draft(
                version: readable,
                store: store,
                firstPlace: KeyPlace(hash: 0, fingerprint: 0),
                steps: 0,
                scratch: scratch.baseAddress.unsafelyUnwrapped,
                now: context.now
            )
            let response = draft.makeResponse()
            return Result { () throws(Refusal) -> Reading in
                let newest = try body(&draft, response)
                guard let version = try settle(draft, newest: newest, hasLease: hasLease, context) else {
                    return .needsPrimary
                }
                let bytes = draft.maxBytes(of: response)
                guard isReadable(version) || settings.budget.admits(shardBytes: heldBytes + bytes) else {
                    throw .overloaded
                }
                reply.send(response, maxBytes: bytes)
                return .answered(dependsOn: version)
            }
        }.get()
    }

    /// Returns the version whose commit confirms what a draft has read, or nil if only the primary can confirm it.
    private mutating func settle(_ draft: borrowing Draft, newest: Version, hasLease: Bool, _ context: ReplicaContext)
        throws(Refusal) -> Version?
    {
        var expired: [[UInt8]] = []
        for item in UnsafeBufferPointer(start: draft.items, count: draft.count) {
            // A draft that only reads writes nothing but the tombstones of expired values.
            if item.isWritten, keeps(.primaryExpires) { expired.append(Array(item.key)) }
        }
        if hasLease || !keeps(.emptyEntry), expired.isEmpty { return newest }
        guard role.isPrimary else { return nil }
        // `expire` stops early only once it may append no more. If it still may afterwards, it has handled every key.
        expire(expired, context)
        guard mayAppend else { throw refusalToAppend }
        append(context)
        return last
    }

    // MARK: Entries without a call

    /// Starts a view (a new replica list) as its primary, by appending the view's empty opening entry (S1).
    mutating func beginView(_ replicaState: ReplicaState, _ context: ReplicaContext) {
        housekeeping.calls = nil
        // A recovered shard has lost its call table, and cannot tell which calls have taken effect. In that case, raise
        // the floor to reject every call that may still be in flight.
        let hasLostCalls = replicaState.hasEarlierLog && last.count == 0 && keeps(.lossCutoff)
        showCopy(logStart: replicaState.logStart, now: context.now)
        var cutoff = hasLostCalls ? (settings.clock.latest(at: context.now) + CallTimes.afterLoss).milliseconds : 0
        // If the shard was recovered from a copy with all earlier writes, no call that began after that copy's newest
        // one has taken effect, so the floor need not be higher.
        if let ceiling = inheritedCallCeiling, !replicaState.isAfterGap { cutoff = min(cutoff, ceiling) }
        append(flags: .noOp, cutoff: cutoff, context)
        wantWatermarks(through: last)
    }

    /// Appends tombstones for those of the keys whose values have expired.
    mutating func expire(_ keys: [[UInt8]], _ context: ReplicaContext) {
        var records: [UInt8] = []
        for key in keys where mayAppend {
            key.withUnsafeBytes { key in
                guard value(of: key, KeyPlace(key, settings.pool), now: context.now).isExpired else { return }
                let tombstone = ReplicationEntry.Record(key: key)
                if !records.isEmpty, records.count + tombstone.bytes > settings.messageBytes {
                    append(records: exchange(&records, with: []), context)
                }
                records.append(tombstone)
            }
        }
        if !records.isEmpty { append(records: records, context) }
    }

    /// Appends an entry that belongs to no client's call, such as tombstones, a new floor, or an empty entry.
    mutating func append(
        flags: ReplicationEntry.Flags = [],
        cutoff: UInt64 = 0,
        records: [UInt8] = [],
        _ context: ReplicaContext
    ) {
        var header = nextHeader(call: CallID(client: 0, number: 0, firstOpen: 0, began: cutoff), flags: flags)
        header.bytes += UInt32(records.count)
        var bytes: [UInt8] = []
        bytes.append(bytesOf: header)
        bytes += records
        let shift = ClockShift(theirs: context.now.milliseconds, ours: context.now)
        bytes.withUnsafeBytes { apply(ReplicationEntry(start: $0.baseAddress!), shift: shift, context) }
        replicate()
    }

    @inline(__always)
    private func nextHeader(call: CallID, flags: ReplicationEntry.Flags) -> ReplicationEntry.Header {
        precondition(role.isPrimary && last.view <= view, "only the primary gives versions, and they grow")
        return ReplicationEntry.Header(
            bytes: UInt32(ReplicationEntry.headerBytes),
            flags: flags,
            version: Version(view: view, count: last.view == view ? last.count + 1 : 1),
            previous: last,
            call: call
        )
    }
}
