package import KVCore
package import KVDiskLog
import KVMetadata
package import KVOperations
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// Copies a snapshot of each shard of a running cluster into a directory.
package struct Backup {
    /// Returns the positions that the rounds have reached. A member may give a later snapshot a lower position if no
    /// record lies between the two, and the next round would then not seem to continue this backup.
    package var earlierPositions: @Sendable () -> [Version] = { [] }

    private let session: any TransferSession
    private let transfer: Transfer
    private let stale: Bool

    /// - Parameter staleAllowed: whether to copy shards that cannot commit. The backup is then doubtful.
    package init(_ session: any TransferSession, _ transfer: Transfer, staleAllowed: Bool) {
        self.session = session
        self.transfer = transfer
        stale = staleAllowed
    }

    /// Writes the backup into a new or empty directory, or over an unfinished backup of the same cluster.
    /// - Parameters:
    ///   - keep: if it is set, the directory holds a `BackupSeries`, in which so many backups stay.
    ///   - log: receives a line about each backup that is deleted early, and other warnings.
    package func take(into directory: String, keeping keep: Int?, log: @escaping @Sendable (String) -> Void)
        async throws(CommandFailure) -> FinishedBackup
    {
        guard let keep else { return try await write(to: directory) }
        let series = try BackupSeries(directory)
        let cluster = try await transfer.retry { try await ShardReader(session).clusterName() }
        let time = await ClusterTime(session)
        let volume = BackupVolume(series.path)
        let retention = BackupRetention(series, of: cluster, on: volume, keep: keep, time: time, log: log)
        var backup = try await add(to: retention, as: .scheduled)
        backup.window = (retention.windowStart(of: retention.entries), retention.isShort, retention.isTight)
        return backup
    }

    func add(to retention: BackupRetention, as kind: BackupSeries.Kind) async throws(CommandFailure) -> FinishedBackup {
        let path = retention.series.unfinishedPath
        let volume = retention.volume
        // A failed backup must release its space.
        defer { try? retention.series.discardUnfinished() }
        var backup = try await write(to: path) {
            try FileDisk(path: path, creates: true)
        } space: {
            status,
            map throws(CommandFailure) in
            retention.update(from: status, map)
            // Do not give up any history for a backup that clearly cannot fit.
            if retention.obtainableBytes < volume.dataBytes / 2 { throw retention.shortage }
            return BackupWriter.Space(segmentBytes: volume.segmentBytes) { bytes throws(CommandFailure) in
                guard try retention.makeRoom(for: bytes) else { throw retention.shortage }
            }
        }
        let label = backup.label
        guard label.cluster == retention.cluster else {
            throw CommandFailure("cluster \(retention.cluster) was replaced during the backup: run it again")
        }
        backup.path = try await CommandFailure.catching {
            try await offload { try retention.add(label, as: label.isDoubtful ? .doubtful : kind) }
        }
        return backup
    }

    private func write(to path: String) async throws(CommandFailure) -> FinishedBackup {
        try await write(to: path) {
            try FileDisk(path: path, creates: true)
        } space: { status, map in
            let volume = BackupVolume(path)
            volume.update(from: status, map)
            return BackupWriter.Space(segmentBytes: volume.segmentBytes) { bytes throws(CommandFailure) in
                guard volume.availableBytes < bytes else { return }
                let remaining = max(0, volume.dataBytes - BackupVolume.bytes(at: path)) + bytes
                throw volume.shortage(of: remaining - volume.availableBytes, for: "the backup")
            }
        }
    }

    /// Writes a backup to a simulated disk. The files are small, because preallocating them there takes memory.
    /// - Parameter open: opens the directory, once the cluster has answered.
    package func write(to path: String, open: () throws -> any Disk) async throws(CommandFailure) -> FinishedBackup {
        try await write(to: path, open: open) { _, _ in BackupWriter.Space(segmentBytes: 1 << 20) { _ in } }
    }

    private func write(
        to path: String,
        open: () throws -> any Disk,
        space: (ClusterStatus, ShardMap) throws(CommandFailure) -> BackupWriter.Space
    ) async throws(CommandFailure) -> FinishedBackup {
        let (map, cluster) = try await transfer.persist { _ throws(CommandFailure) in
            let reader = try await ShardReader(session)
            return (reader.map, try await reader.clusterName())
        }
        let time = await ClusterTime(session)
        var label = BackupLabel(cluster: cluster, takenAt: CalendarTime(milliseconds: time.milliseconds))
        let earlier = earlierPositions()
        let disk: any Disk
        do { disk = try open() } catch { throw CommandFailure("can't write a backup to \(path): \(error)") }
        let before = await session.status(of: map)
        let backup = try BackupWriter(
            path,
            on: disk,
            space: space(before, map),
            label: label,
            routing: map.routing,
            time: time
        )
        let copies = try await copyWithStableLayouts(map, status: before, to: backup)
        label.positions = copies.map(\.position)
        for (index, position) in zip(copies.indices, earlier) where !copies[index].position.isNone {
            label.positions[index] = max(position, copies[index].position)
        }
        label.endedAt = CalendarTime(milliseconds: time.milliseconds)
        var doubt = FinishedBackup.Doubt?.some(.staleReads)
        if !stale {
            // A loss also counts if it was acknowledged meanwhile, because some shards were read before the repair.
            let losses = try await losses(of: cluster, map)
            doubt = before.reportsLoss || losses.isReported ? .reportedLoss : nil
            label.lastLosses = map.shards.map(losses.lastLoss)
        }
        label.isDoubtful = doubt != nil
        try backup.finish(label, databases: before.settings.map(DatabaseSettings.init))
        let count = copies.reduce(0) { $0 + $1.recordCount }
        return FinishedBackup(path: path, label: label, recordCount: count, doubt: doubt)
    }

    /// - Throws: if the cluster was replaced during the backup.
    private func losses(of cluster: String, _ map: ShardMap) async throws(CommandFailure) -> ClusterLosses {
        let status = try await transfer.persist { _ throws(CommandFailure) -> ClusterStatus in
            let status = await session.status(of: map)
            guard status.statuses.isEmpty else { return status }
            var failure = CommandFailure("UNAVAILABLE: no node reports whether the cluster has lost records")
            failure.isTransient = true
            throw failure
        }
        if !status.statuses.contains(where: { $0.cluster == cluster }) {
            throw CommandFailure("cluster \(cluster) was replaced during the backup: run it again")
        }
        return ClusterLosses(status)
    }

    private struct CopiedShard {
        var recordCount = 0
        var position = ShardReader.beginning
        /// The version of the newest record that makes a Redis database sharded.
        var layoutVersion = Version.none
    }

    /// Copies all shards, and does so again if a database has become sharded meanwhile. The shards that were read first
    /// could lack its keys (rule M5 of docs/internals/change-capture.md).
    private func copyWithStableLayouts(_ map: ShardMap, status: ClusterStatus, to backup: BackupWriter)
        async throws(CommandFailure)
        -> [CopiedShard]
    {
        let reports = status.statuses.flatMap(\.shards)
        let newest = Dictionary(reports.map { ($0.shard, $0.lastVersion) }, uniquingKeysWith: max)
        var known = map.shards.map { newest[$0] ?? .none }
        while true {
            let copies = try await copyAll(map, to: backup)
            if zip(copies, known).allSatisfy({ $0.layoutVersion <= $1 }) { return copies }
            known = copies.map(\.layoutVersion)
            map.shards.forEach(backup.erase)
        }
    }

    private func copyAll(_ map: ShardMap, to backup: BackupWriter) async throws(CommandFailure) -> [CopiedShard] {
        var copies = map.shards.map { _ in CopiedShard() }
        for shard in map.shards where !map.members(of: shard).isEmpty {
            do throws(CommandFailure) { copies[shard - 1] = try await copy(shard, to: backup) } catch {
                // Another run would be denied in the same way.
                if backup.hasFailed || error.isAboutKey { throw error }
                let advice =
                    stale
                    ? ". If the shard has no in-sync replica, stop a node and copy its data directory instead"
                    : ", with --stale if the shard has too few in-sync replicas or disks"
                throw CommandFailure("\(error.message); the backup is unfinished: run it again\(advice)")
            }
            transfer.reach(Double(shard) / Double(map.numShards))
        }
        return copies
    }

    /// Copies one shard. If the shard moves or its node exits midway, the copy restarts from a new snapshot.
    private func copy(_ shard: Int, to backup: BackupWriter) async throws(CommandFailure) -> CopiedShard {
        var mostRead = 0
        return try await transfer.persist { factor throws(CommandFailure) in
            var session = session
            session.timeouts.chosen = session.timeouts.read * factor
            var count = 0
            var layoutVersion = Version.none
            var hasBegun = false
            do throws(CommandFailure) {
                let reader = try await ShardReader(session)
                let position = try await reader.read(shard, asSnapshot: true, staleAllowed: stale) {
                    page throws(CommandFailure) in
                    let records = page.filter { !$0.isMessage }
                    hasBegun = true
                    try backup.append(records)
                    count += records.count
                    layoutVersion = max(layoutVersion, records.layoutVersion)
                    // Records that an earlier attempt had already read do not count as progress.
                    guard count > mostRead || mostRead == 0 else { return }
                    let bytes = records.reduce(0) { $0 + $1.key.count + $1.value.count }
                    transfer.advance(records: count - exchange(&mostRead, with: count), bytes: bytes)
                }
                return CopiedShard(recordCount: count, position: position, layoutVersion: layoutVersion)
            } catch {
                guard hasBegun, !backup.hasFailed else { throw error }
                // The node failed midway, so it may have lost the shard or its snapshot. Discard the partial copy, and
                // retry.
                backup.erase(shard)
                var failure = error
                failure.isTransient = true
                throw failure
            }
        }
    }
}
