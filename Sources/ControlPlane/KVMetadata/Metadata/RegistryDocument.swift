package import KVCore

/// A value of the registry: a JSON object with named fields and a format number.
///
/// A later release may add fields without raising the format. This release keeps them when it rewrites the value. A
/// greater format means that older releases would misunderstand the value, so they refuse it.
///
/// These types do not use `Codable`, which is several times slower: a failover reads and writes a view for each shard.
package protocol RegistryValue: RegistryObject {}

/// An object that keeps the fields that it does not know. It is a registry value, or a part of one.
package protocol RegistryObject: RegistryField {
    /// The fields that `init(fields:)` did not read.
    var unknownFields: UnknownFields { get set }

    init(fields: inout RegistryFieldDecoder) throws(RegistryValueError)
    func write(to fields: inout RegistryFieldEncoder)
}

/// Why a registry value cannot be read.
package struct RegistryValueError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }

    init(expected type: Any.Type) { description = "it is not a valid \(type)" }
}

/// Fields that only a later release understands.
package struct UnknownFields: Sendable, Hashable {
    /// Nil if there are none, so that copying the object costs no reference count.
    fileprivate var values: [String: JSONValue]?

    package init() {}
}

/// Decodes the fields of an object by name, and remembers which ones were taken.
package struct RegistryFieldDecoder {
    private let members: [JSONValue.Member]
    private var isTaken: [Bool]

    fileprivate init(_ object: JSONValue) throws(RegistryValueError) {
        guard case .object(let members) = object else { throw RegistryValueError("it is not a JSON object") }
        self.members = members
        isTaken = Array(repeating: false, count: members.count)
    }

    /// - Throws: if the field is missing, or has another type.
    package mutating func take<Field: RegistryField>(_ name: String) throws(RegistryValueError) -> Field {
        guard let field: Field = try takeIfPresent(name) else { throw RegistryValueError("\"\(name)\" is missing") }
        return field
    }

    /// - Throws: if the field has another type, or is a negative number.
    package mutating func takeIfPresent<Field: RegistryField>(_ name: String) throws(RegistryValueError) -> Field? {
        guard let index = members.indices.first(where: { !isTaken[$0] && members[$0].name == name }) else { return nil }
        isTaken[index] = true
        if case .null = members[index].value { return nil }
        do throws(RegistryValueError) { return try Field(jsonValue: members[index].value) } catch {
            throw RegistryValueError("\"\(name)\": \(error)")
        }
    }

    /// Makes an object of the fields that are not taken yet.
    fileprivate mutating func takeObject<Object: RegistryObject>() throws(RegistryValueError) -> Object {
        var object = try Object(fields: &self)
        guard isTaken.contains(false) else { return object }
        var unknown: [String: JSONValue] = [:]
        for index in members.indices where !isTaken[index] {
            let name = members[index].name
            guard members.count(where: { $0.name == name }) == 1 else {
                throw RegistryValueError("it has \(JSONText.quotedShort(name)) twice")
            }
            unknown[name] = members[index].value
        }
        object.unknownFields.values = unknown
        return object
    }
}

/// Collects the fields of an object.
package struct RegistryFieldEncoder {
    fileprivate var members: [JSONValue.Member] = []

    fileprivate init(_ object: some RegistryObject) {
        members.reserveCapacity(12)
        object.write(to: &self)
        for (name, value) in object.unknownFields.values ?? [:] { members.append(.init(name: name, value: value)) }
    }

    /// Appends a field, unless its value is nil.
    package mutating func put(_ name: String, _ field: (some RegistryField)?) {
        if let field { members.append(.init(name: name, value: field.jsonValue)) }
    }
}

extension RegistryObject {
    package init(jsonValue: JSONValue) throws(RegistryValueError) {
        var reader = try RegistryFieldDecoder(jsonValue)
        self = try reader.takeObject()
    }

    package var jsonValue: JSONValue { .object(RegistryFieldEncoder(self).members) }
}

/// The format number of all values that this release reads and writes.
private let registryFormat = 1

extension RegistryValue {
    /// - Throws: if the value is malformed, or has a format that this release does not know.
    package init(json: [UInt8]) throws(RegistryValueError) {
        var reader = try RegistryFieldDecoder((try? JSONParser.parse(json)) ?? .null)
        let format: Int = try reader.take("format")
        guard format == registryFormat else {
            throw RegistryValueError("it has format \(format), and this release reads format \(registryFormat)")
        }
        self = try reader.takeObject()
    }

    /// The value as JSON. Equal values have equal bytes, so a retried write can tell from the stored bytes whether its
    /// first attempt succeeded.
    package var json: [UInt8] {
        var writer = RegistryFieldEncoder(self)
        writer.put("format", registryFormat)
        return JSONValue.object(writer.members).canonicalBytes
    }
}
