package import KVCore
package import KVDiskLog
package import KVOperations
import KVReplica

/// Which cluster a backup was taken of, and when.
package struct BackupLabel: Sendable, CustomStringConvertible {
    /// The name of the log's metadata entry that holds the time, in decimal digits.
    static let timeNote = "taken at"
    /// The name of the entry with `endedAt`, followed by the `positions`.
    static let endNote = "ended at"
    /// The name of the entry that only a doubtful backup has.
    static let doubtNote = "doubtful"
    /// The name of the entry with the `lastLosses`.
    static let lossesNote = "last losses"

    package let cluster: String
    /// When the backup began, by the cluster's clocks. It has every write that returned before then.
    package let takenAt: CalendarTime
    /// When the backup ended. It has no write that began afterwards. Release 0.3.0 has not recorded this.
    package internal(set) var endedAt: CalendarTime?
    /// The version at which the backup has each shard, from shard 1 on. It is `.none` where that is unknown.
    package internal(set) var positions: [Version] = []
    /// Whether the backup may lack acknowledged writes, because it was taken after a loss that no operator had
    /// acknowledged, or with `--stale`. Release 0.4.0 recorded this only in the name of a `BackupSeries.Entry`.
    package internal(set) var isDoubtful = false

    /// `ClusterLosses.lastLoss` of each shard at the end of the backup. Release 0.5.0 has not recorded this.
    var lastLosses: [UInt64] = []

    func position(of shard: Int) -> Version { shard <= positions.count ? positions[shard - 1] : .none }
    func lastLoss(of shard: Int) -> UInt64 { shard <= lastLosses.count ? lastLosses[shard - 1] : 0 }

    package var description: String { "backup of cluster \(cluster), taken \(takenAt.withAge())" }
}

extension BackupLabel {
    /// Returns nil unless the directory is a backup with a date. All its files must have been loaded.
    package init?(_ replay: LogReplay) { self.init(cluster: replay.report.identity.cluster, notes: replay.notes) }

    init?(cluster: String, notes: [String: [UInt8]]) {
        guard let digits = notes[Self.timeNote], let time = UInt64(String(decoding: digits, as: UTF8.self))
        else {
            return nil
        }
        self.init(cluster: cluster, takenAt: CalendarTime(milliseconds: time))
        let numbers = NodeLogMetadata.numbers(notes[Self.endNote] ?? [])
        endedAt = numbers.first.map(CalendarTime.init(milliseconds:))
        positions = numbers.dropFirst().map(Version.init(rawValue:))
        isDoubtful = notes[Self.doubtNote] != nil
        lastLosses = NodeLogMetadata.numbers(notes[Self.lossesNote] ?? [])
    }
}
