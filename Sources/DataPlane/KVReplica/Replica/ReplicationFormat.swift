package import KVCore

// A shard's replication log has the same format in memory and on the wire: these structs, little-endian and without
// padding. docs/internals/replication.md has its rules.

/// One atomic change of a shard, usually made by a call (a client's write). The header is followed by the written
/// records, the `Reference`s of the call's result, and the result itself.
package struct ReplicationEntry {
    struct Header: BitwiseCopyable {
        /// The entry's total size, including the header, all records and the result.
        var bytes: UInt32
        var flags: Flags
        var version: Version
        var previous: Version
        /// The call that made the entry. In an entry without a call, `began` tells replicas to forget and reject the
        /// calls that began up to that time.
        var call: CallID
        var digest = RequestDigest.unknown
        /// The size of `CallResult.response`.
        var resultBytes: UInt32 = 0
        var referenceBytes: UInt32 = 0
    }

    struct Flags: OptionSet, BitwiseCopyable {
        let rawValue: UInt32

        static var noOp: Flags { Flags(rawValue: 1) }
        /// The entry's call has read or written several keys.
        static var severalKeys: Flags { Flags(rawValue: 2) }
    }

    /// The header of a record. The key and the value follow it.
    struct RecordHeader: BitwiseCopyable {
        var keyBytes: UInt32
        /// The size of the value, or one of the special values `tombstone` and `renewal`.
        var valueBytes: UInt32
        /// The expiry time on the monotonic clock of the node that holds or sends the entry, or 0 for no expiry.
        var deadline: UInt64

        static var tombstone: UInt32 { .max }
        /// Marks a record that only changes a value's deadline. It carries that value's version instead of its bytes.
        static var renewal: UInt32 { .max - 1 }
    }

    package struct Record {
        var key: UnsafeRawBufferPointer
        var value: UnsafeRawBufferPointer
        var deadline: UInt64
        var kind: RecordKind
        /// If this is not `.none`, the record is a renewal: it gives a new deadline to the stored value with this
        /// version, and `value` is empty.
        var renewed: Version

        package init(
            key: UnsafeRawBufferPointer,
            value: UnsafeRawBufferPointer = .init(start: nil, count: 0),
            deadline: UInt64 = 0,
            kind: RecordKind = .deleted,
            renewed: Version = .none
        ) {
            self.key = key
            self.value = value
            self.deadline = deadline
            self.kind = kind
            self.renewed = renewed
        }

        var bytes: Int { MemoryLayout<RecordHeader>.size + key.count + (renewed.isNone ? value.count : 8) }

        @inline(__always)
        static func deadline(ttlMilliseconds: Int64, now: MonotonicTime) -> UInt64 {
            if ttlMilliseconds == 0 { return 0 }
            return min(TimeToLive.deadline(ttlMilliseconds: ttlMilliseconds, now: now.milliseconds), TimeToLive.latest)
        }

        func write(to start: UnsafeMutableRawPointer) {
            let valueBytes =
                kind != .live ? RecordHeader.tombstone : renewed.isNone ? UInt32(value.count) : RecordHeader.renewal
            let header = RecordHeader(keyBytes: UInt32(key.count), valueBytes: valueBytes, deadline: deadline)
            start.storeBytes(of: header, as: RecordHeader.self)
            let text = start + MemoryLayout<RecordHeader>.size
            if let source = key.baseAddress { text.copyMemory(from: source, byteCount: key.count) }
            if let source = value.baseAddress { (text + key.count).copyMemory(from: source, byteCount: value.count) }
            if !renewed.isNone { text.storeBytes(of: renewed, toByteOffset: key.count, as: Version.self) }
        }
    }

    /// Stands for a stored value in a write's result. Every replica already has the value, so it need not be sent.
    struct Reference {
        /// The header of a reference. The key follows it.
        private struct Header: BitwiseCopyable {
            var version: Version
            var place: UInt32
            var keyBytes: UInt32
        }

        var key: UnsafeRawBufferPointer
        var version: Version
        /// Where the value belongs: 0 for the response itself, or n for the result of a transaction's nth operation.
        var place: Int

        var bytes: Int { MemoryLayout<Header>.size + key.count }

        func write(to start: UnsafeMutableRawPointer) {
            start.storeBytes(
                of: Header(version: version, place: UInt32(place), keyBytes: UInt32(key.count)),
                as: Header.self
            )
            (start + MemoryLayout<Header>.size).copyMemory(from: key.baseAddress!, byteCount: key.count)
        }

        var encoded: [UInt8] {
            var encoded = [UInt8](repeating: 0, count: bytes)
            encoded.withUnsafeMutableBytes { write(to: $0.baseAddress!) }
            return encoded
        }

        /// Calls `body` with each reference of `bytes`. Returns false if one is truncated.
        @inline(__always) @discardableResult
        static func forEach(in bytes: UnsafeRawBufferPointer, _ body: (Reference) -> Void = { _ in }) -> Bool {
            var offset = 0
            while offset < bytes.count {
                let text = offset + MemoryLayout<Header>.size
                guard text <= bytes.count else { return false }
                let header = bytes.loadUnaligned(fromByteOffset: offset, as: Header.self)
                offset = text + Int(header.keyBytes)
                guard header.keyBytes > 0, offset <= bytes.count else { return false }
                let key = UnsafeRawBufferPointer(rebasing: bytes[text..<offset])
                body(Reference(key: key, version: header.version, place: Int(header.place)))
            }
            return true
        }
    }

    package static var headerBytes: Int { MemoryLayout<Header>.size }

    let start: UnsafeRawPointer

    var header: Header { start.loadUnaligned(as: Header.self) }
    var bytes: Int { Int(start.loadUnaligned(as: UInt32.self)) }

    var result: CallResult {
        let header = header
        let response = start + bytes - Int(header.resultBytes)
        return CallResult(
            response: UnsafeRawBufferPointer(start: response, count: Int(header.resultBytes)),
            references: .init(start: response - Int(header.referenceBytes), count: Int(header.referenceBytes))
        )
    }

    /// Calls `body` with each record and its offset in the entry. Returns false if a record does not fit into the
    /// entry.
    @inline(__always) @discardableResult
    func forEachRecord(_ body: (Record, _ offset: Int) -> Void) -> Bool {
        let end = bytes - Int(header.resultBytes) - Int(header.referenceBytes)
        guard end >= Self.headerBytes else { return false }
        var offset = Self.headerBytes
        while offset < end {
            let text = offset + MemoryLayout<RecordHeader>.size
            guard text <= end else { return false }
            let header = start.loadUnaligned(fromByteOffset: offset, as: RecordHeader.self)
            let keyBytes = Int(header.keyBytes)
            let isLive = header.valueBytes != RecordHeader.tombstone
            let isRenewal = header.valueBytes == RecordHeader.renewal
            let valueBytes = isRenewal ? 8 : isLive ? Int(header.valueBytes) : 0
            guard keyBytes > 0, text + keyBytes + valueBytes <= end else { return false }
            let value = start + text + keyBytes
            let record = Record(
                key: UnsafeRawBufferPointer(start: start + text, count: keyBytes),
                value: UnsafeRawBufferPointer(start: value, count: isRenewal ? 0 : valueBytes),
                deadline: header.deadline,
                kind: isLive ? .live : .deleted,
                renewed: isRenewal ? value.loadUnaligned(as: Version.self) : .none
            )
            body(record, offset)
            offset = text + keyBytes + valueBytes
        }
        return true
    }

    /// Calls `body` with each entry of `bytes`. Returns false if an entry is truncated.
    @inline(__always) @discardableResult
    static func forEach(in bytes: UnsafeRawBufferPointer, _ body: (ReplicationEntry) -> Void) -> Bool {
        var offset = 0
        while offset < bytes.count {
            guard bytes.count - offset >= headerBytes else { return false }
            let entry = ReplicationEntry(start: bytes.baseAddress.unsafelyUnwrapped + offset)
            guard entry.bytes >= headerBytes, entry.bytes <= bytes.count - offset else { return false }
            body(entry)
            offset += entry.bytes
        }
        return true
    }

    /// Returns whether `bytes` consists of entries in which nothing is truncated. Calls `body` with each record.
    @inline(__always)
    package static func check(_ bytes: UnsafeRawBufferPointer, _ body: (Record) -> Void = { _ in }) -> Bool {
        var isWhole = true
        return forEach(in: bytes) { entry in
            let hasWholeRecords = entry.forEachRecord { record, _ in body(record) }
            if !hasWholeRecords || !Reference.forEach(in: entry.result.references) { isWhole = false }
        } && isWhole
    }
}

