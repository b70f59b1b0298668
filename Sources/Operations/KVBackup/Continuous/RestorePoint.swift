import KVCore
import KVDiskLog
import KVMembership
import KVOperations

/// The files of a `BackupSeries` that hold the state at a chosen time.
struct RestorePoint {
    let entry: BackupSeries.Entry
    let chain: BackupChain
    let incrementals: IncrementalBackupFolder
    /// Why the state is older than it should be.
    private(set) var faults: [String]
    private(set) var warnings: [String] = []

    /// How far a requested time may lie beyond the backups, in milliseconds.
    private static let maxOvershootMilliseconds: UInt64 = 60_000

    /// Takes the last undamaged full backup that ended by that time, with its incremental backups.
    /// - Parameter time: nil for the newest state that does not rest on a doubtful backup.
    /// - Throws: if no backup qualifies, or the time is more than a minute beyond the backups.
    init(in path: String, at time: CalendarTime?) throws(CommandFailure) {
        var entries = BackupSeries.entries(in: path)
        do { incrementals = IncrementalBackupFolder(try FileDisk(reading: path)) } catch {
            throw CommandFailure("\(error)")
        }
        var skipped: String?
        if time == nil {
            try Self.requireOneCluster(entries, in: path, incrementals)
            if let last = entries.last, last.kind == .doubtful {
                skipped = "\(last.name) was not used, because it was taken after a loss or with --stale"
                if let option = Self.latestOption(for: [last], incrementals) { skipped? += "; \(option) selects it" }
            }
            entries.removeAll { $0.kind == .doubtful }
            guard !entries.isEmpty else {
                throw CommandFailure(
                    "\(path) has no good backup from before the loss: restore from the off-site copy, or from the backups "
                        + "of the previous backup host. To use a doubtful backup, pass that backup's own directory"
                )
            }
        }
        let limit = time?.milliseconds ?? .max
        var damaged: [(time: UInt64, message: String)] = []
        for entry in entries.reversed() where entry.time <= limit || entry.time - limit < 60_000 {
            let label: BackupLabel
            do throws(CommandFailure) { label = try entry.verifiedLabel() } catch {
                if entry.time <= limit { damaged.append((entry.time, error.message)) }
                continue
            }
            if time == nil, label.isDoubtful {
                skipped =
                    skipped
                    ?? "\(entry.name) was not used, because it may lack acknowledged writes; to use it anyway, give "
                    + "its path"
                continue
            }
            guard (label.endedAt ?? label.takenAt).milliseconds <= limit else { continue }
            if entry.time > CalendarTime.now.milliseconds, Self.hasNewer(than: label, entries, by: limit) { continue }
            self.entry = entry
            chain = BackupChain(label, in: incrementals, through: limit, verifies: true)
            faults = chain.faults
            if let skipped { warnings.append(skipped) }
            // The rounds replace a full backup whose upload was cut short.
            for (time, message) in damaged {
                if time > chain.reach {
                    faults.append(message)
                } else {
                    warnings.append("\(message); this file is not needed for the selected time")
                }
            }
            if entry.kind == .doubtful || label.isDoubtful {
                warnings.append(
                    "\(entry.name) may lack acknowledged writes: if the cluster lost data, use --at to choose a time "
                        + "before the loss"
                )
            }
            // Full backups alone are hours apart, and a time between two of them selects the earlier one.
            let isBetweenBackups = entries.contains {
                $0.time > entry.time && $0.cluster == label.cluster && !$0.isDoubtful
            }
            if let time, faults.isEmpty, !isBetweenBackups, limit > chain.end + Self.maxOvershootMilliseconds {
                throw CommandFailure(
                    "\(time.text) is more than a minute beyond the backups in \(path): "
                        + "for the latest usable time, use \(latestUsableOption)"
                )
            }
            if time != nil, limit > chain.reach + Self.maxOvershootMilliseconds {
                warnings.append(
                    "the selected restore point is \((limit - chain.reach) / 1000) s earlier than the time given "
                        + "with --at"
                )
            }
            return
        }
        let cause = damaged.first?.message ?? skipped ?? "no full backup in \(path) had ended by that time"
        throw CommandFailure("\(cause); shardkv log check \(path.quotedForShell) shows what can be restored")
    }

    /// The option that selects the latest state without a fault.
    var latestUsableOption: String { Self.option(for: chain) }

    private static func option(for chain: BackupChain) -> String {
        "--at \(CalendarTime(milliseconds: chain.latestUsableTime).text)"
    }

    /// The option that selects the latest state of these backups, or nil if none of them is readable.
    private static func latestOption(for entries: [BackupSeries.Entry], _ incrementals: IncrementalBackupFolder)
        -> String?
    {
        entries.reversed().lazy.compactMap(\.label).first.map {
            option(for: BackupChain($0, in: incrementals, verifies: false))
        }
    }

    /// Whether another backup has a later state. Versions tell that even if a wrong clock has dated this one ahead.
    private static func hasNewer(than label: BackupLabel, _ entries: [BackupSeries.Entry], by limit: UInt64) -> Bool {
        entries.lazy.compactMap(\.label).contains { other in
            other.cluster == label.cluster && (other.endedAt?.milliseconds ?? .max) <= limit
                && zip(other.positions, label.positions).contains { $0 > $1 && !$1.isNone }
        }
    }

    /// After the loss of a site, the newest backup may be one of the empty successor.
    private static func requireOneCluster(
        _ entries: [BackupSeries.Entry],
        in path: String,
        _ incrementals: IncrementalBackupFolder
    ) throws(CommandFailure) {
        var seen: Set<String> = []
        let clusters = entries.compactMap(\.cluster).filter { seen.insert($0).inserted }
        guard clusters.count > 1 else { return }
        let choices = clusters.map { cluster in
            let option = latestOption(for: entries.filter { $0.cluster == cluster && !$0.isDoubtful }, incrementals)
            return "\(option ?? "--at with a time from shardkv log check FOLDER") for the last state of \(cluster)"
        }
        throw CommandFailure("\(path) has backups of several clusters: add \(choices.joined(separator: ", or "))")
    }
}
