#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// A `Codable` value that is stored as JSON. It can be passed to any call that takes a value.
/// ```swift
/// try await store.setIfAbsent("user:17", JSONCoded(user))
/// let session = try await store.getAndTouch(id, as: JSONCoded<Session>.self, ttl: .seconds(1800))?.value
/// ```
public struct JSONCoded<Value: Codable & Sendable>: ByteRepresentable {
    /// The value itself.
    public let value: Value
    /// The value's JSON encoding, in UTF-8.
    public let bytes: [UInt8]

    /// Encodes a value with the defaults of `JSONEncoder`, but with sorted keys, so that equal values have equal bytes
    /// and can be compared by write conditions.
    /// - Throws: INVALID_ARGUMENT if the value cannot be encoded, such as a `Double` that is not finite.
    public init(_ value: Value) throws(ShardKVError) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do { bytes = Array(try encoder.encode(value)) } catch {
            throw ShardKVError(.invalidArgument, "the \(Value.self) cannot be encoded as JSON: \(error)")
        }
        self.value = value
    }

    /// Nil if the bytes are not the JSON of such a value.
    public init?(bytes: [UInt8]) {
        do { value = try JSONDecoder().decode(Value.self, from: Data(bytes)) } catch { return nil }
        self.bytes = bytes
    }
}

extension KeyValueStore {
    /// The value of a key, decoded from JSON; nil if it has none.
    /// - Throws: FAILED_PRECONDITION if the value is not the JSON of this type; otherwise the same errors as `get`.
    public func get<Value: Codable & Sendable>(
        _ key: some ByteRepresentable,
        json type: Value.Type,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Value? {
        try await get(key, as: JSONCoded<Value>.self, timeout: timeout).map(\.value)
    }

    /// Stores a value as JSON. See ``JSONCoded``.
    /// - Throws: INVALID_ARGUMENT if the value cannot be encoded; otherwise the same errors as `set`.
    public func set(
        _ key: some ByteRepresentable,
        json value: some Codable & Sendable,
        ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws(ShardKVError) {
        try await set(key, JSONCoded(value), ttl: ttl, timeout: timeout)
    }
}
