package import KVCore

/// A record that is being appended to the log or replayed from it. Its key and value are borrowed, and are valid only
/// during the call that receives the record.
package struct LogRecord {
    /// The key, of at most 2^30 bytes.
    package var key: UnsafeRawBufferPointer
    /// The value, of at most 2^30 bytes. It is empty for a tombstone.
    package var value: UnsafeRawBufferPointer
    package var version: Version
    /// The expiry time in milliseconds since 1970. It is 0 for tombstones and for values that never expire.
    package var deadline: UInt64
    package var kind: RecordKind

    package init(
        key: UnsafeRawBufferPointer,
        value: UnsafeRawBufferPointer,
        version: Version,
        deadline: UInt64,
        kind: RecordKind
    ) {
        self.key = key
        self.value = value
        self.version = version
        self.deadline = deadline
        self.kind = kind
    }
}

/// Accessors for the little-endian integers in log files.
extension UnsafeRawPointer {
    func word(at offset: Int) -> UInt64 { UInt64(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt64.self)) }
    func half(at offset: Int) -> UInt32 { UInt32(littleEndian: loadUnaligned(fromByteOffset: offset, as: UInt32.self)) }
}

extension UnsafeMutableRawPointer {
    func set(_ word: UInt64, at offset: Int) {
        storeBytes(of: word.littleEndian, toByteOffset: offset, as: UInt64.self)
    }

    func set(_ half: UInt32, at offset: Int) {
        storeBytes(of: half.littleEndian, toByteOffset: offset, as: UInt32.self)
    }
}
