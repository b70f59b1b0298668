package import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVServerProtocol
import KVStorage
import KVWire

/// One attempt of a write, independent of its operation.
package struct Write {
    /// The call's id. If the caller sent none, it is `.none` until the node assigns one.
    package var call: CallID
    let digest: RequestDigest
    /// Whether the id is a `request_id`. Such a caller cannot adjust the id's time to the shard's clock.
    let hasRequestID: Bool
    /// Whether this node assigns the id, because the caller sent none.
    package let hasAssignedID: Bool
    /// The view that the caller believes to be in force, or `View.Number.none`.
    package let view: UInt64
    /// The bytes of this shard's responses that the event loop holds until their commit, plus the size of this
    /// request if the loop keeps it for a retry. They count towards the shard's memory limit.
    package var heldBytes = 0
    /// The bytes that the loop's uncommitted writes to all shards have added to the write-ahead log.
    package var uncommittedBytes = 0

    /// - Parameter owner: the caller to which the request's id belongs.
    package init(_ mutation: Mutation, owner: CallerID) {
        let options = mutation.options
        call = options.call.owned(by: owner)
        digest = options.hasID ? RequestDigest(mutation, call: call) : .unknown
        hasRequestID = options.hasRequestID
        hasAssignedID = !options.hasID
        view = options.view
    }
}

extension CallID {
    /// Binds an id from a request to its owner, so that it cannot name another caller's call or lane.
    @inline(__always)
    package func owned(by owner: CallerID) -> CallID {
        var call = self
        call.owner = owner
        if call.lane != 0 { call.lane ^= owner.rawValue }
        return call
    }
}

/// Time limits for the deduplication tables, in milliseconds.
package enum DeduplicationTimeouts {
    /// The minimum time for which a call's result is kept, unless its client promises not to retry the call.
    static let retention: UInt64 = 60_000
    /// How far a call's time may be ahead of the primary's wall clock.
    package static let ahead: UInt64 = 5000
    /// After a shard has lost its deduplication table, it rejects calls that began up to this far in the future. That
    /// covers every call that an earlier primary with a similar clock can have accepted.
    static let afterLoss = 2 * ahead
    /// The longest time that one Lock request may wait for its turn.
    package static let longestLockWait: UInt64 = 10_000
}

/// The write path. The primary executes each write, and appends its effects to the shard's replication log as one entry
/// (S1).
///
/// A call is a request together with its retries. The deduplication table keeps results to answer those retries, and
/// rejects unknown calls that began at or before its cutoff time. A `Draft` collects a call's reads and writes.
extension ShardReplica {
    /// The response to a retry is checked against the memory budget only if it is larger than this.
    private static var smallResponseBytes: Int { 1024 }
    /// Uncommitted writes up to this total size never cause backpressure from the disk.
    private static var minBackpressureBytes: Int { 1 << 20 }
    /// How many bytes of values a write that frees nothing may add to the log of a nearly full disk. This is enough
    /// for a lock's owner, a counter or a notification.
    private static var maxRewrittenBytes: Int { 256 }
    /// The same for a call that may release or renew a shared or reentrant lock, which rewrites a collection or some of
    /// its pages.
    private static var maxBytesRewrittenByLock: Int { 16 << 10 }
    /// How many version numbers at the end of each view are not available to writes.
    private static var reservedVersionCount: UInt32 { 1 << 24 }

