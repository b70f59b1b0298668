/// A value with its version and remaining time to live.
public struct Entry: Hashable, Sendable {
    /// Identifies and orders the writes of a key. Each write has a greater version than the earlier ones, even after
    /// the key was deleted or has expired. So the version of a lock's entry is a fencing token. No entry has the
    /// version 0.
    public typealias Version = UInt64

    /// The bytes that were set; may be empty.
    public let value: [UInt8]
    /// The remaining time to live, rounded up to whole milliseconds, or nil if the value never expires.
    public let ttl: Duration?
    /// The version of the write that stored this value.
    public let version: Version

    /// Creates an entry, for use in a custom ``KeyValueStore``.
    public init(value: [UInt8], ttl: Duration? = nil, version: Version) {
        self.value = value
        self.ttl = ttl
        self.version = version
    }
}
