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
package struct Restore: Sendable {
    /// The numbers of records, as `--json` prints them.
    package struct Counts: Encodable, Sendable {
        package var restored = 0
        package var skipped = 0
        /// How many of the restored records replace a value. Only a dry run has it.
        package var overwritten: Int?
        /// How many keys could not be restored, or nil if there are none.
        package var failed: Int?
        /// How many keys were left because they are newer than the archive's. Only `RestoreRule.ifOlder` has it.
        package var newer: Int?
        /// How many keys were deleted because the cluster had lost their deletes, or nil if there are none.
        package var deleted: Int?
        /// How many such keys were kept because their database is protected, or nil if there are none.
        package var protected: Int?
        /// How many keys were kept because it is unknown whether they were deleted, or nil if there are none.
        package var undecided: Int?

        fileprivate mutating func count(_ notice: KeyNotice) {
            switch notice {
            case .newer: newer? += 1
            case .deleted: deleted = (deleted ?? 0) + 1
            case .protected: protected = (protected ?? 0) + 1
            case .undecided: undecided = (undecided ?? 0) + 1
            case .recreated: restored += 1
            }
        }

        fileprivate mutating func add(_ fate: RecordWriter.Fate) {
            switch fate {
            case .written, .overwrites: restored += 1
            case .leftOut: skipped += 1
            case .newer: newer? += 1
            }
            if fate == .overwrites { overwritten? += 1 }
        }
    }

    /// Why `RestoreRule.ifOlder` reports a key. `Counts` describes the cases.
    package enum KeyNotice: String, Sendable {
        case newer, deleted, protected, undecided
        /// The key was absent. Versions cannot tell whether it was lost, or deleted after the backup.
        case recreated
    }

    package var rule: RestoreRule
    /// Is told of each key that `RestoreRule.ifOlder` keeps, deletes or recreates, by its qualified name.
    package var onKey: @Sendable (KeyNotice, [UInt8]) -> Void = { _, _ in }
    /// Is told why some lost deletes are not applied, and what to do about it.
    package var onWarning: @Sendable (String) -> Void = { _ in }
    /// Is told of each empty database that the restore shards, because the archive has it so.
    package var onSharding: @Sendable (_ database: Int) -> Void = { _ in }

    private let archive: SurveyedArchive
    private let session: any TransferSession
    private let database: Int?
    private let report: @Sendable (String) -> Void

    /// - Parameters:
    ///   - database: the Redis database that gets all selected Redis keys, and keeps its layout. If it is nil, each key
    ///     goes into the database that it came from.
    ///   - report: is told of each key that cannot be restored.
    package init(
        _ archive: SurveyedArchive,
        into session: any TransferSession,
        rule: RestoreRule,
        database: Int? = nil,
        report: @escaping @Sendable (String) -> Void = { _ in }
    ) {
        self.archive = archive
        self.session = session
        self.rule = rule
        self.database = database
        self.report = report
    }

    /// Restores the records. After a failure some may have been written, and it is safe to run it again.
    package func run(_ transfer: Transfer) async throws(CommandFailure) -> Counts {
        let layout = try await check(transfer)
        if let database = layout.databasesToShard.first, try await !database.mayBeSharded(transfer) {
            let number = database.number
            throw CommandFailure(
                "nothing was changed: this restore would shard database \(number), which needs the permissions write "
                    + "and administer; use such a token, or keep the layout with --database \(number) --into \(number)"
            )
        }
        let deletes = try await CommandFailure.catching { try await findLostDeletes(in: layout, transfer) }
        try await CommandFailure.catching { try await raiseVersions(transfer) }
        do {
            for database in layout.databasesToShard {
                _ = try await DatabaseSharding(database.number, in: session, transfer).run()
            }
            let counts = try await restoreAll(in: layout, deletes, isDryRun: false, transfer)
            try await transfer.retry { try await layout.confirm(in: session) }
            return counts
        } catch {
            throw CommandFailure("\(error); the restore is unfinished: see shardkv status, and run it again with --yes")
        }
    }

    /// A dry run: counts what `run` would do, and changes nothing.
    package func forecast(_ transfer: Transfer) async throws(CommandFailure) -> Counts {
        try await CommandFailure.catching {
            let layout = try await check(transfer)
            return try await restoreAll(in: layout, findLostDeletes(in: layout, transfer), isDryRun: true, transfer)
        }
    }

    /// Returns the cluster's name if it reports a loss that no operator has acknowledged.
    /// - Throws: if the shard map cannot be read.
    package static func clusterWithLoss(_ session: any TransferSession, _ transfer: Transfer)
        async throws(CommandFailure) -> String?
    {
        let map = try await transfer.retry { try await session.shardMap() }
        let status = await session.status(of: map)
        return status.reportsLoss ? status.statuses.first?.cluster : nil
    }

    /// Whether the cluster has any key. Throws if the token may not look.
    package func clusterHasKeys(_ transfer: Transfer) async throws(CommandFailure) -> Bool {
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
            try await RestoreLayout(of: archive, in: session, into: database, transfer)
        }
        for database in layout.databasesToShard { onSharding(database.number) }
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
                report("key \(Quoting.excerpt(record: record.key)): \(excess)")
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
        // This call comes last, because one that has to wait for a view is repeated, and would be logged each time.
        guard let shard = shards.first else { return }
        let request = RaiseVersionsRequest(shard: shard, above: version, beginsRestore: true)
        _ = try await transfer.retry { try await session.send(request, toShard: shard, timeout: session.timeouts.read) }
    }

    /// Returns nil unless the rule applies deletes, and the keys stay in their database.
    private func findLostDeletes(in layout: RestoreLayout, _ transfer: Transfer) async throws -> LostDeletes? {
        guard rule == .ifOlder else { return nil }
        if let database, archive.selection.namedDatabases != [database] { return nil }
        let deletes = try await LostDeletes(archive, session, transfer)
        if try await !deletes.load(layout) {
            onWarning(
                "lost deletes may not have been applied, because this token cannot list the selected keys: run the "
                    + "command again with a token that can read all keys"
            )
        }
        return deletes
    }

    /// Deletes come before the values, so that they free memory for them.
    /// - Parameter writer: nil for a dry run.
    private func apply(_ deletes: LostDeletes, with writer: RecordWriter?, to counts: inout Counts) async throws {
        func note(_ notice: KeyNotice, _ key: [UInt8]) {
            counts.count(notice)
            if case .key(let userKey) = RecordRole(ofRecord: key) { onKey(notice, userKey.qualifiedName) }
        }
        var protectedDatabases: Set<Int> = []
        var hasLossBeyondGap = false
        for bucket in 0..<deletes.bucketCount {
            var tombstones: [RecordArchive.Record] = []
            for finding in try deletes.findings(in: bucket) {
                switch finding.verdict {
                case .newer: note(.newer, finding.key)
                case .undecided: note(.undecided, finding.key)
                case .changedBeyondGap:
                    hasLossBeyondGap = true
                    note(.undecided, finding.key)
                case .protected(let database):
                    protectedDatabases.insert(database)
                    note(.protected, finding.key)
                case .delete where writer == nil: note(.deleted, finding.key)
                case .delete:
                    // This version is above the value that was examined, but not above any later one.
                    let version = Version(rawValue: finding.version.rawValue + 1)
                    tombstones.append(
                        .init(key: finding.key, value: [], deadline: 0, version: version, isDeleted: true)
                    )
                }
            }
            guard let writer else { continue }
            for (key, outcome) in try await writer.write(tombstones) {
                switch outcome {
                case .success(let fate): note(fate == .newer ? .newer : .deleted, key)
                case .failure(let failure):
                    report("the delete of key \(Quoting.excerpt(record: key)): \(failure.message)")
                    counts.failed = (counts.failed ?? 0) + 1
                }
            }
        }
        if hasLossBeyondGap {
            onWarning(
                "the backups have a gap before the loss, and the changes after that gap cannot be restored: check "
                    + "the undecided keys; keys that were created after the gap may be missing"
            )
        }
        for number in protectedDatabases.sorted() {
            onWarning(
                "database \(number) is protected, so its lost deletes are not applied: to apply them, run shardkv "
                    + "redis protect \(number) --off, repeat this command, and run shardkv redis protect \(number)"
            )
        }
    }

    private func restoreAll(in layout: RestoreLayout, _ deletes: LostDeletes?, isDryRun: Bool, _ transfer: Transfer)
        async throws -> Counts
    {
        let reader = try await transfer.retry { try await ShardReader(session) }
        let cluster = rule == .ifOlder ? try await transfer.retry { try await reader.clusterName() } : ""
        let isOwn = archive.survey.clusters == [cluster]
        let writer = await RecordWriter(session, transfer, rule: rule, routing: reader.map.routing)
        var counts = Counts(overwritten: isDryRun ? 0 : nil, newer: rule == .ifOlder ? 0 : nil)
        func fail(_ message: String) {
            report(message)
            counts.failed = (counts.failed ?? 0) + 1
        }
        if let deletes { try await apply(deletes, with: isDryRun ? nil : writer, to: &counts) }
        var hasSavedDeletes = false
        var batches = archive.batches()
        while let batch = try await batches.next() {
            if batch.records.contains(where: \.isDeleted) { hasSavedDeletes = true }
            var records: [RecordArchive.Record] = []
            for var record in batch.records where !record.isDeleted {
                switch layout.place(record) {
                // `LostDeletes` has treated this value as a delete.
                case .key where record.hasExpired(at: deletes?.now ?? 0): counts.add(.leftOut)
                case .key(let key):
                    // Versions can be compared only within one shard of one cluster.
                    if !isOwn || key != record.key { record.version = .none }
                    record.key = key
                    record.isStranded = layout.isStranded(key)
                    records.append(record)
                case .nowhere: break
                case .refused(let reason): fail("key \(Quoting.excerpt(record.key)): \(reason)")
                }
            }
            for (key, outcome) in isDryRun ? try await writer.predict(records) : try await writer.write(records) {
                switch outcome {
                case .failure(let failure): fail("key \(Quoting.excerpt(record: key)): \(failure.message)")
                case .success(.newer):
                    // A script is named after its content, so a newer one is no different.
                    guard case .key(let userKey) = RecordRole(ofRecord: key) else {
                        counts.add(.leftOut)
                        continue
                    }
                    onKey(.newer, userKey.qualifiedName)
                    counts.add(.newer)
                case .success(.written) where rule == .ifOlder:
                    if case .key(let userKey) = RecordRole(ofRecord: key) { onKey(.recreated, userKey.qualifiedName) }
                    counts.count(.recreated)
                case .success(let fate): counts.add(fate)
                }
            }
            batch.faults.forEach(fail)
            transfer.reach(batch.fraction)
        }
        if hasSavedDeletes, rule != .ifOlder {
            onWarning("the saved writes include deletes, which only a restore with --if-older applies")
        }
        return counts
    }
}
