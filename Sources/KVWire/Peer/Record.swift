internal import CKeyValueProto
package import KVCore

/// A record on its way from server to server.
package struct Record: Sendable, Hashable {
    package var key: [UInt8]
    /// Empty for a tombstone.
    package var value: [UInt8]
    package var version: Version
    /// What is left of its time when the message leaves; 0 = never expires.
    package var ttlMilliseconds: Int64
    /// Its deadline as it was stamped, milliseconds since 1970; 0 = never expires.
    package var expiresAt: UInt64
    package var kind: RecordKind
    /// All replicas have it, or something newer.
    package var isCommitted: Bool

    /// Of its key and value.
    package var bytes: Int { key.count + value.count }

    package init(
        key: [UInt8],
        value: [UInt8],
        version: Version,
        ttlMilliseconds: Int64,
        expiresAt: UInt64,
        kind: RecordKind,
        isCommitted: Bool
    ) {
        self.key = key
        self.value = value
        self.version = version
        self.ttlMilliseconds = ttlMilliseconds
        self.expiresAt = expiresAt
        self.kind = kind
        self.isCommitted = isCommitted
    }

    init(_ message: Kv__Record) {
        self.init(
            key: Array(message.key.view),
            value: Array(message.value.view),
            version: Version(time: message.version_time, writer: message.version_writer),
            ttlMilliseconds: max(0, message.ttl_ms),
            expiresAt: message.expires_at_ms,
            kind: RecordKind(rawValue: UInt8(truncatingIfNeeded: message.kind.rawValue)) ?? .live,
            isCommitted: message.committed != 0
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__Record> {
        let message = builder.make(kv__record__init)
        message.pointee.key = builder.bytes(key)
        message.pointee.value = builder.bytes(value)
        message.pointee.version_time = version.time
        message.pointee.version_writer = version.writer
        message.pointee.ttl_ms = ttlMilliseconds
        message.pointee.expires_at_ms = expiresAt
        message.pointee.kind = Kv__RecordKind(UInt32(kind.rawValue))
        message.pointee.committed = isCommitted ? 1 : 0
        return message
    }
}
