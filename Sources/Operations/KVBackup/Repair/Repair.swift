import KVCore
import KVDiskLog
import KVMetadata
package import KVOperations
import KVRedisKeys
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// Applies the backed-up writes and deletes that a cluster has lost, and changes no other key (rules B7 to B9 of
/// docs/internals/change-capture.md).
package struct Repair: RestoreJob {
    package var listener = RestoreListener()

    private let plan: RepairPlan
    private let status: ClusterStatus
    private let session: any TransferSession
    private let selection: KeySelection
    private let allowsDamage: Bool

    /// The only selected database, if it is to keep its layout.
    package var into: Int?

    /// Finds the backups of each lost range. It changes nothing.
    /// - Parameter time: the time that `--at` has chosen. Such a restore is no repair, but compares versions too.
    /// - Returns: nil unless the backups are the cluster's own, and began before a loss.
    /// - Throws: if the backups' versions cannot be compared with the cluster's, or a node is too old to tell.
    package init?(
        from backups: BackupSet,
        at time: CalendarTime? = nil,
        in session: any TransferSession,
        selecting selection: KeySelection,
        allowsDamage: Bool,
        _ transfer: Transfer
    ) async throws(CommandFailure) {
        guard !backups.fullBackups.isEmpty else { return nil }
        let status = try await session.statusOfAllShards(transfer)
        let losses = ClusterLosses(status)
        var backups = backups
        backups.keepOnly(cluster: status.statuses[0].cluster, shardCount: status.map.numShards)
        if let time { backups.keepOnly(through: time.milliseconds) }
        guard !backups.fullBackups.isEmpty else { return nil }
        try backups.requireComparableVersions(with: losses)
        guard time == nil else { return nil }
        guard losses.olderNodes.isEmpty else {
            throw CommandFailure(
                "nothing was changed: the release on \(losses.olderNodes.listed) does not report which writes the "
                    + "cluster has lost. Finish the upgrade, and run the command again"
            )
        }
        guard let plan = try RepairPlan(backups, losses, routing: status.map.routing, allowsDamage: allowsDamage) else {
            return nil
        }
        if let other = backups.otherPaths.first {
            throw CommandFailure(
                "nothing was changed: the backups can repair a loss, but \(other) is no backup of this cluster: "
                    + "restore it with a command of its own"
            )
        }
        self.plan = plan
        self.status = status
        self.session = session
        self.selection = selection
        self.allowsDamage = allowsDamage
    }

    /// The shards that the repair may change, in ascending order.
    package var shards: [Int] { plan.parts.keys.sorted() }

    /// The damaged files that the repair does without.
    package var warnings: [String] { plan.warnings }

    /// Why lost writes may stay lost although backups ran.
    package var faults: [String] {
        var faults: [String] = []
        if !plan.shardsWithHoles.isEmpty, !allowsDamage {
            faults.append(
                "the backups have a hole in the lost range of \(plan.shardsWithHoles.listedShards), which got no "
                    + "write: use a complete copy of the backups, or add --allow-damage to restore what these have"
            )
        }
        if !plan.unreachedShards.isEmpty {
            faults.append(
                "the backups end before the lost range of \(plan.unreachedShards.listedShards), so they have none of "
                    + "its writes: use later backups, if there are any"
            )
        }
        return faults
    }

    package func run(_ transfer: Transfer) async throws(CommandFailure) -> RestoreCounts {
        try await CommandFailure.catching { try await repair(isDryRun: false, transfer) }
    }

    package func forecast(_ transfer: Transfer) async throws(CommandFailure) -> RestoreCounts {
        try await CommandFailure.catching { try await repair(isDryRun: true, transfer) }
    }

    private func repair(isDryRun: Bool, _ transfer: Transfer) async throws -> RestoreCounts {
        let writer = await RecordWriter(session, transfer, rule: .ifOlder, routing: plan.routing)
        var tally = RestoreTally(writer, listener, rule: .ifOlder, isDryRun: isDryRun)
        guard let firstShard = shards.first else { return tally.counts }
        let time = await ClusterTime(session)
        let sizes = status.newestViews.filter { plan.parts[$0.key] != nil }.values
        let keyCount = sizes.reduce(0) { $0 + Int($1.keys + $1.tombstones) }
        let join = try RepairJoin(plan, selecting: selection, keyCount: keyCount, now: time.milliseconds)
        transfer.advance()
        if let change = join.lastChange {
            listener.onNote(
                "the last backed-up change in the lost range was made before \(CalendarTime(milliseconds: change).text)"
            )
        }
        let layout = try await layout(for: join, transfer)
        if !isDryRun {
            try await layout.requirePermission(transfer)
            try await session.announceRestore(at: firstShard, transfer)
            try await layout.shardDatabases(in: session, transfer)
        }
        for prefix in layout.recordPrefixes(of: selection) {
            let request = ScanRequest(prefix: prefix, keysOnly: true, anyLayout: true, withDeleted: true)
            try await session.scan(request, transfer) { item in
                guard selection.includes(record: item.key), case .key = RecordRole(ofRecord: item.key) else { return }
                if !layout.isStranded(item.key) {
                    join.add(item, as: layout.archivedKey(of: item.key), at: time.milliseconds)
                }
            }
        }
        guard join.hasSelectedKeys || selection.isEverything else {
            throw CommandFailure(
                "no key matches in the shards with a loss: check --prefix, and for Redis keys --database",
                exitCode: 1
            )
        }
        // Deletes come before the values, so that they free memory for them.
        for bucket in 0..<join.bucketCount { try await tally.apply(join.decide(bucket)) }
        try await restoreValues(join.actions, layout, &tally, transfer)
        try await restoreCollections(join, layout, &tally, transfer)
        guard !isDryRun else { return tally.counts }
        try await transfer.retry { try await layout.confirm(in: session) }
        if selection.isEverything {
            try await record(shards.filter { allowsDamage || !tally.failedShards.contains($0) }, transfer)
        }
        return tally.counts
    }

    /// Whether the cluster shows that a database was sharded in the lost ranges, if it had keys there.
    private func wasSharded(_ number: Int, _ transfer: Transfer) async throws(CommandFailure) -> Bool {
        guard try await transfer.retry({ try await RedisDatabase(number, in: session).isSharded() }) == true else {
            return false
        }
        // The unsharded keys share a shard with the layout record.
        let key = DatabaseLayout.key(of: number)
        guard let parts = plan.parts[key.withUnsafeBytes(plan.routing.shard(of:))] else { return true }
        // A token for some of the keys may not read that record.
        let record = try? await transfer.retry { try await session.get(GetRequest(key: key, metadataOnly: true)) }
        return parts.contains { $0.range.follows(record?.version ?? .none) }
    }

    private func layout(for join: RepairJoin, _ transfer: Transfer) async throws(CommandFailure) -> RestoreLayout {
        var sharded = join.shardedDatabases.union(plan.shardedDatabases)
        let databases = join.databases.union(selection.namedDatabases)
        for number in databases.subtracting(sharded) where try await wasSharded(number, transfer) {
            sharded.insert(number)
        }
        let archived = ArchivedLayouts(sharded: sharded)
        let layout = try await transfer.persist { _ throws(CommandFailure) in
            try await RestoreLayout(archived, databases, selection, in: session, into: into, transfer)
        }
        for database in layout.databasesToShard { listener.noteSharding(of: database.number) }
        return layout
    }

    private func restoreValues(
        _ actions: RepairJoin.Actions,
        _ layout: RestoreLayout,
        _ tally: inout RestoreTally,
        _ transfer: Transfer
    ) async throws {
        let recordCount = Double(plan.recordCount)
        var batches = RecordBatches(readsAhead: plan.readsAhead) { [plan] add throws(CommandFailure) in
            try plan.read { found, source in
                let action = actions[source.ordinal]
                guard action != .skip, TreeName(ofHead: found.value, at: found.key) == nil else { return }
                var record = RecordArchive.Record(found)
                record.repairAction = action
                add(record, Double(source.ordinal + 1) / recordCount)
            }
            return []
        }
        while let batch = try await batches.next() {
            try await restore(batch.records, layout, &tally)
            transfer.reach(batch.fraction)
        }
    }

    private func restoreCollections(
        _ join: RepairJoin,
        _ layout: RestoreLayout,
        _ tally: inout RestoreTally,
        _ transfer: Transfer
    ) async throws {
        let collections = try await RepairedCollections(plan, join, session, transfer)
        var incomplete = collections.unknownKeys
        for bucket in 0..<collections.records.bucketCount {
            var records: [RecordArchive.Record] = []
            incomplete += try collections.records.join(bucket) { records.append($0) }
            for index in records.indices { records[index].repairAction = collections.actions[records[index].key] }
            try await restore(records, layout, &tally)
        }
        for key in incomplete {
            if collections.actions[key] == .report {
                await tally.note(.newer, key)
            } else {
                tally.fail(key, "the backups lack some pages of this large collection")
            }
        }
    }

    private func restore(_ records: [RecordArchive.Record], _ layout: RestoreLayout, _ tally: inout RestoreTally)
        async throws
    {
        var values: [RecordArchive.Record] = []
        for var record in records {
            guard case .key(let key) = layout.place(record), !layout.isStranded(key) else {
                tally.fail(record.key, "it was written in another layout of its database")
                continue
            }
            if record.repairAction == .report {
                await tally.note(.newer, key, value: record.value)
                continue
            }
            // Versions can be compared only within one shard.
            if key != record.key { record.version = .none }
            record.key = key
            values.append(record)
        }
        try await tally.write(values)
    }

    private func record(_ shards: [Int], _ transfer: Transfer) async throws {
        let losses = ClusterLosses(status)
        _ = try await shards.concurrentMap(limit: 64) { shard in
            let ranges = plan.parts[shard]?.map { LostRange(view: $0.range.view, repairedThrough: $0.end) } ?? []
            let request = RaiseVersionsRequest(shard: shard, repaired: ranges, lastLoss: losses.lastLoss(of: shard))
            do throws(CommandFailure) { try await session.raiseVersions(request, transfer) } catch {
                throw CommandFailure("\(error); the repair is unfinished: see shardkv status, and run it again")
            }
        }
    }
}
