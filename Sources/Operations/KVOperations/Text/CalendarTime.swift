import CLinux
import Glibc
import KVCore
import KVMetadata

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

    /// The time as in RFC 3339, such as `2026-12-29T06:00:00.250Z`.
    package var text: String { "\(formatted("%Y-%m-%dT%H:%M:%S")).\(String(1000 + milliseconds % 1000).dropFirst())Z" }

    /// The forms of a date and a time of day, for `strptime`. The names of backups have hyphens instead of colons.
    private static let formats = ["T%H:%M:%S", " %H:%M:%S", "T%H-%M-%S", "T%H:%M", " %H:%M"].map { "%Y-%m-%d" + $0 }

    /// Parses a time that names its zone, such as `2027-03-01T14:02:00.250Z`, `2027-03-01T15:02:00+0100` or
    /// `2027-03-01 14:02 UTC`.
    package init?(parsing text: some StringProtocol) {
        let text = text.trimmed.uppercased()
        guard let format = Self.formats.first(where: { Self.scan(text, as: $0) != nil }),
            let (parts, afterTime) = Self.scan(text, as: format)
        else { return nil }
        let hasFraction = format.hasSuffix("%S") && afterTime.first == "."
        let fraction = hasFraction ? afterTime.dropFirst().prefix { ("0"..."9").contains($0) } : ""
        let zone = afterTime.dropFirst(fraction.isEmpty ? 0 : fraction.count + 1).trimmed
        guard let (offset, rest) = Self.scan(["UTC", "GMT"].contains(zone) ? "Z" : zone, as: "%z"),
            rest.isEmpty || rest == " UTC" && offset.tm_gmtoff == 0, abs(offset.tm_gmtoff) < 86_400
        else { return nil }
        var normalized = parts
        let total = 1000 * (timegm(&normalized) - offset.tm_gmtoff) + Int((fraction + "000").prefix(3))!
        // `timegm` moves a day that its month lacks, and a 61st second.
        guard normalized.tm_mday == parts.tm_mday, normalized.tm_sec == parts.tm_sec, total >= 0 else { return nil }
        milliseconds = UInt64(total)
    }

    /// Returns the fields at the beginning of the text, and the text after them.
    private static func scan(_ text: String, as format: String) -> (tm, rest: String)? {
        var parts = tm()
        let rest = text.withCString { linux_strptime($0, format, &parts).map { String(cString: $0) } }
        return rest.map { (parts, $0) }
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
