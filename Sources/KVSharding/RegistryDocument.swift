package import KVCore

/// A value of the registry: a JSON object with named fields and a format number.
///
/// A later release may add fields without raising the format. This release keeps them when it rewrites the value. A
/// greater format means that older releases would misunderstand the value, so they refuse it.
package protocol RegistryValue: RegistryObject {}

/// A JSON object in a registry value, or the value itself.
package protocol RegistryObject: RegistryField {
    /// The fields that `init(from:)` did not take.
    var unknownFields: UnknownFields { get set }

    init(from fields: inout RegistryReader) throws(RegistryValueError)
    func write(to fields: inout RegistryWriter)
}

/// A type that a field of a registry value can have.
package protocol RegistryField {
    init(field value: JSONValue) throws(RegistryValueError)
    var fieldText: String { get }
}

/// Why a registry value cannot be read.
package struct RegistryValueError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }

    fileprivate init(expected: String, found: JSONValue) { self.init("expected \(expected), found \(found.kind)") }
}

/// Fields that only a later release understands, as JSON text.
package struct UnknownFields: Sendable, Hashable {
    fileprivate var members: [String] = []

    package init() {}
}

/// Hands out the fields of a JSON object by name, and keeps the rest.
package struct RegistryReader {
    fileprivate var members: [JSONValue.Member]

    /// - Throws: if the field is missing, or has another type.
    package mutating func take<Field: RegistryField>(_ name: String) throws(RegistryValueError) -> Field {
        guard let field: Field = try takeIfPresent(name) else { throw RegistryValueError("\"\(name)\" is missing") }
        return field
    }

    /// - Throws: if the field has another type.
    package mutating func takeIfPresent<Field: RegistryField>(_ name: String) throws(RegistryValueError) -> Field? {
        guard let index = members.firstIndex(where: { $0.name == name }) else { return nil }
        do { return try Field(field: members.remove(at: index).value) } catch {
            throw RegistryValueError("\"\(name)\": \(error)")
        }
    }
}

/// Collects the fields of a JSON object.
package struct RegistryWriter {
    fileprivate var members: [String] = []

    /// Appends a field, unless its value is nil.
    package mutating func put(_ name: String, _ field: (some RegistryField)?) {
        if let field { members.append("\"\(name)\": \(field.fieldText)") }
    }

    fileprivate func text(with unknown: UnknownFields) -> String {
        "{\((members + unknown.members).joined(separator: ", "))}"
    }
}

extension RegistryValue {
    private static var format: UInt64 { 1 }

    /// - Throws: if the value is malformed, or has a format that this release does not know.
    package init(json: [UInt8]) throws(RegistryValueError) {
        guard case .object(let members)? = try? JSONParser.parse(json) else {
            throw RegistryValueError("it is not a JSON object")
        }
        var fields = RegistryReader(members: members)
        let format: UInt64 = try fields.take("format")
        guard format == Self.format else {
            throw RegistryValueError("it has format \(format), and this release reads format \(Self.format)")
        }
        try self.init(field: .object(fields.members))
    }

    package var json: [UInt8] {
        var fields = RegistryWriter()
        fields.put("format", Self.format)
        write(to: &fields)
        return Array(fields.text(with: unknownFields).utf8)
    }
}

extension RegistryObject {
    package init(field value: JSONValue) throws(RegistryValueError) {
        guard case .object(let members) = value else { throw RegistryValueError(expected: "an object", found: value) }
        var fields = RegistryReader(members: members)
        try self.init(from: &fields)
        unknownFields.members = fields.members.map(\.text)
    }

    package var fieldText: String {
        var fields = RegistryWriter()
        write(to: &fields)
        return fields.text(with: unknownFields)
    }
}

// MARK: The types of fields

extension RegistryField where Self: FixedWidthInteger {
    package init(field value: JSONValue) throws(RegistryValueError) {
        guard case .number(let text) = value, let number = Self(text), number >= 0 else {
            throw RegistryValueError(expected: "a whole number that is not negative", found: value)
        }
        self = number
    }

    package var fieldText: String { String(self) }
}

extension UInt64: RegistryField {}
extension Int: RegistryField {}

extension RegistryField where Self: RawRepresentable, RawValue: RegistryField {
    package init(field value: JSONValue) throws(RegistryValueError) {
        guard let known = Self(rawValue: try RawValue(field: value)) else {
            throw RegistryValueError("\(JSONText.shortened(value.text)) is not one of its values")
        }
        self = known
    }

    package var fieldText: String { rawValue.fieldText }
}

extension Version: RegistryField {}

extension Bool: RegistryField {
    package init(field value: JSONValue) throws(RegistryValueError) {
        guard case .boolean(let flag) = value else { throw RegistryValueError(expected: "true or false", found: value) }
        self = flag
    }

    package var fieldText: String { String(self) }
}

extension String: RegistryField {
    package init(field value: JSONValue) throws(RegistryValueError) {
        guard case .string(let text) = value else { throw RegistryValueError(expected: "a string", found: value) }
        self = text
    }

    package var fieldText: String { JSONText.quoted(self) }
}

extension Array: RegistryField where Element: RegistryField {
    package init(field value: JSONValue) throws(RegistryValueError) {
        guard case .array(let items) = value else { throw RegistryValueError(expected: "an array", found: value) }
        self = try items.map(Element.init(field:))
    }

    package var fieldText: String { "[\(map(\.fieldText).joined(separator: ", "))]" }
}

extension JSONValue {
    fileprivate var text: String {
        switch self {
        case .null: "null"
        case .boolean(let flag): String(flag)
        case .number(let text): text
        case .string(let text): JSONText.quoted(text)
        case .array(let items): "[\(items.map(\.text).joined(separator: ", "))]"
        case .object(let members): "{\(members.map(\.text).joined(separator: ", "))}"
        }
    }
}

extension JSONValue.Member {
    fileprivate var text: String { "\(JSONText.quoted(name)): \(value.text)" }
}
