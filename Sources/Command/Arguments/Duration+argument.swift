public import ArgumentParser
import KVCore

/// Durations as users write them: decimal numbers, each with a unit, added up: `250ms`, `1.5 s`, `1m30s`. A bare
/// number is refused, because its unit would be ambiguous; only `0` needs no unit.
extension Duration: @retroactive ExpressibleByArgument {
    static let form = "Write a duration with the unit ms, s, m, h or d, such as 250ms or 1m30s"

    /// Parses a command-line argument such as `250ms`. Its nanoseconds fit into 64 bits, as timers need.
    public init?(argument: String) {
        guard let duration = Duration(parsing: argument) ?? UsageAdvice.refuseValue(expecting: Self.form) else {
            return nil
        }
        let fits = (Duration.nanoseconds(Int64.min) ... .nanoseconds(Int64.max)).contains(duration)
        guard let checked = fits ? duration : UsageAdvice.refuseValue(expecting: "The limit is 292 years") else {
            return nil
        }
        self = checked
    }

    /// The form in which `--help` shows a default value.
    public var defaultValueDescription: String { shortDescription }

    /// Parses a duration whose milliseconds fit into 64 bits, as those of a TTL do.
    init?(parsing text: String) {
        var rest = text.trimmed[...]
        let isNegative = rest.first == "-"
        if isNegative || rest.first == "+" { rest.removeFirst() }
        if rest == "0" {
            self = .zero
            return
        }
        guard !rest.isEmpty else { return nil }

        var nanoseconds: Int128 = 0
        while !rest.isEmpty {
            guard let number = DecimalNumber(consuming: &rest) else { return nil }
            let unit = rest.prefix(while: \.isLetter)
            rest = rest.dropFirst(unit.count).drop(while: \.isWhitespace)
            guard let unitNanoseconds = Self.unitNanoseconds(unit) else { return nil }
            nanoseconds += number.multiplied(by: unitNanoseconds)
            guard nanoseconds / 1_000_000 <= Int64.max else { return nil }
        }
        self = Duration(attoseconds: (isNegative ? -nanoseconds : nanoseconds) * 1_000_000_000)
    }

    /// The duration in the largest unit up to seconds that gives a whole number, such as `90s` or `1500ms`.
    var shortDescription: String {
        // Use 128 bits, because a TTL in nanoseconds may overflow 64 bits.
        let nanoseconds = attoseconds / 1_000_000_000
        for (name, unit) in [("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1000)] as [(String, Int128)]
        where nanoseconds % unit == 0 {
            return "\(nanoseconds / unit)\(name)"
        }
        return "\(nanoseconds)ns"
    }

    private static func unitNanoseconds(_ unit: Substring) -> Int128? {
        switch unit {
        case "ns": 1
        case "us", "µs", "μs": 1000
        case "ms": 1_000_000
        case "s", "second", "seconds": 1_000_000_000
        case "m", "min", "minute", "minutes": 60_000_000_000
        case "h", "hour", "hours": 3_600_000_000_000
        case "d", "day", "days": 86_400_000_000_000
        default: nil
        }
    }
}
