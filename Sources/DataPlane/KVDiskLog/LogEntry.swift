package import KVCore

/// An entry of the write-ahead log. Entries are replayed in the order in which they were appended, and the last one of
/// a key wins.
package enum LogEntry {
    case record(LogRecord)
    case renewal(LogExpiryUpdate)
    case shard(Int, ShardEvent)

    /// The entry's version, or `.none` if it has none.
    package var version: Version {
        switch self {
        case .record(let record): record.version
        case .renewal(let renewal): renewal.version
        case .shard(_, .isAt(let version)), .shard(_, .isInconsistent(let version)),
            .shard(_, .purgeVersion(let version)):
            version
        case .shard(_, .isErased), .shard(_, .isKept): .none
        }
    }
}

/// A new deadline and version for the same value. It borrows its key, as a `LogRecord` does.
package struct LogExpiryUpdate {
    package var key: UnsafeRawBufferPointer
    /// The version of the value that is renewed. Replay skips the renewal if the key has another version, which can be
    /// newer (from a checkpoint) or older (after damage to a file).
    package var previous: Version
    package var version: Version
    /// The new expiry time in milliseconds since 1970, or 0 for no expiry.
    package var deadline: UInt64

    package init(key: UnsafeRawBufferPointer, previous: Version, version: Version, deadline: UInt64) {
        self.key = key
        self.previous = previous
        self.version = version
        self.deadline = deadline
    }
}

/// A change to the state of a node's copy of a shard, as opposed to a change of one record.
package enum ShardEvent: Sendable, Hashable {
    /// The copy is exactly the state of the shard at this version. Each later record advances that position.
    case isAt(Version)
    /// The copy was at this version and is now catching up, so the following records may come in any order.
    case isInconsistent(Version)
    /// The earlier records do not count any more. A copy that `isKept` outlasts this only if an `isInconsistent` with a
    /// version follows.
    case isErased
    /// If the copy is exact now, the disk keeps it until the next `isAt`, whatever follows.
    case isKept
    /// The copy may lack tombstones up to this version.
    case purgeVersion(Version)
}

// MARK: Encoding

extension LogEntry {
    /// The first byte of a control record's value. The other eight bytes hold a renewal's previous version, or a
    /// shard's number.
    private enum Control: UInt8 {
        case renewal, isAt, isInconsistent, isErased, purgeVersion, isKept

        static let valueBytes = 9
    }

    /// Decodes an entry. Returns nil for a note (the log's own metadata) and for an unknown control record.
    @inline(always)
    init?(_ header: RecordHeader, key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        let version = header.version
        let deadline = header.deadline
        switch header.kind {
        case .live, .deleted:
            let kind: RecordKind = header.kind == .live ? .live : .deleted
            self = .record(LogRecord(key: key, value: value, version: version, deadline: deadline, kind: kind))
        case .note: return nil
        case .control:
            guard value.count == Control.valueBytes, let control = Control(rawValue: value[0]) else { return nil }
            let number = value.baseAddress!.word(at: 1)
            switch control {
            case .renewal:
                let previous = Version(rawValue: number)
                self = .renewal(LogExpiryUpdate(key: key, previous: previous, version: version, deadline: deadline))
            case .isAt: self = .shard(Int(clamping: number), .isAt(version))
            case .isInconsistent: self = .shard(Int(clamping: number), .isInconsistent(version))
            case .isErased: self = .shard(Int(clamping: number), .isErased)
            case .isKept: self = .shard(Int(clamping: number), .isKept)
            case .purgeVersion: self = .shard(Int(clamping: number), .purgeVersion(version))
            }
        }
    }

    /// Calls `body` with the entry's header, key and value in their on-disk form.
    func withParts<Result>(_ body: (RecordHeader, UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Result) -> Result {
        var key = UnsafeRawBufferPointer(start: nil, count: 0)
        var deadline = UInt64(0)
        let (control, number): (Control, UInt64)
        switch self {
        case .record(let record): return body(RecordHeader(record), record.key, record.value)
        case .renewal(let renewal):
            key = renewal.key
            deadline = renewal.deadline
            control = .renewal
            number = renewal.previous.rawValue
        case .shard(let shard, .isAt):
            control = .isAt
            number = UInt64(shard)
        case .shard(let shard, .isInconsistent):
            control = .isInconsistent
            number = UInt64(shard)
        case .shard(let shard, .isErased):
            control = .isErased
            number = UInt64(shard)
        case .shard(let shard, .isKept):
            control = .isKept
            number = UInt64(shard)
        case .shard(let shard, .purgeVersion):
            control = .purgeVersion
            number = UInt64(shard)
        }
        let header = RecordHeader(
            version: version,
            deadline: deadline,
            kind: .control,
            keyBytes: key.count,
            valueBytes: Control.valueBytes
        )
        return withUnsafeTemporaryAllocation(byteCount: Control.valueBytes, alignment: 1) { value in
            value[0] = control.rawValue
            value.baseAddress!.set(number, at: 1)
            return body(header, key, UnsafeRawBufferPointer(rebasing: value[..<Control.valueBytes]))
        }
    }
}
