import KVCore
import KVOperations
import KVShardMap
import KVWire
import ShardKV

/// What a restore does with a key that has a value.
package enum RestoreRule: Sendable {
    case overwrite
    case ifAbsent
    /// The value is replaced if its version is below the archive's (rule B1 of docs/internals/change-capture.md).
    case ifOlder
}

/// Writes records into a cluster by a `RestoreRule`. Each write is conditional on the version by which it was decided.
struct RecordWriter: Sendable {
    /// What happens to a record, or would happen in a dry run.
    enum Fate: Equatable {
        case written
        /// The key had a value. With `RestoreRule.overwrite`, only a dry run tells this from `written`.
        case overwrites
        case leftOut
        /// The key was written after the record.
        case newer
    }

    typealias Record = RecordArchive.Record
    typealias Outcome = (record: Record, fate: Result<Fate, CommandFailure>)

    private struct Step: BatchStep {
        let record: Record
        let group: Int

        var bytes: Int { record.bytes }
    }

    let routing: KeyRouting
    private let session: any TransferSession
    private let transfer: Transfer
    private let rule: RestoreRule
    private let time: ClusterTime
    private let batches: BatchWriter

    init(_ session: any TransferSession, _ transfer: Transfer, rule: RestoreRule, routing: KeyRouting) async {
        self.session = session
        self.transfer = transfer
        self.rule = rule
        self.routing = routing
        time = await ClusterTime(session)
        batches = BatchWriter(.paced, clock: session.clock)
    }

    func write(_ records: [Record]) async throws -> [Outcome] {
        // Stranded records need another permission, so they have batches of their own.
        let steps = records.filter { !$0.isJoined }.map {
            Step(record: $0, group: $0.key.withUnsafeBytes(routing.shard(of:)) * ($0.isStranded ? -1 : 1))
        }
        let small: [Outcome] = try await batches.perform(steps) { try await write(batch: $0.map(\.record)) }
            .map { ($0.step.record, $0.outcome) }
        return try await small + each(records.filter(\.isJoined), limit: 16) { try await write(collection: $0) }
    }

    /// Finds out what `write` would do. It needs only the permission to read.
    func predict(_ records: [Record]) async throws -> [Outcome] {
        try await each(records, limit: 512) { record in
            let version = try await session.version(of: record.key)
            let fate = fate(of: record, over: version, now: time.milliseconds)
            return fate == .written && !version.isNone ? .overwrites : fate
        }
    }

    /// - Parameter version: that of the key's value, or `.none` if it has no value.
    private func fate(of record: Record, over version: Version, now: UInt64) -> Fate {
        let hasExpired = record.hasExpired(at: now)
        switch rule {
        case .overwrite: return hasExpired ? .leftOut : .written
        // The repair has seen an older value, so the key was deleted since.
        case _ where version.isNone && record.repairAction == .replace: return .newer
        case _ where version.isNone: return hasExpired || record.isDeleted ? .leftOut : .written
        case .ifAbsent: return .leftOut
        // An expired record deletes an older value, as it would have done if it had not been lost.
        case .ifOlder where version < record.version: return .written
        case .ifOlder: return version == record.version || hasExpired ? .leftOut : .newer
        }
    }

    /// Writes records of one shard. It assumes that their keys are absent, and learns their versions if that is wrong.
    private func write(batch: [Record]) async throws -> [Fate] {
        let bytes = batch.reduce(0) { $0 + $1.key.count + $1.value.count }
        var versions = [Version](repeating: .none, count: batch.count)
        var fates = [Fate](repeating: .leftOut, count: batch.count)
        var open = Array(batch.indices)
        while !open.isEmpty {
            var attemptCount = 0
            let response = try await transfer.persist { factor throws(CommandFailure) -> MutationResponse in
                let now = time.milliseconds
                var request = TransactRequest(anyLayout: batch.contains(where: \.isStranded))
                attemptCount += 1
                for index in open {
                    let record = batch[index]
                    fates[index] = fate(of: record, over: versions[index], now: now)
                    if fates[index] == .written { request.then.append(operation(for: record, now: now)) }
                    if rule == .overwrite { continue }
                    request.checks.append(.init(record.key, hasVersion: versions[index]))
                    request.otherwise.append(.get(record.key, metadataOnly: true))
                }
                if request.then.isEmpty, request.checks.isEmpty { return MutationResponse() }
                let timeout = session.timeouts.write(valueBytes: bytes) * factor
                do throws(CommandFailure) {
                    return try await CommandFailure.catching { try await session.write(request, timeout: timeout) }
                } catch {
                    throw error.retryingIfMemoryIsFull
                }
            }
            guard response.isConditionFailed else { break }
            // An attempt without an answer may have written the values, which then share one new version.
            let sets = zip(open, response.results).filter { fates[$0.0] == .written && !batch[$0.0].isDeleted }
            if attemptCount > 1, let first = sets.first, first.1.wasFound,
                sets.allSatisfy({ $0.1.version == first.1.version && $0.1.version > batch[$0.0].version })
            {
                let record = batch[first.0]
                let found = try await transfer.retry {
                    try await session.get(GetRequest(key: record.key, anyLayout: true))
                }
                if found.value == record.value {
                    open.removeAll { index in sets.contains { $0.0 == index } }
                    continue
                }
            }
            let now = time.milliseconds
            for (index, result) in zip(open, response.results) {
                versions[index] = result.version
                fates[index] = fate(of: batch[index], over: result.version, now: now)
            }
            open.removeAll { fates[$0] != .written }
        }
        transfer.advance(records: batch.count, bytes: bytes)
        return zip(fates, versions).map { $0 == .written && !$1.isNone ? .overwrites : $0 }
    }

    private func operation(for record: Record, now: UInt64) -> TransactRequest.Operation {
        if record.isDeleted || record.hasExpired(at: now) { return .delete(record.key) }
        let ttl = record.deadline == 0 ? 0 : Int64(clamping: record.deadline - now)
        return .set(record.key, to: record.value, ttlMilliseconds: ttl)
    }

    private func write(collection record: Record) async throws -> Fate {
        guard let key = RedisKey(record: record.key) else { return .leftOut }
        while true {
            let version = rule == .overwrite ? nil : try await session.version(of: record.key)
            let fate = fate(of: record, over: version ?? .none, now: time.milliseconds)
            guard fate == .written else { return fate }
            let restore = CollectionRestore(key: key, value: record.value, session: session, transfer: transfer)
            let isWritten = try await restore.run(replacing: version) {
                record.deadline == 0 ? nil : record.deadline - min(record.deadline, time.milliseconds)
            }
            if isWritten { return version?.isNone == false ? .overwrites : .written }
        }
    }

    private func each(_ records: [Record], limit: Int, _ body: @escaping @Sendable (Record) async throws -> Fate)
        async throws -> [Outcome]
    {
        try await records.concurrentMap(limit: limit) { record -> Outcome in
            do throws(CommandFailure) {
                let fate = try await transfer.retry { try await body(record) }
                transfer.advance(records: 1, bytes: record.key.count + record.value.count)
                return (record, .success(fate))
            } catch {
                guard error.isAboutKey else { throw error }
                return (record, .failure(error))
            }
        }
    }
}
