import KVAdmin
import KVCore
import KVMetadata
package import KVOperations
import KVRedisKeys
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// Writes the records of an archive into a running cluster, with their remaining TTLs and with new versions.
///
/// What can be known in advance is checked before the first write. After that, a key that the cluster cannot take is
/// reported, and does not stop the others.
package struct Restore: RestoreJob {
    package var rule: RestoreRule
    package var listener = RestoreListener()

    private let archive: SurveyedArchive
    private let session: any TransferSession
    private let database: Int?

    /// - Parameter database: the Redis database that gets all selected Redis keys, and keeps its layout and settings.
    ///   If it is nil, each key goes into the database that it came from.
    package init(_ archive: SurveyedArchive, into session: any TransferSession, rule: RestoreRule, database: Int? = nil)
    {
        self.archive = archive
        self.session = session
        self.rule = rule
        self.database = database
    }

    package func run(_ transfer: Transfer) async throws(CommandFailure) -> RestoreCounts {
        let layout = try await check(transfer)
        try await layout.requirePermission(transfer)
        let settings = try await CommandFailure.catching { try await missingSettings(transfer) }
        let deletes = try await CommandFailure.catching { try await findLostDeletes(in: layout, transfer) }
        try await CommandFailure.catching { try await raiseVersions(transfer) }
        do {
            try await layout.shardDatabases(in: session, transfer)
            try await apply(
                ChangeSettingsRequest(protect: settings.protect, databaseSlacks: settings.databaseSlacks),
                transfer
            )
            let counts = try await restoreAll(in: layout, deletes, isDryRun: false, transfer)
            // A database that was full would refuse its last keys.
            try await apply(ChangeSettingsRequest(databaseLimits: settings.databaseLimits), transfer)
            try await transfer.retry { try await layout.confirm(in: session) }
            return counts
        } catch {
            throw CommandFailure("\(error); the restore is unfinished: see shardkv status, and run it again with --yes")
        }
    }

    package func forecast(_ transfer: Transfer) async throws(CommandFailure) -> RestoreCounts {
        try await CommandFailure.catching {
            let layout = try await check(transfer)
            _ = try await missingSettings(transfer)
            return try await restoreAll(in: layout, findLostDeletes(in: layout, transfer), isDryRun: true, transfer)
        }
    }

    /// The settings that the archive has for databases that are empty in the cluster.
    private func missingSettings(_ transfer: Transfer) async throws -> ChangeSettingsRequest {
        guard database == nil, let archived = archive.survey.databases else { return ChangeSettingsRequest() }
        let (change, others) = try await archived.missing(in: session, archive.selection, transfer)
        for command in change.databaseCommands { listener.onNote("as in the backup, this restore runs \(command)") }
        for command in others {
            listener.onNote("a database with keys keeps its settings; to use those of the backup, run \(command)")
        }
        return change
    }

    private func apply(_ change: ChangeSettingsRequest, _ transfer: Transfer) async throws(CommandFailure) {
        guard !change.databaseCommands.isEmpty else { return }
        do { try await transfer.retry { try await session.changeSettings(change) } } catch {
            guard error.isAboutKey else { throw error }
            for command in change.databaseCommands {
                listener.onWarning("this token may not change settings; with the permission administer, run \(command)")
            }
        }
    }

    /// Whether the cluster has any key. Throws if the token may not look.
    package static func clusterHasKeys(_ session: any TransferSession, _ transfer: Transfer)
        async throws(CommandFailure) -> Bool
    {
        try await transfer.retry {
            do {
                return try await session.hasRecord(withPrefix: []) { DatabaseLayout.database(controlledBy: $0) == nil }
            } catch let error as ShardKVError where error.code == .permissionDenied {
                throw CommandFailure(
                    "nothing was changed: this token cannot see whether the cluster has keys; add --yes"
                )
            }
        }
    }

    /// Finds out where the records go, and throws if the cluster's size limits or memory are too small for them.
    private func check(_ transfer: Transfer) async throws(CommandFailure) -> RestoreLayout {
        let layout = try await transfer.persist { _ throws(CommandFailure) in
            let databases = Set(archive.survey.selectedDatabases.compactMap(\.self))
            return try await RestoreLayout(
                archive.survey.layouts,
                databases,
                archive.selection,
                in: session,
                into: database,
                transfer
            )
        }
        for database in layout.databasesToShard { listener.noteSharding(of: database.number) }
        var capacity = try await ClusterCapacity(session, transfer)
        capacity.keepsMargin = database != nil
        let survey = archive.survey
        // The survey's figures are upper bounds, so most archives need not be read again.
        if capacity.excess(keyBytes: survey.maxKeyBytes, valueBytes: survey.maxValueBytes) == nil,
            capacity.fitsAnywhere(survey.totalBytes)
        {
            return layout
        }
        let time = await ClusterTime(session)
        var batches = archive.batches(warns: false)
        var oversizedCount = 0
        while let batch = try await batches.next() {
            for record in batch.records where !record.isDeleted && !record.hasExpired(at: time.milliseconds) {
                guard case .key(let key) = layout.place(record) else { continue }
                let valueBytes = record.isJoined ? 0 : record.value.count
                guard let excess = capacity.excess(keyBytes: key.count, valueBytes: valueBytes) else {
                    capacity.add(key: key, valueBytes: record.value.count)
                    continue
                }
                if archive.allowsDamage { continue }
                listener.onFailure("key \(Quoting.excerpt(record: record.key)): \(excess)")
                oversizedCount += 1
            }
        }
        if oversizedCount > 0 {
            throw CommandFailure(
                "nothing was changed: \(oversizedCount) keys exceed the size limits; raise those with "
                    + "shardkv settings, or add --allow-damage to restore the other keys"
            )
        }
        if let shortage = capacity.shortage { throw CommandFailure("nothing was changed: \(shortage)") }
        return layout
    }

    private func raiseVersions(_ transfer: Transfer) async throws {
        let map = try await transfer.retry { try await session.shardMap() }
        // The backup's cluster has gone on after the backup, but its views are no newer than the present time.
        let now = ShardView.leastNumber(wallMilliseconds: await ClusterTime(session).milliseconds)
        let version = max(archive.survey.greatestVersion, Version(view: now, count: 0))
        let shards = map.shards.filter { !map.members(of: $0).isEmpty }
        try await session.raiseVersions(of: shards, above: version, transfer)
        if let shard = shards.first { try await session.announceRestore(at: shard, transfer) }
    }

    /// Returns nil unless the rule applies deletes, and the keys stay in their database.
    private func findLostDeletes(in layout: RestoreLayout, _ transfer: Transfer) async throws -> LostDeletes? {
        guard rule == .ifOlder else { return nil }
        if let database, archive.selection.namedDatabases != [database] { return nil }
        let deletes = try await LostDeletes(archive, session, transfer)
        if try await !deletes.load(layout) {
            listener.onWarning(
                "lost deletes may not have been applied, because this token cannot list the selected keys: run the "
                    + "command again with a token that can read all keys"
            )
        }
        return deletes
    }

    private func restoreAll(in layout: RestoreLayout, _ deletes: LostDeletes?, isDryRun: Bool, _ transfer: Transfer)
        async throws -> RestoreCounts
    {
        let reader = try await transfer.retry { try await ShardReader(session) }
        let cluster = rule == .ifOlder ? try await transfer.retry { try await reader.clusterName() } : ""
        let isOwn = archive.survey.clusters == [cluster]
        let writer = await RecordWriter(session, transfer, rule: rule, routing: reader.map.routing)
        var tally = RestoreTally(writer, listener, rule: rule, isDryRun: isDryRun)
        // Deletes come before the values, so that they free memory for them.
        if let deletes { for bucket in 0..<deletes.bucketCount { try await tally.apply(deletes.findings(in: bucket)) } }
        for number in tally.protectedDatabases.sorted() {
            listener.onWarning(
                "database \(number) is protected, so its lost deletes are not applied: to apply them, run shardkv "
                    + "redis protect \(number) --off, repeat this command, and run shardkv redis protect \(number)"
            )
        }
        var hasSavedDeletes = false
        var batches = archive.batches()
        while let batch = try await batches.next() {
            if batch.records.contains(where: \.isDeleted) { hasSavedDeletes = true }
            var records: [RecordArchive.Record] = []
            for var record in batch.records where !record.isDeleted {
                switch layout.place(record) {
                // `LostDeletes` has treated this value as a delete.
                case .key where record.hasExpired(at: deletes?.now ?? 0): tally.skip()
                case .key(let key):
                    // Versions can be compared only within one shard of one cluster.
                    if !isOwn || key != record.key { record.version = .none }
                    record.key = key
                    record.isStranded = layout.isStranded(key)
                    records.append(record)
                case .nowhere: break
                case .refused(let reason): tally.fail("key \(Quoting.excerpt(record.key)): \(reason)")
                }
            }
            try await tally.write(records)
            for fault in batch.faults { tally.fail(fault) }
            transfer.reach(batch.fraction)
        }
        if hasSavedDeletes, rule != .ifOlder {
            listener.onWarning("the saved writes include deletes, which only a restore with --if-older applies")
        }
        return tally.counts
    }
}
