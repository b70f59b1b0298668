import KVCluster
package import KVDiskLog
package import KVOperations
import KVSharding
import KVStatus
import KVWire
import ShardKV

/// Copies a snapshot of each shard of a running cluster into a directory.
package struct Backup {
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
    /// - Parameter keep: if it is set, the directory holds a `BackupSeries`, in which so many backups stay.
    package func take(into directory: String, keeping keep: Int?) async throws(CommandFailure) -> FinishedBackup {
        guard let keep else { return try await write(to: directory) }
        let series = try BackupSeries(directory)
        do throws(CommandFailure) {
            var backup = try await write(to: series.unfinishedPath)
            backup.path = try series.add(backup.label, isDoubtful: backup.doubt != nil, keeping: keep)
            return backup
        } catch {
            // The failed backup may have filled a disk that a node shares.
            try? series.discardUnfinished()
            throw error
        }
    }

    private func write(to path: String) async throws(CommandFailure) -> FinishedBackup {
        try await write(to: path) { try FileDisk(path: path, creates: true) }
    }

    /// - Parameter open: opens the directory, once the cluster has answered.
    package func write(to path: String, open: () throws -> any Disk) async throws(CommandFailure) -> FinishedBackup {
        let (map, cluster) = try await transfer.persist { _ throws(CommandFailure) in
            let reader = try await ShardReader(session)
            return (reader.map, try await clusterName(reader))
        }
        let time = await ClusterTime(session)
        let label = BackupLabel(cluster: cluster, takenAt: CalendarTime(milliseconds: time.milliseconds))
        let backup = try BackupWriter(path, label: label, routing: map.routing, time: time, open: open)
        var count = 0
        for shard in map.shards where !map.members(of: shard).isEmpty {
            do throws(CommandFailure) { count += try await copy(shard, to: backup) } catch {
                let advice =
                    stale
                    ? ". If the shard has no member, stop a node and copy its data directory instead"
                    : ", with --stale if the shard has too few members or disks"
                throw CommandFailure("\(error.message); the backup is unfinished: run it again\(advice)")
            }
            transfer.reach(Double(shard) / Double(map.numShards))
        }
        try backup.finish()
        return FinishedBackup(path: path, label: label, recordCount: count, doubt: await doubt(map))
    }

    private func doubt(_ map: ShardMap) async -> FinishedBackup.Doubt? {
        if stale { return .staleReads }
        let status = await session.status(of: map)
        let problems = status.statuses.flatMap(\.problems)
        return problems.contains { $0.kind == Problem.Kind.recordsLost.rawValue } ? .reportedLoss : nil
    }

    /// Copies one shard. If the shard moves or its node exits midway, the copy restarts from a new snapshot.
    /// - Returns: the number of records copied.
    private func copy(_ shard: Int, to backup: BackupWriter) async throws(CommandFailure) -> Int {
        var mostRead = 0
        return try await transfer.persist { factor throws(CommandFailure) in
            var session = session
            session.timeouts.chosen = session.timeouts.read * factor
            var count = 0
            var hasBegun = false
            do throws(CommandFailure) {
                let reader = try await ShardReader(session)
                try await reader.read(shard, asSnapshot: true, staleAllowed: stale) { records throws(CommandFailure) in
                    hasBegun = true
                    try backup.append(records)
                    count += records.count
                    // Records that an earlier attempt had already read do not count as progress.
                    guard count > mostRead || mostRead == 0 else { return }
                    let bytes = records.reduce(0) { $0 + $1.key.count + $1.value.count }
                    transfer.advance(records: count - exchange(&mostRead, with: count), bytes: bytes)
                }
                return count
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

    private func clusterName(_ reader: ShardReader) async throws(CommandFailure) -> String {
        var failure = CommandFailure("UNAVAILABLE: the shard map has no node")
        let timeout = session.timeouts.plain
        for node in reader.map.nodeNames {
            do throws(ShardKVError) {
                return try await session.send(GetStatusRequest(), to: node, timeout: timeout).cluster
            } catch { failure = CommandFailure(error) }
        }
        throw failure
    }
}
