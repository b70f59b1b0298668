package import KVCore
import KVMembership
package import KVStorage
package import KVWire

/// A member with a lease answers reads from its own records (S6), and a follower answers the copies of a replicating
/// client's writes from its deduplication table (S10).
extension ShardReplica {
    /// Reads one key, and takes care of the lease, of expiry and of the dependency.
    /// - Parameters:
    ///   - returnsValue: whether the response has the whole value, for which forwarding must reserve memory.
    ///   - respond: writes the reply from the key's record, which is nil if it has no value.
    package mutating func read(
        key: UnsafeRawBufferPointer,
        at hashes: KeyHashes,
        returnsValue: Bool,
        now: MonotonicTime,
        respond: (RecordView?) -> Void
    ) -> RequestDisposition {
        guard let stripe = store?.stripe(hashes.hash) else { return .refuse(.notHosted(shard: shard)) }
        let hasLease = hasLease(at: now)
        let isExpired = hasExpired(key, hashes, now: now) && keeps(.primaryExpires)
        var needed = Version.none
        if role.isPrimary, isExpired || !hasLease && keeps(.emptyEntry) {
            guard mayAppend else { return .refuse(refusalToAppend) }
            // Append an entry: a tombstone if the value has expired, and otherwise an empty one. Its commit proves that
            // this replica is still the primary.
            if isExpired { expire([Array(key)], now: now) } else { append(now: now) }
            needed = last
        }
        stripe.lock()
        defer { stripe.unlock() }
        let record = stripe.find(key, hash: hashes.hash)
        guard role.isPrimary || hasLease && !isExpired else {
            return .needsPrimary(answerBytes: returnsValue ? record?.value.count ?? 0 : 0)
        }
        respond(record?.hasValue(at: now) == true ? record : nil)
        return .reply(after: dependency(on: max(needed, record?.version ?? .none), .read))
    }

    /// Answers a Touch with slack without an entry, if the key lives long enough. Otherwise the outcome is
    /// `needsPrimary`, and the Touch must be executed as a write.
    package func read(
        _ touch: TouchWrite,
        at hashes: KeyHashes,
        as write: Write,
        now: MonotonicTime,
        reply: borrowing ResponseWriter
    ) -> RequestDisposition {
        // An earlier attempt may have written, and then its result counts (S5).
        guard role.isPrimary, hasLease(at: now), let store,
            write.hasAssignedID || calls.find(write.call, digest: write.digest).isNew
        else { return .needsPrimary() }
        return withUnsafeTemporaryAllocation(byteCount: Draft.scratchBytes(steps: 2), alignment: 8) { scratch in
            var draft = Draft(
                version: .none,
                store: store,
                firstPlace: hashes,
                steps: 1,
                scratch: scratch,
                now: now
            )
            let response = draft.makeResponse()
            let view = keeps(.ownDeadline) ? view : nil
            guard let version = touch.read(in: &draft, at: hashes, view: view, response) else { return .needsPrimary() }
            reply.write(response, maxBytes: draft.maxBytes(of: response))
            return .reply(after: dependency(on: version, .read))
        }
    }

    /// Executes the current Run of `runs`, which only reads. Usually the replica's lease and commit prove that all the
    /// records were current at one moment. Otherwise the primary must execute it and append an empty entry, whose
    /// commit gives that proof.
    package mutating func read(_ runs: RunExecutor, now: MonotonicTime, reply: borrowing ResponseWriter)
        -> RequestDisposition
    {
        let hasLease = hasLease(at: now)
        guard let store, role.isPrimary || hasLease else { return .needsPrimary() }
        return withUnsafeTemporaryAllocation(byteCount: Draft.scratchBytes(steps: 1), alignment: 8) { scratch in
            var draft = Draft(
                version: readable,
                store: store,
                firstPlace: .unknown,
                steps: 0,
                scratch: scratch,
                now: now
            )
            let response = draft.makeResponse()
            do throws(Refusal) {
                let newestRead = try runs.run(in: &draft, response)
                let newest = runs.countsKeys ? lastChange : newestRead
                // Only the primary can record that a script is still in use.
                guard role.isPrimary || runs.scriptsToRenew.isEmpty,
                    let version = try settle(draft, newest: newest, hasLease: hasLease, now: now)
                else { return .needsPrimary() }
                reply.write(response, maxBytes: draft.maxBytes(of: response))
                runs.renewScripts(in: &self, now: now)
                return .reply(after: dependency(on: version, .read))
            } catch {
                runs.note(error)
                return .refuse(error)
            }
        }
    }

    /// Returns the version whose commit confirms what a draft has read, or nil if only the primary can confirm it.
    private mutating func settle(_ draft: borrowing Draft, newest: Version, hasLease: Bool, now: MonotonicTime)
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
        expire(expired, now: now)
        guard mayAppend else { throw refusalToAppend }
        append(now: now)
        return last
    }

    /// Returns the version whose commit proves that a client's page, if it is read from now on, lacks no acknowledged
    /// write. That is `.none` under a lease. A primary without one appends an empty entry, as it does for a Get.
    /// - Returns: nil if this replica cannot serve the page.
    package mutating func confirmPage(now: MonotonicTime) -> Version? {
        if hasLease(at: now) || role.isPrimary && !keeps(.emptyEntry) { return Version.none }
        guard mayAppend else { return nil }
        append(now: now)
        return last
    }

    // MARK: Receipts

    /// A larger result is left to the primary, because sending it from every member would take longer than one hop.
    static let maxReceiptBytes = 16 << 10

    /// Returns the receipt for a write that the primary executes, which has no version if this replica declines.
    /// Returns nil while the write's entry has not arrived, or is not flushed.
    package func receipt(for write: Write) -> Receipt? {
        let declined = Receipt(view: view)
        guard write.view == view, followersProveCommits else { return declined }
        switch calls.find(write.call, digest: write.digest) {
        case .tooOld, .reused: return declined
        case .new: return nil
        case .known(let version, let result):
            // The view's primary may still lack an entry of an earlier view (S7).
            guard version.view == view || !keeps(.receiptView) else { return declined }
            if isDurable, version > flushed, keeps(.receiptFlush) { return nil }
            // A receipt has no room for an error, so only the primary reports a refused step.
            guard let response = result.whole(in: store), response.count <= Self.maxReceiptBytes else {
                return declined
            }
            return Receipt(view: view, version: version, response: response)
        }
    }

    /// Whether this replica is a follower, and an entry that all followers have flushed meets the commit rule (S3).
    private var followersProveCommits: Bool {
        guard let state = replicaState, state.role.isMember, !state.isFirstMember, hasEnoughMembers
        else { return false }
        if hasJoiningReplica, keeps(.receiptJoining) { return false }
        if state.redirect.members.count - 1 < state.flushQuorum, keeps(.receiptQuorum) { return false }
        return true
    }
}