    /// Executes a write against the newest records, committed or not. All of its changes become one log entry.
    /// - Parameters:
    ///   - hashes: the hashes of the mutation's `key`.
    ///   - writer: may have been written to even if the write is refused.
    package mutating func execute(
        _ mutation: Mutation,
        at hashes: KeyHashes,
        as write: Write,
        now: MonotonicTime,
        writer: borrowing ResponseWriter
    ) -> RequestDisposition {
        guard role.isPrimary, let store else { return .needsPrimary() }
        if let disposition = admit(write, now: now, writer) { return disposition }
        if let refusal = layoutRefusal(of: mutation) { return .refuse(refusal) }
        let header = nextHeader(call: write.call, flags: [])
        let steps = mutation.steps
        return withUnsafeTemporaryAllocation(byteCount: Draft.scratchBytes(steps: steps + 1), alignment: 8) { scratch in
            var draft = Draft(
                version: header.version,
                store: store,
                firstKeyHashes: hashes,
                steps: steps,
                scratch: scratch,
                now: now
            )
            let response = draft.makeResponse()
            do throws(Refusal) {
                try mutation.run(in: &draft, response)
                if case .run(let run) = mutation {
                    let runs = run.executor.takeUnretainedValue()
                    if let read = answerAsRead(runs, draft, response, as: write, now: now, writer) { return read }
                    draft.encodedResult = runs.shortResult(of: response, in: draft, isOwn: write.hasAssignedID)
                }
                try append(draft, header, response, as: write, now: now, writer)
                mutation.finish(draft, in: &self)
                return .reply(after: dependency(on: last, .write, rule: .holdWrite))
            } catch {
                if case .stepRefused(let byLimit) = error {
                    let step = RefusedStep(lastOf: response, byLimit: byLimit)
                    return abortTransaction(draft, header, at: step, write, now: now, writer)
                }
                mutation.note(error)
                return .refuse(error)
            }
        }
    }

    /// Checks the draft against the size and memory limits, appends its entry to the log's tail, applies the entry to
    /// the store, and starts replicating it.
    @inline(__always)
    private mutating func append(
        _ draft: borrowing Draft,
        _ header: ReplicationEntry.Header,
        _ response: Draft.Response,
        as write: Write,
        now: MonotonicTime,
        _ writer: borrowing ResponseWriter
    ) throws(Refusal) {
        let renews = !hasJoiningReplica || !keeps(.wholeRecords)
        var totals = draft.totals(response, renews: renews)
        let isSingleKey = draft.count == 1
        try applyRedisDatabaseLimits(to: draft, &totals)
        if role.lacksDiskRoom, !fitsNearlyFullDisks(draft, growth: totals.growth) {
            throw .disksNearlyFull(shard: shard)
        }
        if let refusal = refusal(of: &totals) {
            // A change of deadline is normally replicated without the value (`renews`), but a joining replica may lack
            // the value and must be sent it. If the entry is too large only for that reason, report "not ready",
            // because a retry after the join will succeed.
            if case .longEntry = refusal, draft.totals(response, renews: true).entryBytes <= settings.maxEntryBytes {
                throw .notReady(shard: shard)
            }
            throw refusal
        }
        let responseBytes = draft.shortensResponse ? draft.maxBytes(of: response) : 0
        let shardBytes = tail.byteCount + totals.entryBytes + write.heldBytes + responseBytes
        guard settings.budget.admits(shardBytes: shardBytes) else { throw .overloaded }
        let hasEntry = !response.isConditionFailed || keeps(.entryForEveryWrite)
        // Encode the response now, because applying the entry may overwrite the stored values that it points to.
        if draft.shortensResponse || !hasEntry { writer.write(response, maxBytes: draft.maxBytes(of: response)) }
        guard hasEntry else { return }

        var header = header
        header.digest = write.digest
        if !isSingleKey { header.flags.insert(.severalKeys) }
        let start = tail.reserve(totals.entryBytes)
        draft.write(header, response, renews: renews, to: start)
        let entry = ReplicationEntry(start: start)
        precondition(entry.bytes <= totals.entryBytes, "an entry fits the room that was reserved for it")
        tail.giveBack(totals.entryBytes - entry.bytes)
        let hashes = isSingleKey ? draft.items.pointee.hashes : nil
        let ignoresLimit = !totals.leavesLimitToStore
        let isApplied = applyLast(
            entry,
            at: hashes,
            ignoresLimit: ignoresLimit,
            namesEvents: draft.namesEvents,
            now: now
        )
        guard isApplied else {
            precondition(isSingleKey, "the system has no memory for the rest of a transaction")
            throw .memoryFull
        }
        if !draft.shortensResponse { writer.write(response, encoded: entry.result.response) }
        replicate()
    }

