import KVCore
import KVMetadata
import KVOperations
import KVRedisKeys
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// Finds the keys that a cluster has although they are deleted in an archive, for a restore that is no `Repair` (rule
/// B4 of docs/internals/change-capture.md).
///
/// It joins the cluster's keys with those of the archive. Both are partitioned by hash, so memory use is bounded.
final class LostDeletes {
    private struct Archived: BitwiseCopyable {
        enum Kind: BitwiseCopyable { case live, expired, deleted }

        let key: KeyDigest
        let version: Version
        let kind: Kind
    }

    /// The time by which values count as expired, in milliseconds since 1970.
    let now: UInt64

    private let archive: SurveyedArchive
    private let session: any TransferSession
    private let transfer: Transfer
    private let routing: KeyRouting
    private let isSameCluster: Bool
    private let protectedDatabases: [Int]
    /// The positions at which the archive is known to have all keys of each shard, or nil.
    private let completePositions: [Version]?
    private let clusterKeys: SpillBuckets<Version>
    private let archivedKeys: SpillBuckets<Archived>
    private var hasClusterKeys = false
    private var shardedInCluster: [Int: Bool] = [:]
    /// The greatest version that the archive knows of each shard.
    private var horizons: [Int: Version] = [:]

    /// - Throws: if the cluster does not answer.
    init(_ archive: SurveyedArchive, _ session: any TransferSession, _ transfer: Transfer) async throws {
        let status = try await session.statusOfAllShards(transfer)
        let map = status.map
        now = await ClusterTime(session).milliseconds
        self.archive = archive
        self.session = session
        self.transfer = transfer
        routing = map.routing
        isSameCluster = archive.survey.clusters == Set(status.statuses.map(\.cluster))
        protectedDatabases = status.settings?.protectedDatabases ?? []
        completePositions = archive.completePositions(for: map.routing)
        let keyCount = status.statuses.flatMap(\.shards).reduce(0) { $0 + Int($1.keys) }
        let entryCount = keyCount + archive.survey.recordCount
        let bucketCount = entryCount / NewestRecords.bucketSize + 1
        clusterKeys = SpillBuckets(count: bucketCount)
        archivedKeys = SpillBuckets(count: bucketCount)
    }

    var bucketCount: Int { clusterKeys.count }

    /// Reads the selected keys of the cluster and of the archive. It changes nothing.
    /// - Returns: false if the token may not list all selected keys.
    func load(_ layout: RestoreLayout) async throws -> Bool {
        var isPermitted = true
        for prefix in layout.recordPrefixes(of: archive.selection) {
            do throws(CommandFailure) { try await scan(prefix) } catch {
                guard error.isAboutKey else { throw error }
                isPermitted = false
            }
        }
        if hasClusterKeys { try await readArchive(layout) }
        return isPermitted
    }

    /// Compares the keys of one bucket. Call it once for each bucket, after `load`.
    /// - Throws: if a temporary file has failed.
    func findings(in bucket: Int) throws(CommandFailure) -> [DeleteFinding] {
        var archived: [KeyDigest: Archived] = [:]
        try archivedKeys.drain(bucket) { entry, _ in
            // A value from the other layout takes precedence over a tombstone.
            if archived[entry.key]?.kind != .live { archived[entry.key] = entry }
        }
        var findings: [DeleteFinding] = []
        // A scan repeats keys after a failover.
        var found: Set<KeyDigest> = []
        try clusterKeys.drain(bucket) { version, key in
            let digest = KeyDigest(key)
            guard let verdict = verdict(on: key, version, archived[digest]), found.insert(digest).inserted else {
                return
            }
            findings.append(DeleteFinding(key: Array(key), version: version, verdict: verdict))
        }
        return findings
    }

    private func verdict(on key: UnsafeRawBufferPointer, _ version: Version, _ archived: Archived?) -> DeleteFinding
        .Verdict?
    {
        guard archived?.kind != .live, case .key(let userKey) = RecordRole(ofRecord: key) else { return nil }
        guard isSameCluster else { return archived?.kind == .expired ? nil : .newer }
        var deletion = DeleteFinding.Verdict.delete
        var isSharded = false
        var wasSharded = false
        if let database = userKey.database {
            if protectedDatabases.contains(database) { deletion = .protected(database: database) }
            isSharded = shardedInCluster[database] == true
            wasSharded = archive.survey.layouts.declared.contains(database)
        }
        // Sharding leaves tombstones for the unsharded records of keys that still exist.
        if let archived, isSharded || !wasSharded {
            if version < archived.version { return deletion }
            return archived.kind == .deleted && version > archived.version ? .newer : nil
        }
        let shard = routing.shard(of: key)
        if isSharded != wasSharded, !archive.backups.isEmpty { return .undecided }
        if let completePositions, version <= completePositions[shard - 1] { return deletion }
        // Saved writes are only the last changes of a shard, so they lack most keys.
        if archive.survey.directories.allSatisfy(\.hasSavedWrites) { return nil }
        guard let horizon = horizons[shard] else { return archive.backups.isEmpty ? nil : .undecided }
        if version <= horizon { return .undecided }
        // A quarantined copy has no position, and the deletes that followed its newest record have left no trace.
        if archive.backups.isEmpty, version.view == horizon.view { return .undecided }
        // A recovery starts a new view, so nothing was lost between two versions of the same view.
        return version.view == horizon.view && completePositions != nil ? nil : .newer
    }

    private func scan(_ prefix: [UInt8]) async throws(CommandFailure) {
        try await session.scan(ScanRequest(prefix: prefix, keysOnly: true, anyLayout: true), transfer) { item in
            guard archive.selection.includes(record: item.key), case .key(let key) = RecordRole(ofRecord: item.key)
            else { return }
            if let database = key.database {
                // Records in the other layout belong to an unfinished `shardkv redis shard`.
                let isSharded = try await isShardedInCluster(database)
                guard RedisKey(key.name, database: database, isSharded: isSharded).record == item.key else { return }
            }
            let digest = item.key.withUnsafeBytes(KeyDigest.init)
            clusterKeys.append(item.version, item.key, to: digest.bucket(of: bucketCount))
            hasClusterKeys = true
        }
    }

    private func isShardedInCluster(_ number: Int) async throws -> Bool {
        if let known = shardedInCluster[number] { return known }
        let database = RedisDatabase(number, in: session)
        let isSharded = try await transfer.retry { try await database.isSharded() } == true
        shardedInCluster[number] = isSharded
        return isSharded
    }

    private func readArchive(_ layout: RestoreLayout) async throws {
        for (shard, position) in zip(1..., archive.positions) where !position.isNone { horizons[shard] = position }
        var batches = archive.keys()
        while let batch = try await batches.next() {
            for record in batch.records {
                let shard = record.key.withUnsafeBytes(routing.shard(of:))
                horizons[shard] = max(horizons[shard] ?? .none, record.version)
                var key = record.key
                if !record.isDeleted, case .key(let placed) = layout.place(record) { key = placed }
                let entry = Archived(
                    key: key.withUnsafeBytes(KeyDigest.init),
                    version: key == record.key ? record.version : .none,
                    kind: record.isDeleted ? .deleted : record.hasExpired(at: now) ? .expired : .live
                )
                archivedKeys.append(entry, to: entry.key.bucket(of: bucketCount))
            }
            transfer.advance()
        }
    }
}
