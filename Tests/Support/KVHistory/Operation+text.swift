// One line for each operation, for people.

extension Span: CustomStringConvertible {
    /// Seconds with their fraction.
    package var description: String { "\(Self.text(begin))…\(end == Self.never ? "never" : Self.text(end))" }

    private static func text(_ microseconds: UInt64) -> String {
        let fraction = String(microseconds % 1_000_000)
        return "\(microseconds / 1_000_000).\(String(repeating: "0", count: 6 - fraction.count))\(fraction)"
    }
}

extension Operation: CustomStringConvertible {
    package var description: String {
        let life = ttlMilliseconds == 0 ? "" : " for \(ttlMilliseconds) ms"
        let result = outcome == .done ? "" : ": \(outcome)"
        let number = version == 0 ? "" : ", version \(version >> 28).\(version % (1 << 28))"
        return "[\(span) \(client) \(what)\(life)\(result)\(number)]"
    }

    private var what: String {
        let key = text(of: key)
        switch action {
        case .read(let value): return "get \(key): \(value.map(text) ?? "nothing")"
        case .write(let value, let condition):
            let write = value.map { "set \(key) \(text(of: $0))" } ?? "delete \(key)"
            switch condition {
            case .none: return write
            case .absent: return "\(write) if absent"
            case .value(let expected): return "\(write) if \(text(of: expected))"
            }
        }
    }
}

/// A name, and how many bytes it is filled up by.
func text(of bytes: [UInt8]) -> String {
    let name = bytes.prefix { $0 != 0 }
    return String(decoding: name, as: UTF8.self) + (name.count < bytes.count ? "+\(bytes.count - name.count)" : "")
}
