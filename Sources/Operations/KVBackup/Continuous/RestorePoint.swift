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

    /// Takes the last undamaged full backup that ended by that time, with its rounds.
    /// - Parameter time: nil for the newest state.
    init(in path: String, at time: CalendarTime?) throws(CommandFailure) {
        let entries = BackupSeries.entries(in: path)
        do { incrementals = IncrementalBackupFolder(try FileDisk(reading: path)) } catch {
            throw CommandFailure("\(error)")
        }
        if time == nil { try Self.requireOneCluster(entries, in: path) }
        let limit = time?.milliseconds ?? .max
        var damaged: [(time: UInt64, message: String)] = []
        for entry in entries.reversed() where entry.time <= limit || entry.time - limit < 60_000 {
            let label: BackupLabel
            do throws(CommandFailure) { label = try entry.verifiedLabel() } catch {
                if entry.time <= limit { damaged.append((entry.time, error.message)) }
                continue
            }
            guard (label.endedAt ?? label.takenAt).milliseconds <= limit else { continue }
            if entry.time > CalendarTime.now.milliseconds, Self.hasNewer(than: label, entries, by: limit) { continue }
            self.entry = entry
            chain = BackupChain(label, in: incrementals, through: limit, verifies: true)
            faults = chain.faults
            // The rounds replace a full backup whose upload was cut short.
            for (time, message) in damaged {
                if time > chain.reach {
                    faults.append(message)
                } else {
                    warnings.append("\(message); it is not needed")
                }
            }
            if entry.kind == .doubtful {
                warnings.append(
                    "\(entry.name) may lack acknowledged writes: after a loss, choose a time before it with --at"
                )
            }
            if time != nil, limit > chain.reach + 60_000 {
                warnings.append("the state is \((limit - chain.reach) / 1000) s older than the time of --at")
            }
            return
        }
        let cause = damaged.first?.message ?? "no full backup in \(path) had ended by that time"
        throw CommandFailure("\(cause); shardkv log check \(path) shows what can be restored")
    }

    /// Whether another backup has a later state. Versions tell that even if a wrong clock has dated this one ahead.
    private static func hasNewer(than label: BackupLabel, _ entries: [BackupSeries.Entry], by limit: UInt64) -> Bool {
        entries.lazy.compactMap(\.label).contains { other in
            other.cluster == label.cluster && (other.endedAt?.milliseconds ?? .max) <= limit
                && zip(other.positions, label.positions).contains { $0 > $1 && !$1.isNone }
        }
    }

    /// After the loss of a site, the newest backup may be one of the empty successor.
    private static func requireOneCluster(_ entries: [BackupSeries.Entry], in path: String) throws(CommandFailure) {
        let known = entries.compactMap { entry in entry.cluster.map { (cluster: $0, time: entry.time) } }
        guard let index = known.lastIndex(where: { $0.cluster != known.last?.cluster }) else { return }
        let change = CalendarTime(milliseconds: known[index + 1].time)
        throw CommandFailure(
            "\(path) has backups of several clusters: add --at \(change.text) "
                + "for the last state of \(known[index].cluster), or the present time for that of its successor"
        )
    }
}
