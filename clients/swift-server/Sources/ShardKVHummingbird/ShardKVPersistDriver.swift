import Hummingbird
import ShardKV

/// Keeps Hummingbird's persisted values, such as sessions, in ShardKV as JSON.
///
/// Each call is one atomic request, and may throw `ShardKVError`. An expiry below a millisecond counts as one.
public struct ShardKVPersistDriver: PersistDriver {
    private let store: any KeyValueStore
    private let prefix: String

    /// - Parameters:
    ///   - store: stays the caller's; the driver does not close it.
    ///   - prefix: goes before each key, so that a key from a request cannot name the cluster's other data.
    public init(_ store: any KeyValueStore, prefix: String = "persist:") {
        self.store = store
        self.prefix = prefix
    }

    /// Stores a value under a new key.
    /// - Throws: `PersistError.duplicate` if the key has a value.
    public func create(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
        let version = try await store.setIfAbsent(prefix + key, JSONCoded(value), ttl: Self.ttl(expires))
        if version == nil { throw PersistError.duplicate }
    }

    /// Stores a value. Without `expires`, an existing key keeps its expiry.
    public func set(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
        let options = WriteOptions(ttl: Self.ttl(expires), keepsTTL: expires == nil)
        _ = try await store.set(prefix + key, JSONCoded(value), options: options)
    }

    /// The value of a key; nil if it has none.
    /// - Throws: `PersistError.invalidConversion` if the value is not of this type.
    public func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object? {
        try await getWithTTL(key: key, as: type).map(\.object)
    }

    /// As `get`, with the remaining time to live, which is nil if the value never expires.
    public func getWithTTL<Object: Codable & Sendable>(
        key: String,
        as type: Object.Type
    ) async throws -> (object: Object, ttl: Duration?)? {
        guard let entry = try await store.getEntry(prefix + key) else { return nil }
        guard let coded = JSONCoded<Object>(bytes: entry.value) else { throw PersistError.invalidConversion }
        return (coded.value, entry.ttl)
    }

    /// Removes a key's value, if it has one.
    public func remove(key: String) async throws { try await store.delete(prefix + key) }

    /// Hummingbird allows an expiry that has passed, but ShardKV does not.
    private static func ttl(_ expires: Duration?) -> Duration? { expires.map { max($0, .milliseconds(1)) } }
}
