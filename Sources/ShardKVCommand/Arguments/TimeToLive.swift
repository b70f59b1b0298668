import ArgumentParser

/// How long a value lives: a duration such as `60s`, or `none` for ever.
struct TimeToLive: Hashable, Sendable, ExpressibleByArgument, CustomStringConvertible {
    private static let forEver = "none"

    /// Nil = for ever.
    let duration: Duration?

    init(_ duration: Duration?) {
        self.duration = duration
    }

    init?(argument: String) {
        if argument == Self.forEver {
            self.init(nil)
        } else if let duration = Duration(parsing: argument) {
            self.init(duration)
        } else {
            return nil
        }
    }

    /// A number of milliseconds, or `none`.
    init?(milliseconds text: String) {
        if text == Self.forEver {
            self.init(nil)
        } else if let milliseconds = Int64(text) {
            self.init(.milliseconds(milliseconds))
        } else {
            return nil
        }
    }

    /// As a user would write it.
    var description: String { duration?.shortDescription ?? Self.forEver }

    /// For people to read: `9m59s`. From a second on, it is rounded down to seconds.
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
