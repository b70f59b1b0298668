package import KVDiskLog
package import KVOperations

/// Which cluster a backup was taken of, and when.
package struct BackupLabel: Sendable, CustomStringConvertible {
    /// The name of the log's metadata entry that holds the time, in decimal digits.
    static let timeNote = "taken at"

    package let cluster: String
    /// When the backup began, by the cluster's clocks. It has every write that returned before then.
    package let takenAt: CalendarTime

    package var description: String { "backup of cluster \(cluster), taken \(takenAt.withAge())" }
}

extension BackupLabel {
    /// Returns nil unless the directory is a backup with a date. All its files must have been loaded.
    package init?(_ replay: LogReplay) {
        guard let digits = replay.notes[Self.timeNote], let time = UInt64(String(decoding: digits, as: UTF8.self))
        else {
            return nil
        }
        self.init(cluster: replay.report.identity.cluster, takenAt: CalendarTime(milliseconds: time))
    }
}