    /// Aborts a transaction at a refused step, and discards its writes. Unlike an error, the refused step is the call's
    /// result, and is logged in an entry just as a failed condition is (S5). Otherwise a delayed attempt could still
    /// run the transaction after the caller had learned that nothing was written.
    @inline(never)
    private mutating func abortTransaction(
        _ draft: borrowing Draft,
        _ header: ReplicationEntry.Header,
        at step: RefusedStep,
        _ write: Write,
        now: MonotonicTime,
        _ writer: borrowing ResponseWriter
    ) -> RequestDisposition {
        // The step may have been refused because a value expired. Log tombstones, so that no such value can reappear.
        var body: [UInt8] = []
        for index in 0..<draft.count {
            let item = draft.item(at: index)
            if hasExpired(item.key, item.hashes, now: now) {
                body.append(ReplicationEntry.Record(key: item.key))
            }
        }
        let result = step.encoded()
        body += CallResult.refusalMark + result
        let bytes = ReplicationEntry.headerBytes + body.count
        guard bytes <= settings.maxEntryBytes else { return .refuse(.longEntry(bytes: bytes)) }
        guard settings.budget.admits(shardBytes: tail.byteCount + bytes + write.heldBytes) else {
            return .refuse(.overloaded)
        }
        if keeps(.entryForEveryWrite) {
            var header = header
            header.flags.insert(.severalKeys)
            header.digest = write.digest
            header.referenceBytes = UInt32(CallResult.refusalMark.count)
            header.resultBytes = UInt32(result.count)
            append(header, body: body, now: now)
            guard last == header.version else { return .refuse(.memoryFull) }
        }
        writer.write(step)
        return .reply(after: dependency(on: last, .write, rule: .holdWrite))
    }

    /// Returns the earlier result of a retried write, or a refusal. Returns nil if the write should be executed.
    @inline(__always)
    private func admit(_ write: Write, now: MonotonicTime, _ writer: borrowing ResponseWriter) -> RequestDisposition? {
        switch keeps(.deduplication) ? calls.find(write.call, digest: write.digest) : .new {
        case .known(let version, let storedResult):
            if let step = storedResult.refusedStep {
                writer.write(step)
                return .reply(after: dependency(on: version, .write, rule: .holdRetry))
            }
            guard let response = storedResult.whole(in: store) else { return .refuse(tooOld(write, now: now)) }
            if version > commit { RareBranch.retryOfUncommittedCall.reach() }
            // Check the budget, because each retry holds its own copy of a response that has to wait.
            if version > commit, response.count > Self.smallResponseBytes,
                !settings.budget.admits(shardBytes: write.heldBytes + response.count)
            {
                return .refuse(.overloaded)
            }
            response.withUnsafeBytes { writer.write(encoded: $0) }
            return .reply(after: dependency(on: version, .write, rule: .holdRetry))
        case .tooOld: return .refuse(tooOld(write, now: now))
        case .reused: return .refuse(.idReused)
        case .new: break
        }
        guard let refusal = refusal(of: write, now: now) ?? diskRefusal(of: write) else { return nil }
        return .refuse(refusal)
    }

    /// Returns a refusal if the disks cannot accept a write now. A single slow disk does not cause one.
    @inline(__always)
    private func diskRefusal(of write: Write) -> Refusal? {
        if isBlocked { return .diskFails(shard: shard) }
        guard isDurable else { return nil }
        // Apply backpressure when the commits fall behind. Otherwise the buffers of all logs would overflow.
        guard write.uncommittedBytes > Self.minBackpressureBytes,
            write.uncommittedBytes > settings.budget.maxUnflushedBytes / 2
        else {
            return nil
        }
        let isBehind = commit < last || settings.log?.records.isBusy == true
        return isBehind ? .overloaded : nil
    }

    /// The time for an id that this node assigns.
    @inline(__always)
    package func newCallTime(now: MonotonicTime) -> UInt64 {
        max(settings.wall(at: now).milliseconds, calls.cutoff &+ 1)
    }

    /// Returns why this replica cannot accept the call now, or nil if it can.
    @inline(__always)
    func refusal(of write: Write, now: MonotonicTime) -> Refusal? {
        let wall = settings.wall(at: now)
        if write.call.began > wall.milliseconds &+ DeduplicationTimeouts.ahead, write.call.began - 1 > calls.cutoff {
            return write.hasRequestID ? .clockAhead(idTime: write.call.began) : tooOld(write, now: now)
        }
        // Reject an old id even if an idle shard's cutoff is still below it. Otherwise a client with a slow clock would
        // work at first, and fail only under load.
        if write.hasRequestID, write.call.began &+ DeduplicationTimeouts.retention < wall.milliseconds {
            return tooOld(write, now: now)
        }
        if !hasEnoughMembers { return .notReady(shard: shard) }
        guard hasRoom else { return .overloaded }
        if write.hasAssignedID { return nil }
        guard let bytes = calls.bytes(with: write.call) else { return .overloaded }
        return settings.budget.admitsCall(clientBytes: bytes) ? nil : .overloaded
    }

