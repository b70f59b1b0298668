/// A JSON document to print; members keep their order.
package enum JSON: CustomStringConvertible {
    case null
    case boolean(Bool)
    /// From 2^53 on it is printed as a string, because JavaScript and jq would round it.
    case integer(UInt64)
    /// A number with a fraction, as it is printed.
    case decimal(String)
    case string(String)
    case array([JSON])
    case object([(name: String, value: JSON)])

    package static func count(_ number: Int) -> JSON { .integer(UInt64(number)) }

    /// On one line.
    package var description: String {
        switch self {
        case .null: "null"
        case .boolean(let flag): "\(flag)"
        case .integer(let number): number < 1 << 53 ? "\(number)" : "\"\(number)\""
        case .decimal(let text): text
        case .string(let text): Self.quoted(text)
        case .array(let elements): "[" + elements.map(\.description).joined(separator: ", ") + "]"
        case .object(let members):
            "{" + members.map { "\(Self.quoted($0.name)): \($0.value)" }.joined(separator: ", ") + "}"
        }
    }

    private static func quoted(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": result += "\\\""
            case "\\": result += "\\\\"
            case "\n": result += "\\n"
            case _ where scalar.value < 0x20 || scalar.value == 0x7f:
                let digits = String(scalar.value, radix: 16)
                result += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }
}
