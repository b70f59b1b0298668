/// A JSON document as it was written: members in the file's order, repeated names included, numbers as text. This lets
/// a validator report every error with its location, whereas `Decodable` stops at the first one.
package enum JSONValue: Equatable {
    case null
    case boolean(Bool)
    case number(String)
    case string(String)
    case array([JSONValue])
    case object([Member])

    package struct Member: Equatable {
        package let name: String
        package let value: JSONValue

        package init(name: String, value: JSONValue) {
            self.name = name
            self.value = value
        }
    }

    /// Describes the value for error messages: the literal for null, a boolean or a number, and otherwise its type.
    package var kind: String {
        switch self {
        case .null: "null"
        case .boolean(let flag): "\(flag)"
        case .number(let text): JSONText.shortened(text)
        case .string: "a string"
        case .array: "an array"
        case .object: "an object"
        }
    }
}