    @inline(never)
    private func tooOld(_ write: Write, now: MonotonicTime) -> Refusal {
        RareBranch.callTooOld.reach()
        if write.hasRequestID { return .forgotten(idTime: write.call.began) }
        // A call below the cutoff has not run since that was committed, and never will. One that is ahead of the clock
        // gets no such promise, because a delayed copy of it may still run.
        let isPermanent = write.call.began <= calls.cutoff
        let isProven = isPermanent && cutoffEntry.cutoff == calls.cutoff && !cutoffEntry.version.isNone
        let milliseconds =
            isProven && cutoffEntry.version <= commit ? now.milliseconds(since: cutoffEntry.appendedAt) : 0
        return .tooOld(cutoff: calls.cutoff, refusedForMilliseconds: milliseconds)
    }

    /// Returns a refusal if the call's writes exceed a size limit, or the memory limit of a node.
    @inline(__always)
    private func refusal(of totals: inout Draft.Totals) -> Refusal? {
        if totals.entryBytes > settings.maxEntryBytes { return .longEntry(bytes: totals.entryBytes) }
        if totals.growth > 0, role.isFull { return .replicaFull(shard: shard) }
        let needsMemoryCheck = totals.growth > 0 ? !totals.leavesLimitToStore : totals.resizesValue
        guard needsMemoryCheck else { return nil }
        let limitBytes = settings.pool.limitBytes
        guard limitBytes > 0, settings.pool.allocatedBytes > limitBytes - max(0, totals.growth) else { return nil }
        if totals.growth <= 0, settings.databases.hasHeadroom(.resizing) {
            totals.leavesLimitToStore = false
            return nil
        }
        // The store may still have a free block.
        return totals.leavesLimitToStore ? nil : .memoryFull
    }

    /// Whether nearly full disks admit a write (R17). As with full memory, it must not grow the records, apart from
    /// what `DatabaseAdmission` has exempted from `growth`. Unless it frees something, it must not overwrite large
    /// values either, because that would fill the log, whose remaining room is for deletes.
    @inline(never)
    private func fitsNearlyFullDisks(_ draft: borrowing Draft, growth: Int) -> Bool {
        if growth != 0 { return growth < 0 }
        if draft.deletesValue { return true }
        let limit = draft.mayUpdateLock ? Self.maxBytesRewrittenByLock : Self.maxRewrittenBytes
        return draft.rewrittenBytes <= limit
    }

    /// Whether there is memory for another unreplicated entry, and a version number for it in the current view.
    @inline(__always)
    var hasRoom: Bool {
        settings.budget.admits(shardBytes: tail.byteCount)
            && (last.count < Version.maxCount - Self.reservedVersionCount || last.view < view)
    }

    /// Whether this replica may append an entry that no write has asked for. Such entries would only pile up while
    /// nothing can commit (S4).
    package var mayAppend: Bool { role.isPrimary && !isBlocked && hasRoom }

    /// The refusal of a read that needs an entry although `mayAppend` is false.
    var refusalToAppend: Refusal { isBlocked ? .notReady(shard: shard) : .overloaded }

    /// Whether the key has a value that has expired.
    func hasExpired(_ key: UnsafeRawBufferPointer, _ hashes: KeyHashes, now: MonotonicTime) -> Bool {
        guard let stripe = store?.stripe(hashes.hash) else { return false }
        stripe.lock()
        defer { stripe.unlock() }
        guard let record = stripe.find(key, hash: hashes.hash) else { return false }
        return record.kind == .live && record.isExpired(at: now)
    }

    // MARK: Entries without a call

