import KVDiskLog
import KVMembership
import KVOperations

/// What `shardkv log check` finds in a series of backups. Times are written as `--at` takes them.
package struct SeriesReport: Encodable {
    /// The times that one full backup and its rounds can restore.
    package struct Span: Encodable {
        package let backup: String
        package let cluster: String
        package let from: String
        package let through: String
    }

    /// A run of rounds with unusually many deletes.
    package struct Burst: Encodable {
        /// When the round before it ended.
        package let after: String
        package var deletes: UInt64
        /// That round may have the first deletes of a flush. If it has any, this is when the one before it ended.
        package var perhapsAfter: String?
    }

    package private(set) var spans: [Span] = []
    /// The gaps that a later full backup has ended.
    package private(set) var gaps: [String] = []
    package private(set) var bursts: [Burst] = []
    /// The files that are missing or damaged, and a gap that lasts.
    package private(set) var faults: [String] = []

    /// Reads all files. Returns nil unless the folder holds a series.
    package init?(_ path: String) {
        let entries = BackupSeries.entries(in: path)
        guard !entries.isEmpty, let disk = try? FileDisk(reading: path) else { return nil }
        let incrementals = IncrementalBackupFolder(disk)
        var backups: [(name: String, label: BackupLabel, ended: UInt64)] = []
        for entry in entries {
            do throws(CommandFailure) {
                let label = try entry.verifiedLabel()
                backups.append((entry.name, label, (label.endedAt ?? label.takenAt).milliseconds))
            } catch { faults.append(error.message) }
        }
        for (backup, limit) in zip(backups, backups.dropFirst().map(\.ended) + [.max]) {
            let chain = BackupChain(backup.label, in: incrementals, through: limit, verifies: true)
            let through = Self.text(max(backup.ended, chain.undamagedReach))
            spans.append(
                Span(
                    backup: backup.name,
                    cluster: backup.label.cluster,
                    from: Self.text(backup.ended),
                    through: through
                )
            )
            for fault in chain.faults where !faults.contains(fault) {
                if limit == .max || chain.fileFaults.contains(fault) {
                    faults.append(fault)
                } else {
                    gaps.append(fault)
                }
            }
        }
        findBursts(in: incrementals, since: backups.first?.ended ?? 0)
    }

    /// Sessions expire all the time, so a burst has ten times the deletes of a usual round, and at least a hundred.
    /// - Parameter since: the earliest time that can be restored.
    private mutating func findBursts(in folder: IncrementalBackupFolder, since: UInt64) {
        let incrementals = folder.times.compactMap {
            (try? folder.incremental($0)).map {
                (after: $0.ended > since ? max($0.previous, since) : $0.previous, count: $0.deleteCount)
            }
        }
        guard !incrementals.isEmpty else { return }
        let threshold = max(100, 10 * incrementals.map(\.count).sorted()[(incrementals.count - 1) / 2])
        for (index, incremental) in incrementals.enumerated() where incremental.count >= threshold {
            if index == 0 || incrementals[index - 1].count < threshold {
                let earlier =
                    index > 0 && incrementals[index - 1].count > 0 ? Self.text(incrementals[index - 1].after) : nil
                bursts.append(Burst(after: Self.text(incremental.after), deletes: 0, perhapsAfter: earlier))
            }
            bursts[bursts.count - 1].deletes += incremental.count
        }
    }

    private static func text(_ milliseconds: UInt64) -> String { CalendarTime(milliseconds: milliseconds).text }
}
