/// A value with what is known about it.
public struct Entry: Hashable, Sendable {
    /// Identifies and orders the writes of a key. Each write has a greater version than the earlier ones, even after
    /// the key was deleted or has expired. So the version of a lock's entry is a fencing token. No entry has the
    /// version 0.
    public typealias Version = UInt64

    /// The bytes that were set; may be empty.
    public let value: [UInt8]
    /// What is left of the time to live, in whole milliseconds, rounded up; nil = never expires.
    public let ttl: Duration?
    /// Which write of the key this is.
    public let version: Version

    /// An entry as a store returns it; for stores of your own.
    public init(value: [UInt8], ttl: Duration? = nil, version: Version) {
        self.value = value
        self.ttl = ttl
        self.version = version
    }
}