    /// Starts a view as its primary, by appending the no-op entry (S1).
    mutating func beginView(_ replicaState: ReplicaState, now: MonotonicTime) {
        housekeeping.calls = nil
        // A recovered shard has lost its deduplication table, and cannot tell which calls have taken effect. In that
        // case, raise the cutoff to reject every call that may still be in flight.
        if !commit.isNone { callsLostAt = nil }
        if replicaState.hasEarlierLog, last.count == 0, keeps(.lossCutoff) { callsLostAt = now }
        showCopy(logStart: replicaState.logStart, now: now)
        // This node's clock may be behind. Until the first commit, each new view therefore recomputes the cutoff from
        // the clock readings that other nodes have reported since the loss.
        var cutoff =
            callsLostAt.map { (settings.clock.latest(at: $0) + DeduplicationTimeouts.afterLoss).milliseconds } ?? 0
        // If the shard was recovered from a copy with all earlier writes, no call that began after that copy's newest
        // one has taken effect, so the cutoff need not be higher.
        if let ceiling = inheritedCallCeiling, !replicaState.isAfterGap { cutoff = min(cutoff, ceiling) }
        // An older call may have taken effect in the previous run of a local cluster.
        if let start = settings.runBeganAt, last.count == 0 {
            cutoff = max(cutoff, settings.wall(at: start).milliseconds)
        }
        append(flags: .noOp, cutoff: cutoff, now: now)
        wantWatermarks(through: last)
    }

    /// Appends tombstones for those of the keys whose values have expired.
    package mutating func expire(_ keys: [[UInt8]], now: MonotonicTime) {
        var records: [UInt8] = []
        for key in keys where mayAppend {
            key.withUnsafeBytes { key in
                guard hasExpired(key, KeyHashes(key, settings.pool), now: now) else { return }
                countExpiryIfRedisKey(key)
                let tombstone = ReplicationEntry.Record(key: key)
                if !records.isEmpty, records.count + tombstone.bytes > settings.messageBytes {
                    append(records: records, now: now)
                    records = []
                }
                records.append(tombstone)
            }
        }
        if !records.isEmpty { append(records: records, now: now) }
    }

    /// Appends entries that replace the values of these distinct keys. `change` returns nil to leave one alone.
    mutating func rewrite(
        _ keys: [[UInt8]],
        now: MonotonicTime,
        _ change: (RecordView) -> ReplicationEntry.Record?
    ) {
        guard let store, !keys.isEmpty, mayAppend else { return }
        var records: [UInt8] = []
        for key in keys {
            var encodedRecord: [UInt8] = []
            store.withRecord(key) { current in
                if current.kind == .live, let record = change(current) { encodedRecord.append(record) }
            }
            if !records.isEmpty, records.count + encodedRecord.count > settings.messageBytes {
                append(records: records, now: now)
                records = []
            }
            records += encodedRecord
        }
        if !records.isEmpty { append(records: records, now: now) }
    }

    /// Appends an entry that belongs to no client's call, such as tombstones, a new cutoff, or an empty entry.
    mutating func append(
        flags: ReplicationEntry.Flags = [],
        cutoff: UInt64 = 0,
        records: [UInt8] = [],
        now: MonotonicTime
    ) {
        let header = nextHeader(call: CallID(client: 0, number: 0, firstOpen: 0, began: cutoff), flags: flags)
        append(header, body: records, now: now)
        if cutoffEntry.cutoff != calls.cutoff || cutoffEntry.version.isNone { cutoffEntry = (calls.cutoff, last, now) }
    }

    /// Appends an entry whose parts after the header are already encoded.
    private mutating func append(_ header: ReplicationEntry.Header, body: [UInt8], now: MonotonicTime) {
        var header = header
        header.bytes += UInt32(body.count)
        var bytes: [UInt8] = []
        bytes.append(bytesOf: header)
        bytes += body
        let shift = DeadlineConverter(theirs: now.milliseconds, ours: now)
        bytes.withUnsafeBytes { apply(ReplicationEntry(start: $0.baseAddress!), shift: shift, now: now) }
        replicate()
    }

    /// The version of the primary's next entry.
    @inline(__always)
    var nextVersion: Version { Version(view: view, count: last.view == view ? last.count + 1 : 1) }

    @inline(__always)
    private func nextHeader(call: CallID, flags: ReplicationEntry.Flags) -> ReplicationEntry.Header {
        precondition(role.isPrimary && last.view <= view, "only the primary gives versions, and they grow")
        return ReplicationEntry.Header(
            bytes: UInt32(ReplicationEntry.headerBytes),
            flags: flags,
            version: nextVersion,
            previous: last,
            call: call
        )
    }
}
