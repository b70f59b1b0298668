public import ArgumentParser

/// Durations as users write them: decimal numbers, each with a unit, added up: `250ms`, `1.5s`, `1m30s`. Units: ns, us,
/// ms, s, m, h, d. A bare number is refused, because its unit would be ambiguous; only `0` needs no unit.
extension Duration: @retroactive ExpressibleByArgument {
    /// Parses a command-line argument such as `250ms`.
    public init?(argument: String) {
        self.init(parsing: argument)
    }

    /// The form in which `--help` shows a default value.
    public var defaultValueDescription: String { shortDescription }

    init?(parsing text: String) {
        var rest = text[...]
        let isNegative = rest.first == "-"
        if isNegative || rest.first == "+" { rest.removeFirst() }
        if rest == "0" {
            self = .zero
            return
        }
        guard !rest.isEmpty else { return nil }

        var nanoseconds: Int64 = 0
        while !rest.isEmpty {
            guard let number = DecimalNumber(consuming: &rest) else { return nil }
            let unit = rest.prefix { !("0"..."9").contains($0) && $0 != "." }
            rest.removeFirst(unit.count)
            guard let unitNanoseconds = Self.unitNanoseconds(unit),
                let term = number.multiplied(by: unitNanoseconds)
            else { return nil }
            let (sum, overflow) = nanoseconds.addingReportingOverflow(term)
            guard !overflow else { return nil }
            nanoseconds = sum
        }
        self = .nanoseconds(isNegative ? -nanoseconds : nanoseconds)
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

    private static func unitNanoseconds(_ unit: Substring) -> Int64? {
        switch unit {
        case "ns": 1
        case "us", "µs", "μs": 1000
        case "ms": 1_000_000
        case "s": 1_000_000_000
        case "m": 60_000_000_000
        case "h": 3_600_000_000_000
        case "d": 86_400_000_000_000
        default: nil
        }
    }
}
