import Glibc
import KVCluster
import KVCore
import KVDiskLog

/// Which cluster a backup was taken of, and when.
struct BackupLabel: Sendable, CustomStringConvertible {
    /// The name of the log's metadata entry that holds the time, in decimal digits.
    static let timeNote = "taken at"

    let cluster: String
    /// When the backup began, by the cluster's clocks. It has every write that returned before then.
    let takenAt: CalendarTime

    var description: String { "backup of cluster \(cluster), taken \(takenAt.withAge())" }
}

extension BackupLabel {
    /// Returns nil unless the directory is a backup with a date. All its files must have been loaded.
    init?(_ replay: LogReplay) {
        guard let digits = replay.notes[Self.timeNote], let time = UInt64(String(decoding: digits, as: UTF8.self))
        else {
            return nil
        }
        self.init(cluster: replay.report.identity.cluster, takenAt: CalendarTime(milliseconds: time))
    }
}

/// A point in time as people read it, in UTC.
struct CalendarTime: Sendable {
    /// The time since 1970.
    let milliseconds: UInt64

    /// This host's time.
    static var now: CalendarTime { CalendarTime(milliseconds: SteadyClock.wall.milliseconds) }

    /// - Parameter format: a format of `strftime`.
    func formatted(_ format: String) -> String {
        var seconds = time_t(milliseconds / 1000)
        var parts = tm()
        gmtime_r(&seconds, &parts)
        return String(unsafeUninitializedCapacity: 64) { text in
            text.withMemoryRebound(to: CChar.self) { strftime($0.baseAddress!, $0.count, format, &parts) }
        }
    }

    /// The date and the age, such as `2026-12-29 06:00:00 UTC, 7 h ago`.
    func withAge(at now: CalendarTime = .now) -> String {
        let seconds = (max(now.milliseconds, milliseconds) - milliseconds) / 1000
        let age =
            switch seconds {
            case ..<120: "\(seconds) s"
            case ..<7200: "\(seconds / 60) min"
            case ..<172_800: "\(seconds / 3600) h"
            default: "\(seconds / 86_400) days"
            }
        return "\(formatted("%Y-%m-%d %H:%M:%S")) UTC, \(age) ago"
    }
}
