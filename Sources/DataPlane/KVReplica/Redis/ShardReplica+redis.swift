package import KVCore
import KVMembership
import KVMetadata
import KVRedisKeys
import KVStorage
import KVWire
import Synchronization

/// The parts of a replica's read and write paths that serve only Redis.
extension ShardReplica {
    /// Executes the current Run of `runs`, which only reads. Usually the replica's lease and commit prove that all the
    /// records were current at one moment. Otherwise the primary must execute it and append an empty entry, whose
    /// commit gives that proof.
    package mutating func read(_ runs: RunExecutor, now: MonotonicTime, writer: borrowing ResponseWriter)
        -> RequestDisposition
    {
        let hasLease = hasLease(at: now)
        guard let store, role.isPrimary || hasLease else { return .needsPrimary() }
        runs.logStart = start
        return withUnsafeTemporaryAllocation(byteCount: Draft.scratchBytes(steps: 1), alignment: 8) { scratch in
            var draft = Draft(
                version: readable,
                store: store,
                firstKeyHashes: .unknown,
                steps: 0,
                scratch: scratch,
                now: now
            )
            if role.isPrimary { draft.expiryVersion = nextVersion }
            let response = draft.makeResponse()
            do throws(Refusal) {
                try runs.run(in: &draft, response)
                let newest = runs.newestVersionRead(in: self)
                // Only the primary can record that a script is still in use.
                guard role.isPrimary || runs.scriptsToRenew.isEmpty,
                    let version = try confirmReads(draft, newest: newest, hasLease: hasLease, now: now)
                else { return .needsPrimary() }
                writer.write(response, maxBytes: draft.maxBytes(of: response))
                runs.renewScripts(in: &self, now: now)
                return .reply(after: dependency(on: version, .read))
            } catch {
                runs.note(error)
                return .refuse(error)
            }
        }
    }

    /// Answers a Run that could have written, but has changed nothing, without an entry (S6). Returns nil if it needs
    /// one.
    ///
    /// Only a first attempt qualifies. A retry must leave a result, or else a delayed earlier attempt could take a lock
    /// that its caller was refused.
    @inline(never)
    mutating func answerAsRead(
        _ runs: RunExecutor,
        _ draft: borrowing Draft,
        _ response: Draft.Response,
        as write: Write,
        now: MonotonicTime,
        _ writer: borrowing ResponseWriter
    ) -> RequestDisposition? {
        let isFirst = write.hasAssignedID || runs.attempt == .first || runs.attempt == .retry && !keeps(.firstAttempt)
        guard isFirst, !runs.needsEntry, hasLease(at: now) || !keeps(.refusalLease) else { return nil }
        // The draft's version will be that of a later write, which a watch from here on must not skip.
        if runs.request.withVersion { response.version = max(readable, start) }
        writer.write(response, maxBytes: draft.maxBytes(of: response))
        let newest = runs.newestVersionRead(in: self)
        runs.renewScripts(in: &self, now: now)
        return .reply(after: dependency(on: newest, .read, rule: .holdRefusal))
    }

    /// Returns the version whose commit confirms what a draft has read, or nil if only the primary can confirm it.
    private mutating func confirmReads(_ draft: borrowing Draft, newest: Version, hasLease: Bool, now: MonotonicTime)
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

    /// Throws if the write would exceed the memory limit of a Redis database. See `DatabaseAdmission.admit`.
    @inline(__always)
    func applyRedisDatabaseLimits(to draft: borrowing Draft, _ totals: inout Draft.Totals) throws(Refusal) {
        if totals.growth > 0 || totals.resizesValue, draft.mayUseAllowances || settings.cluster.limitsDatabases {
            try DatabaseAdmission(self).admit(draft, &totals)
        }
    }

    /// Counts an expired record in the Redis statistics, if the record is a Redis key.
    @inline(__always)
    func countExpiryIfRedisKey(_ key: UnsafeRawBufferPointer) {
        if RecordGroup(ofRecord: key)?.kind == .key { settings.expiredRedisKeys.add(1, ordering: .relaxed) }
    }
}
