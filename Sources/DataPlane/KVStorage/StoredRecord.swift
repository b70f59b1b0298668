public import Glibc
public import KVCore

/// The fixed part of a record in memory. The key's bytes follow it, then the value's.
@usableFromInline
struct StoredRecordHeader {
    @usableFromInline var version: Version
    /// A time in milliseconds: a live record's expiry (0 for never), or the moment at which this node stored a
    /// tombstone.
    @usableFromInline var deadline: UInt64
    /// Bit 31 holds the record's kind, bit 30 `isSuspect`, and bits 29…0 the key's length in bytes.
    @usableFromInline var kindAndKeyCount: UInt32
    @usableFromInline var valueCount: UInt32

    @inlinable
    init(version: Version, deadline: UInt64, kind: RecordKind, keyCount: Int, valueCount: Int) {
        self.version = version
        self.deadline = deadline
        kindAndKeyCount = UInt32(kind.rawValue) << Self.kindShift | UInt32(keyCount)
        self.valueCount = UInt32(valueCount)
    }

    @inlinable @inline(__always)
    var kind: RecordKind { isLive ? .live : .deleted }

    @inlinable @inline(__always)
    var isLive: Bool { kindAndKeyCount >> Self.kindShift == 0 }

    @inlinable
    var keyCount: Int { Int(kindAndKeyCount & (Self.suspectBit - 1)) }

    /// The mark of `ShardStore.markSuspects`.
    var isSuspect: Bool {
        get { kindAndKeyCount & Self.suspectBit != 0 }
        set { kindAndKeyCount = kindAndKeyCount & ~Self.suspectBit | (newValue ? Self.suspectBit : 0) }
    }

    @inlinable static var suspectBit: UInt32 { 0x4000_0000 }
    @inlinable static var kindShift: UInt32 { 31 }
    @inlinable static var bytes: Int { 24 }
}

/// A record in memory: 24 bytes of header, the key, the value.
@usableFromInline
struct StoredRecord {
    @usableFromInline let header: UnsafeMutablePointer<StoredRecordHeader>

    @inlinable
    init(_ address: UnsafeMutableRawPointer) {
        header = address.assumingMemoryBound(to: StoredRecordHeader.self)
    }

    @inlinable
    var address: UnsafeMutableRawPointer { UnsafeMutableRawPointer(header) }

    @inlinable
    var keyAddress: UnsafeMutableRawPointer { address + StoredRecordHeader.bytes }

    @inlinable
    var key: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: keyAddress, count: header.pointee.keyCount)
    }

    @inlinable
    var value: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: keyAddress + header.pointee.keyCount,
            count: Int(header.pointee.valueCount)
        )
    }

    /// The bytes to allocate and to free for this entry.
    @inlinable
    var bytes: Int { StoredRecordHeader.bytes + header.pointee.keyCount + Int(header.pointee.valueCount) }

    @inlinable @inline(__always)
    func hasKey(_ key: UnsafeRawBufferPointer) -> Bool {
        guard key.count == header.pointee.keyCount else { return false }
        guard let bytes = key.baseAddress else { return true }
        if key.count == 16 {
            return bytes.loadUnaligned(as: UInt64.self) == keyAddress.load(as: UInt64.self)
                && bytes.loadUnaligned(fromByteOffset: 8, as: UInt64.self)
                    == keyAddress.load(fromByteOffset: 8, as: UInt64.self)
        }
        return memcmp(bytes, keyAddress, key.count) == 0
    }

    /// The time at which a tombstone was stored. Its retention starts then.
    var birth: UInt64 { header.pointee.deadline }

    @inlinable @inline(__always)
    var view: RecordView {
        let header = header.pointee
        return RecordView(
            key: key,
            value: value,
            version: header.version,
            expiresAt: header.isLive ? header.deadline : 0,
            kind: header.kind
        )
    }
}
