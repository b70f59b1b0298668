import Glibc
import KVCluster
import KVCore

/// A point in time as people read it, in UTC.
package struct CalendarTime: Sendable {
    /// The time since 1970.
    package let milliseconds: UInt64

    package init(milliseconds: UInt64) { self.milliseconds = milliseconds }

    /// This host's time.
    package static var now: CalendarTime { CalendarTime(milliseconds: SteadyClock.wall.milliseconds) }

    /// - Parameter format: a format of `strftime`.
    package func formatted(_ format: String) -> String {
        var seconds = time_t(milliseconds / 1000)
        var parts = tm()
        gmtime_r(&seconds, &parts)
        return String(unsafeUninitializedCapacity: 64) { text in
            text.withMemoryRebound(to: CChar.self) { strftime($0.baseAddress!, $0.count, format, &parts) }
        }
    }

    /// The date and the age, such as `2026-12-29 06:00:00 UTC, 7 h ago`.
    package func withAge(at now: CalendarTime = .now) -> String {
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
