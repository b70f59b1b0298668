import KVCore
package import KVDiskLog
import KVMetadata
import KVOperations
import KVShardMap

/// The full and incremental backups that a restore was given. It has read only their labels.
package struct BackupSet: Sendable {
    struct Full: Sendable {
        let path: String
        var label: BackupLabel
        let open: @Sendable () throws(CommandFailure) -> RecordArchive
    }

    private(set) var fullBackups: [Full] = []
    /// The oldest comes first.
    private(set) var rounds: [IncrementalBackup] = []
    /// The times of the rounds whose beginning is damaged.
    private(set) var unreadableRounds: [UInt64] = []
    /// The folder of a series, or nil if the backups were named one by one.
    private(set) var folder: IncrementalBackupFolder?
    /// The directories that are no dated backups of the cluster.
    private(set) var otherPaths: [String] = []

    /// - Parameter directories: a series, or backups and data directories.
    package init(_ directories: [String]) {
        let entries = directories.count == 1 ? BackupSeries.entries(in: directories[0]) : []
        for path in entries.isEmpty ? directories : entries.map(\.path) {
            guard let replay = try? LogReplay(disk: FileDisk(reading: path), identity: nil),
                var label = BackupLabel(cluster: replay.report.identity.cluster, notes: replay.peekAtNotes())
            else {
                if entries.isEmpty { otherPaths.append(path) }
                continue
            }
            if entries.contains(where: { $0.path == path && $0.kind == .doubtful }) { label.isDoubtful = true }
            // A backup with --stale counts only if it is named.
            if !entries.isEmpty, label.isDoubtful, label.positions.allSatisfy(\.isNone) { continue }
            fullBackups.append(
                Full(path: path, label: label) { () throws(CommandFailure) in try RecordArchive([path]) }
            )
        }
        if !entries.isEmpty, let disk = try? FileDisk(reading: directories[0]) { readRounds(on: disk) }
    }

    /// A series whose backups are small enough to be read in the caller's thread.
    package init(_ backups: [(label: BackupLabel, disk: any Disk)], rounds: any Disk) {
        fullBackups = backups.map { label, disk in
            Full(path: "the backup", label: label) { RecordArchive(disk, selecting: KeySelection()) }
        }
        readRounds(on: rounds)
    }

    private mutating func readRounds(on disk: any Disk) {
        let folder = IncrementalBackupFolder(disk)
        for time in folder.times {
            if let round = try? folder.incremental(time) { rounds.append(round) } else { unreadableRounds.append(time) }
        }
        self.folder = folder
    }

    /// Leaves out the backups of other clusters.
    mutating func keepOnly(cluster: String, shardCount: Int) {
        if folder == nil { otherPaths += fullBackups.filter { $0.label.cluster != cluster }.map(\.path) }
        fullBackups.removeAll { $0.label.cluster != cluster }
        rounds.removeAll { $0.cluster != cluster || $0.pieces.count != shardCount }
    }

    /// Leaves out what a restore to this time does not read.
    mutating func keepOnly(through time: UInt64) {
        fullBackups = fullBackups.filter { ($0.label.endedAt ?? $0.label.takenAt).milliseconds <= time }.suffix(1)
        rounds.removeAll { $0.ended > time || $0.ended < fullBackups.last?.label.takenAt.milliseconds ?? 0 }
    }

    /// The position of a shard in each full backup, and then in each round.
    func positions(of shard: Int) -> [Version] {
        fullBackups.map { $0.label.position(of: shard) } + rounds.map { $0.pieces[shard - 1].position }
    }

    /// Gives each full backup that has recorded no positions the versions of its newest records instead.
    /// - Returns: the indices of those backups.
    mutating func estimatePositions(by routing: KeyRouting) throws(CommandFailure) -> Set<Int> {
        let indices = fullBackups.indices.filter { fullBackups[$0].label.positions.allSatisfy(\.isNone) }
        for index in indices {
            let archive = try fullBackups[index].open()
            var positions = [Version](repeating: .none, count: routing.shardCount)
            try archive.readAgain(0, archive.read()) { entry, key, _ in
                let shard = routing.shard(of: key)
                positions[shard - 1] = max(positions[shard - 1], entry.version)
            }
            fullBackups[index].label.positions = positions
        }
        return Set(indices)
    }

    /// Throws if the cluster may have given out the backups' versions again, so that a later write would seem older.
    /// That happens if its registry and its newest disks are lost while the clocks are behind (R19).
    func requireComparableVersions(with losses: ClusterLosses) throws(CommandFailure) {
        for (shard, known) in losses.shards.sorted(by: { $0.key < $1.key }) {
            let full = fullBackups.first { backup in
                let view = backup.label.position(of: shard).view
                let lastLoss = backup.label.lastLoss(of: shard)
                return view > known.view
                    || known.ranges.contains { range in
                        let isEarlier =
                            lastLoss > 0 ? lastLoss < range.view : range.isReported && !backup.label.isDoubtful
                        return isEarlier && view >= range.view
                    }
            }
            // The changes in a round never reach across a recovery.
            let round = rounds.first { round in
                let piece = round.pieces[shard - 1]
                return piece.position.view > known.view
                    || known.ranges.contains { $0.follows(piece.since) && piece.position.view >= $0.view }
            }
            guard let name = full?.path ?? round.map({ IncrementalBackup.fileName(endedAt: $0.ended) }) else {
                continue
            }
            throw CommandFailure(
                "nothing was changed: \(name) has versions of shard \(shard) that are not below those with which the "
                    + "shard has resumed, because the hosts' clocks were wrong. So --if-older cannot tell later writes "
                    + "from lost ones. Correct the clocks. --if-absent restores the missing keys, including those that "
                    + "were deleted since"
            )
        }
    }
}
