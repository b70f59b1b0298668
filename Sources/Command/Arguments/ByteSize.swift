import ArgumentParser
import KVCore
import KVOperations

/// A number of bytes as users write it: `4096`, `512MiB`, `1.5 GiB`, `8Gi`. K, M, G, T alone or with `i` or `iB` are
/// powers of 1024, with `B` alone powers of 1000; case does not matter.
struct ByteSize: Hashable, Sendable, ExpressibleByArgument, CustomStringConvertible {
    let bytes: Int

    init(bytes: Int) {
        self.bytes = bytes
    }

    /// Parses a size, and warns on standard error if its unit is ambiguous.
    init?(argument: String) {
        let form = "Write a size as a number of bytes, or with the unit KiB, MiB, GiB or TiB, such as 1.5GiB"
        let size = ByteSize(parsing: argument, warn: StandardStream.note) ?? UsageAdvice.refuseValue(expecting: form)
        guard let size else { return nil }
        self = size
    }

    /// - Parameter warn: receives one line if the unit has the form `G` or `GB`, which redis.conf reads the other way.
    init?(parsing argument: String, warn: (String) -> Void) {
        let text = argument.trimmed
        var rest = text[...]
        guard let number = DecimalNumber(consuming: &rest),
            let unitBytes = Self.unitBytes(rest.lowercased()),
            let bytes = Int(exactly: number.multiplied(by: unitBytes))
        else { return nil }
        self.bytes = bytes

        guard bytes > 0, unitBytes > 1, !rest.lowercased().contains("i") else { return }
        let binary = "\(text.dropLast(rest.count).trimmed)\(rest.prefix(1).uppercased())iB"
        let advice =
            rest.count == 1
            ? "powers of 1024, unlike in redis.conf); write \(binary)"
            : "powers of 1000, unlike in redis.conf); write \(bytes), or \(binary) for powers of 1024"
        warn("warning: \(argument) is read as \(bytes) bytes (\(advice)")
    }

    /// The size as an argument, in the largest unit that gives a whole number.
    var defaultValueDescription: String {
        var size = bytes
        var unit = 0
        while size > 0, size % 1024 == 0, unit < Self.unitNames.count - 1 {
            size /= 1024
            unit += 1
        }
        return unit == 0 ? "\(size)" : "\(size)\(Self.unitNames[unit])"
    }

    /// The human-readable size, rounded to one decimal, such as `17 B` or `1.2 MiB`.
    var description: String {
        var unit = 0
        var size = Double(bytes)
        while size >= 1023.95, unit < Self.unitNames.count - 1 {
            size /= 1024
            unit += 1
        }
        return unit == 0 ? "\(bytes) B" : "\(size.fixed(decimals: 1)) \(Self.unitNames[unit])"
    }

    private static let unitNames = ["B", "KiB", "MiB", "GiB", "TiB"]

    private static func unitBytes(_ unit: String) -> Int128? {
        switch unit {
        case "", "b", "byte", "bytes": 1
        case "k", "ki", "kib": 1 << 10
        case "m", "mi", "mib": 1 << 20
        case "g", "gi", "gib": 1 << 30
        case "t", "ti", "tib": 1 << 40
        case "kb": 1000
        case "mb": 1_000_000
        case "gb": 1_000_000_000
        case "tb": 1_000_000_000_000
        default: nil
        }
    }
}
