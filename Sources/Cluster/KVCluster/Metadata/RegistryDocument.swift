#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// A value of the registry: a JSON object with named fields and a format number.
///
/// A later release may add fields without raising the format. This release keeps them when it rewrites the value. A
/// greater format means that older releases would misunderstand the value, so they refuse it.
package protocol RegistryValue: RegistryObject {}

/// A `Codable` object that keeps the fields that it does not know. It is a registry value, or a part of one.
package protocol RegistryObject: Codable {
    /// The fields that `init(fields:)` did not read.
    var unknownFields: UnknownFields { get set }

    init(fields: inout RegistryReader) throws(RegistryValueError)
    func write(to fields: inout RegistryWriter)
}

/// Why a registry value cannot be read.
package struct RegistryValueError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Fields that only a later release understands.
package struct UnknownFields: Sendable, Hashable {
    fileprivate var values: [String: OpaqueValue] = [:]

    package init() {}
}

/// Decodes the fields of an object by name, and remembers which ones were taken.
package struct RegistryReader {
    fileprivate let container: KeyedDecodingContainer<FieldName>
    fileprivate var taken: [String] = []

    /// - Throws: if the field is missing, or has another type.
    package mutating func take<Field: Decodable>(_ name: String) throws(RegistryValueError) -> Field {
        guard let field: Field = try takeIfPresent(name) else { throw RegistryValueError("\"\(name)\" is missing") }
        return field
    }

    /// - Throws: if the field has another type, or is a negative number.
    package mutating func takeIfPresent<Field: Decodable>(_ name: String) throws(RegistryValueError) -> Field? {
        taken.append(name)
        do {
            let field = try container.decodeIfPresent(Field.self, forKey: FieldName(stringValue: name))
            if Field.self == Int.self, let number = field as? Int, number < 0 {
                throw RegistryValueError("it is negative")
            }
            return field
        } catch {
            let reason = (error as? RegistryValueError)?.description ?? "it is not a valid \(Field.self)"
            throw RegistryValueError("\"\(name)\": \(reason)")
        }
    }
}

/// Collects the fields of an object.
package struct RegistryWriter {
    fileprivate var fields: [(name: String, value: any Encodable)] = []

    /// Appends a field, unless its value is nil.
    package mutating func put(_ name: String, _ field: (some Encodable)?) {
        if let field { fields.append((name, field)) }
    }
}

extension RegistryObject {
    package init(from decoder: any Decoder) throws {
        try self.init(reading: RegistryReader(container: decoder.container(keyedBy: FieldName.self)))
    }

    fileprivate init(reading reader: consuming RegistryReader) throws {
        try self.init(fields: &reader)
        for name in reader.container.allKeys where !reader.taken.contains(name.stringValue) {
            unknownFields.values[name.stringValue] = try reader.container.decode(OpaqueValue.self, forKey: name)
        }
    }

    package func encode(to encoder: any Encoder) throws {
        var writer = RegistryWriter()
        var container = encoder.container(keyedBy: FieldName.self)
        write(to: &writer)
        for (name, value) in unknownFields.values { writer.put(name, value) }
        for (name, value) in writer.fields { try container.encode(value, forKey: FieldName(stringValue: name)) }
    }
}

extension RegistryValue {
    /// - Throws: if the value is malformed, or has a format that this release does not know.
    package init(json: [UInt8]) throws(RegistryValueError) {
        do { self = try JSONDecoder().decode(Formatted<Self>.self, from: Data(json)).value } catch {
            throw error as? RegistryValueError ?? RegistryValueError("it is not a JSON object")
        }
    }

    /// The value as JSON. Equal values have equal bytes, so a retried write can tell from the stored bytes whether its
    /// first attempt succeeded.
    package var json: [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do { return Array(try encoder.encode(Formatted(value: self))) } catch {
            preconditionFailure("a registry value has only fields that JSON can express: \(error)")
        }
    }
}

/// A value with its format number as one more field.
private struct Formatted<Value: RegistryValue> {
    static var format: Int { 1 }

    let value: Value
}

extension Formatted: Codable {
    init(from decoder: any Decoder) throws {
        var reader = RegistryReader(container: try decoder.container(keyedBy: FieldName.self))
        let format: Int = try reader.take("format")
        guard format == Self.format else {
            throw RegistryValueError("it has format \(format), and this release reads format \(Self.format)")
        }
        value = try Value(reading: reader)
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: FieldName.self)
        try container.encode(Self.format, forKey: FieldName(stringValue: "format"))
        try value.encode(to: encoder)
    }
}

private struct FieldName: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { nil }
}

/// The value of an unknown field. `Decimal` keeps all digits of a 64-bit number.
private enum OpaqueValue: Codable, Hashable, Sendable {
    case null
    case boolean(Bool)
    case number(Decimal)
    case string(String)
    case array([OpaqueValue])
    case object([String: OpaqueValue])

    init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() {
            self = .null
        } else if let flag = try? container.decode(Bool.self) {
            self = .boolean(flag)
        } else if let number = try? container.decode(Decimal.self) {
            self = .number(number)
        } else if let text = try? container.decode(String.self) {
            self = .string(text)
        } else if let items = try? container.decode([OpaqueValue].self) {
            self = .array(items)
        } else {
            self = .object(try container.decode([String: OpaqueValue].self))
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .boolean(let flag): try container.encode(flag)
        case .number(let number): try container.encode(number)
        case .string(let text): try container.encode(text)
        case .array(let items): try container.encode(items)
        case .object(let fields): try container.encode(fields)
        }
    }
}
