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

    /// Parses a time as in RFC 3339, which must name its zone. As in the names of backups, hyphens may stand for the
    /// colons of the time of day.
    package init?(parsing text: some StringProtocol) {
        var rest = Array(text.utf8)[...]
        func number(_ count: Int, after separators: String = "", in range: ClosedRange<Int32>) -> Int32? {
            if !separators.isEmpty, rest.popFirst().map(separators.utf8.contains) != true { return nil }
            let digits = rest.prefix(count).prefix { isdigit(Int32($0)) != 0 }
            rest = rest.dropFirst(digits.count)
            let value = digits.reduce(Int32(0)) { 10 * $0 + Int32($1 - UInt8(ascii: "0")) }
            return digits.count == count && range.contains(value) ? value : nil
        }
        guard let year = number(4, in: 1970...9999), let month = number(2, after: "-", in: 1...12),
            let day = number(2, after: "-", in: 1...31), let hour = number(2, after: "T ", in: 0...23),
            let minute = number(2, after: ":-", in: 0...59), let second = number(2, after: ":-", in: 0...59)
        else { return nil }
        var parts = tm()
        (parts.tm_year, parts.tm_mon, parts.tm_mday) = (year - 1900, month - 1, day)
        (parts.tm_hour, parts.tm_min, parts.tm_sec) = (hour, minute, second)
        var total = 1000 * Int(timegm(&parts))
        if rest.first == UInt8(ascii: ".") {
            rest.removeFirst()
            var unit = 100
            while let digit = number(1, in: 0...9) { total += Int(digit) * exchange(&unit, with: unit / 10) }
        }
        if !rest.elementsEqual("Z".utf8), !rest.elementsEqual(" UTC".utf8) {
            let sign = rest.first == UInt8(ascii: "-") ? -1 : 1
            guard let hours = number(2, after: "+-", in: 0...23), let minutes = number(2, after: ":", in: 0...59),
                rest.isEmpty
            else { return nil }
            total -= sign * 60_000 * Int(60 * hours + minutes)
        }
        // `timegm` moves a day that its month lacks.
        guard parts.tm_mday == day, total >= 0 else { return nil }
        milliseconds = UInt64(total)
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