/// The header of a batch, which is one shard's part of an AppendEntries request. The shard's entries follow it.
package struct EntryBatch: BitwiseCopyable {
    package var shard: UInt32
    package var entryBytes: UInt32
    package var view: UInt64
    var watermarks: Watermarks
    /// The newest version that the primary has sent to this replica.
    package var sent: Version
    /// The primary's count of failures for this replica (`Follower.round`), which identifies stale responses.
    var round: UInt64

    /// Calls `body` with each batch of `bytes` and its entries. Returns false if a batch is truncated.
    @inline(__always) @discardableResult
    package static func forEach(in bytes: UnsafeRawBufferPointer, _ body: (EntryBatch, UnsafeRawBufferPointer) -> Void)
        -> Bool
    {
        var offset = 0
        while offset < bytes.count {
            let first = offset + MemoryLayout<EntryBatch>.size
            guard first <= bytes.count else { return false }
            let batch = bytes.loadUnaligned(fromByteOffset: offset, as: EntryBatch.self)
            offset = first + Int(batch.entryBytes)
            guard offset <= bytes.count else { return false }
            body(batch, UnsafeRawBufferPointer(rebasing: bytes[first..<offset]))
        }
        return true
    }
}

/// A replica's answer to a batch.
package struct FollowerPosition: BitwiseCopyable {
    /// The number of the view in which the replica accepted the batch, or 0 if the node did not accept it.
    package var view: UInt64
    package var last: Version
    package var flushed: Version

    package init(view: UInt64 = 0, last: Version = .none, flushed: Version = .none) {
        self.view = view
        self.last = last
        self.flushed = flushed
    }
}

/// Converts deadlines from another node's monotonic clock to this node's. A converted deadline is late by the message's
/// transit time, and never early.
package struct DeadlineConverter {
    /// The other node's monotonic time when it sent the message, in milliseconds.
    let theirs: UInt64
    let ours: MonotonicTime

    package init(theirs: UInt64, ours: MonotonicTime) {
        self.theirs = theirs
        self.ours = ours
    }

    func convert(_ deadline: UInt64) -> UInt64 {
        if deadline == 0 { return 0 }
        let remaining = min(TimeToLive.latest, deadline - min(deadline, theirs))
        return min(TimeToLive.latest, (ours + remaining).milliseconds)
    }
}

extension [UInt8] {
    /// Appends a record as an entry encodes it.
    package mutating func append(_ record: ReplicationEntry.Record) {
        let offset = count
        append(contentsOf: repeatElement(0, count: record.bytes))
        withUnsafeMutableBytes { record.write(to: $0.baseAddress! + offset) }
    }
}
