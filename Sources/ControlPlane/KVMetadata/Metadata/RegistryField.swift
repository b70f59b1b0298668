package import KVCore

/// A type that a field of a `RegistryValue` may have.
package protocol RegistryField {
    /// - Throws: if the JSON has another type, or is out of range.
    init(jsonValue: JSONValue) throws(RegistryValueError)

    var jsonValue: JSONValue { get }
}

extension Bool: RegistryField {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        guard case .boolean(let flag) = jsonValue else { throw RegistryValueError(expected: Self.self) }
        self = flag
    }

    package var jsonValue: JSONValue { .boolean(self) }
}

extension UInt64: RegistryField {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        guard case .number(let text) = jsonValue, let number = UInt64(text) else {
            throw RegistryValueError(expected: Self.self)
        }
        self = number
    }

    package var jsonValue: JSONValue { .number(String(self)) }
}

extension Int: RegistryField {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        guard case .number(let text) = jsonValue, let number = Int(text) else {
            throw RegistryValueError(expected: Self.self)
        }
        guard number >= 0 else { throw RegistryValueError("it is negative") }
        self = number
    }

    package var jsonValue: JSONValue { .number(String(self)) }
}

extension String: RegistryField {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        guard case .string(let text) = jsonValue else { throw RegistryValueError(expected: Self.self) }
        self = text
    }

    package var jsonValue: JSONValue { .string(self) }
}

extension RegistryField where Self: RawRepresentable, RawValue == String {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        guard case .string(let text) = jsonValue, let known = Self(rawValue: text) else {
            throw RegistryValueError(expected: Self.self)
        }
        self = known
    }

    package var jsonValue: JSONValue { .string(rawValue) }
}

extension Array: RegistryField where Element: RegistryField {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        guard case .array(let elements) = jsonValue else { throw RegistryValueError(expected: Self.self) }
        self = try elements.map { element throws(RegistryValueError) in try Element(jsonValue: element) }
    }

    package var jsonValue: JSONValue { .array(map { $0.jsonValue }) }
}

/// An object whose names are decimal numbers.
extension Dictionary: RegistryField where Key == Int, Value: RegistryField {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        guard case .object(let members) = jsonValue else { throw RegistryValueError(expected: Self.self) }
        self = [:]
        for member in members {
            guard let key = Int(member.name) else { throw RegistryValueError(expected: Self.self) }
            self[key] = try Value(jsonValue: member.value)
        }
    }

    package var jsonValue: JSONValue { .object(map { .init(name: String($0.key), value: $0.value.jsonValue) }) }
}
