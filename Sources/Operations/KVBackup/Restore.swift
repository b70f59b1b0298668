import KVAdmin
import KVCore
import KVMetadata
package import KVOperations
import KVShardMap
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

        fileprivate mutating func add(_ fate: RecordWriter.Fate) {
            switch fate {
            case .written, .overwrites: restored += 1
            case .leftOut: skipped += 1
            case .newer: newer? += 1
            }
            if fate == .overwrites { overwritten? += 1 }
        }
    }

    package var rule: RestoreRule
    /// Is told of each key that `RestoreRule.ifOlder` leaves, by the name under which `--prefix` knows it.
    package var onNewer: @Sendable ([UInt8]) -> Void = { _ in }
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
        try await CommandFailure.catching { try await raiseVersions(transfer) }
        do {
            for database in layout.databasesToShard {
                _ = try await DatabaseSharding(database.number, in: session, transfer).run()
            }
            let counts = try await restoreAll(in: layout, isDryRun: false, transfer)
            try await transfer.retry { try await layout.confirm(in: session) }
            return counts
        } catch {
            throw CommandFailure("\(error); the restore is unfinished: see shardkv status, and run it again with --yes")
        }
    }

    /// A dry run: counts what `run` would do, and changes nothing.
    package func forecast(_ transfer: Transfer) async throws(CommandFailure) -> Counts {
        try await CommandFailure.catching { try await restoreAll(in: check(transfer), isDryRun: true, transfer) }
    }

    /// Whether the cluster has any key. Throws if the token may not look.
    package func clusterHasKeys(_ transfer: Transfer) async throws(CommandFailure) -> Bool {
        try await transfer.retry {
            do {
                return try await session.hasKeys(withPrefix: [])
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
            try await RestoreLayout(of: archive, in: session, into: database)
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

    private func restoreAll(in layout: RestoreLayout, isDryRun: Bool, _ transfer: Transfer) async throws -> Counts {
        let reader = try await transfer.retry { try await ShardReader(session) }
        let cluster = rule == .ifOlder ? try await transfer.retry { try await reader.clusterName() } : ""
        let isOwn = archive.survey.clusters == [cluster]
        let writer = await RecordWriter(session, transfer, rule: rule, routing: reader.map.routing)
        var counts = Counts(overwritten: isDryRun ? 0 : nil, newer: rule == .ifOlder ? 0 : nil)
        func fail(_ message: String) {
            report(message)
            counts.failed = (counts.failed ?? 0) + 1
        }
        var batches = archive.batches()
        while let batch = try await batches.next() {
            var records: [RecordArchive.Record] = []
            for var record in batch.records {
                switch layout.place(record) {
                case .key(let key):
                    // Versions can be compared only within one shard of one cluster.
                    if !isOwn || key != record.key { record.version = .none }
                    record.key = key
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
                    onNewer(userKey.qualifiedName)
                    counts.add(.newer)
                case .success(let fate): counts.add(fate)
                }
            }
            batch.faults.forEach(fail)
            transfer.reach(batch.fraction)
        }
        return counts
    }
}
