package import KVCore
import KVMembership
package import KVStorage
package import KVWire

/// The read path. An in-sync replica that holds a lease answers reads from its own records (S6). When a replicating
/// client sends a write to a follower, the follower answers with a receipt from its deduplication table (S10).
extension ShardReplica {
    /// Reads one key. A follower defers to the primary if it has no lease or if the value has expired. The response
    /// must wait until the version that it reveals is committed.
    /// - Parameters:
    ///   - returnsValue: whether the response has the whole value, for which forwarding must reserve memory.
    ///   - respond: writes the response. The record is nil if the key has no value.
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
        var appendedVersion = Version.none
        if role.isPrimary, isExpired || (!hasLease && keeps(.emptyEntry)) {
            guard mayAppend else { return .refuse(refusalToAppend) }
            // Append an entry: a tombstone if the value has expired, and otherwise an empty one. Its commit proves that
            // this replica is still the primary.
            if isExpired {
                expire([Array(key)], now: now)
            } else {
                append(now: now)
            }
            appendedVersion = last
        }
        stripe.lock()
        defer { stripe.unlock() }
        let record = stripe.find(key, hash: hashes.hash)
        guard role.isPrimary || (hasLease && !isExpired) else {
            return .needsPrimary(answerBytes: returnsValue ? record?.value.count ?? 0 : 0)
        }
        let hasValue = record?.hasValue(at: now) == true
        respond(hasValue ? record : nil)
        // The version of a tombstone counts too: "not found" must not reveal an uncommitted Delete.
        let revealedVersion = max(appendedVersion, record?.version ?? .none)
        return .reply(after: dependency(on: revealedVersion, .read))
    }

    /// Answers a Touch with slack without appending an entry, if the key's remaining TTL is long enough. Otherwise
    /// returns `needsPrimary`, and the Touch must be executed as a write.
    package func read(
        _ touch: TouchWrite,
        at hashes: KeyHashes,
        as write: Write,
        now: MonotonicTime,
        writer: borrowing ResponseWriter
    ) -> RequestDisposition {
        // If an earlier attempt of this call was executed as a write, a retry must return that result (S5).
        guard role.isPrimary, hasLease(at: now), let store,
            write.hasAssignedID || calls.find(write.call, digest: write.digest).isNew,
            layoutRefusal(of: .touch(touch)) == nil
        else { return .needsPrimary() }
        return withUnsafeTemporaryAllocation(byteCount: Draft.scratchBytes(steps: 2), alignment: 8) { scratch in
            var draft = Draft(
                version: .none,
                store: store,
                firstKeyHashes: hashes,
                steps: 1,
                scratch: scratch,
                now: now
            )
            let response = draft.makeResponse()
            let view = keeps(.ownDeadline) ? view : nil
            guard let version = touch.read(in: &draft, at: hashes, view: view, response) else { return .needsPrimary() }
            writer.write(response, maxBytes: draft.maxBytes(of: response))
            return .reply(after: dependency(on: version, .read))
        }
    }

    /// Returns the version whose commit proves that a page read from now on includes every acknowledged write. Under a
    /// lease no proof is needed, and the result is `.none`. A primary without a lease appends an empty entry, as it
    /// does for a Get.
    /// - Returns: nil if this replica cannot serve the page.
    package mutating func confirmPage(now: MonotonicTime) -> Version? {
        if hasLease(at: now) || (role.isPrimary && !keeps(.emptyEntry)) { return Version.none }
        guard mayAppend else { return nil }
        append(now: now)
        return last
    }

    // MARK: Receipts

    /// A larger result is left to the primary, because sending it from every member would take longer than one hop.
    static let maxReceiptBytes = 16 << 10

    /// Returns this follower's receipt for a write that the primary executes. A receipt without a version means that
    /// the follower declines. Returns nil until the write's entry has arrived and is flushed.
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
