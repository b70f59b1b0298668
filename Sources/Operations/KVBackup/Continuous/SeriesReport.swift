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
        var backups: [(entry: BackupSeries.Entry, label: BackupLabel, ended: UInt64)] = []
        for entry in entries {
            do throws(CommandFailure) {
                let label = try entry.verifiedLabel()
                backups.append((entry, label, (label.endedAt ?? label.takenAt).milliseconds))
            } catch { faults.append(error.message) }
        }
        // The full backups whose keys do not follow from the earlier files.
        var starts: [BackupSeries.Entry] = []
        var isBroken = true
        for (backup, limit) in zip(backups, backups.dropFirst().map(\.ended) + [.max]) {
            let chain = BackupChain(backup.label, in: incrementals, through: limit, verifies: true)
            if exchange(&isBroken, with: !chain.faults.isEmpty) { starts.append(backup.entry) }
            let through = Self.text(max(backup.ended, chain.undamagedReach))
            spans.append(
                Span(
                    backup: backup.entry.name,
                    cluster: backup.label.cluster,
                    from: Self.text(backup.ended),
                    through: through
                )
            )
            for fault in chain.faults where !faults.contains(fault) {
                if limit == .max || chain.fileFaultsBeforeGap.contains(fault) {
                    faults.append(fault)
                } else {
                    gaps.append(fault)
                }
            }
        }
        findBursts(in: incrementals, after: starts, since: backups.first?.ended ?? 0)
    }

    /// - Parameter since: the earliest time that can be restored.
    private mutating func findBursts(
        in folder: IncrementalBackupFolder,
        after starts: [BackupSeries.Entry],
        since: UInt64
    ) {
        var survey = DeletionSurvey()
        var starts = starts[...]
        var rounds: [(after: UInt64, count: UInt64)] = []
        for round in folder.times.lazy.compactMap({ try? folder.incremental($0) }) {
            while let start = starts.first, start.time <= round.ended {
                _ = try? start.verifiedLabel { survey.note($0, at: start.time) }
                starts.removeFirst()
            }
            survey.add(round, in: folder)
            rounds.append((round.ended > since ? max(round.previous, since) : round.previous, round.deleteCount))
        }
        let isBurst = survey.isBurst
        for (index, round) in rounds.enumerated() where isBurst[index] {
            if index == 0 || !isBurst[index - 1] {
                let earlier = index > 0 && rounds[index - 1].count > 0 ? Self.text(rounds[index - 1].after) : nil
                bursts.append(Burst(after: Self.text(round.after), deletes: 0, perhapsAfter: earlier))
            }
            bursts[bursts.count - 1].deletes += round.count
        }
    }

    private static func text(_ milliseconds: UInt64) -> String { CalendarTime(milliseconds: milliseconds).text }
}
