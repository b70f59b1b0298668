import ArgumentParser

/// A time to live on the command line: a duration such as `60s`, or `none` for a value that never expires.
struct TTLArgument: Hashable, Sendable, ExpressibleByArgument, CustomStringConvertible {
    private static let forEver = "none"

    /// The time to live, or nil if the value never expires.
    let duration: Duration?

    init(_ duration: Duration?) {
        self.duration = duration
    }

    init?(argument: String) {
        let form = "\(Duration.form), or write \(Self.forEver)"
        guard let ttl = TTLArgument(parsing: argument) ?? UsageAdvice.refuseValue(expecting: form) else { return nil }
        self = ttl
    }

    init?(parsing text: String) {
        if text == Self.forEver {
            self.init(nil)
        } else if let duration = Duration(parsing: text) {
            self.init(duration)
        } else {
            return nil
        }
    }

    /// Parses a number of milliseconds, or `none`.
    init?(milliseconds text: String) {
        if text == Self.forEver {
            self.init(nil)
        } else if let milliseconds = Int64(text) {
            self.init(.milliseconds(milliseconds))
        } else {
            return nil
        }
    }

    /// Returns a hint if `word` is a positive TTL without a unit, which Redis users may mistake for seconds.
    /// - Parameter prefix: the text that must precede a TTL with a unit, such as `--ttl `.
    static func unitHint(for word: String, prefix: String = "") -> String? {
        guard let number = Int64(word), number > 0 else { return nil }
        return "\(number) means \(number) milliseconds; write \(prefix)\(number)ms, or \(prefix)\(number)s for seconds"
    }

    /// The TTL in the syntax of the command line.
    var description: String { duration?.shortDescription ?? Self.forEver }

    /// A human-readable form such as `9m59s`. A TTL of a second or more is rounded down to whole seconds.
    var roundedDescription: String {
        guard let duration, duration >= .seconds(1) else { return description }
        let units: [(name: String, seconds: Int64)] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)]
        var rest = duration.components.seconds
        var text = ""
        for unit in units where rest >= unit.seconds {
            text += "\(rest / unit.seconds)\(unit.name)"
            rest %= unit.seconds
        }
        return text
    }
}
