import KVCore
import KVDiskLog

/// A record with bytes of its own.
struct Row: Hashable {
    var key: String
    var value: String
    var version: Version
    /// In milliseconds since 1970; 0 = never.
    var deadline: UInt64 = 0
    var kind = RecordKind.live

    init(_ key: String, _ value: String, at time: UInt64, deadline: UInt64 = 0) {
        self.key = key
        self.value = value
        version = Version(rawValue: time)
        self.deadline = deadline
    }

    init(deleted key: String, at time: UInt64) {
        self.init(key, "", at: time)
        kind = .deleted
    }

    init(_ record: LogRecord) {
        self.init(
            String(decoding: record.key, as: UTF8.self),
            String(decoding: record.value, as: UTF8.self),
            at: record.version.rawValue,
            deadline: record.deadline
        )
        kind = record.kind
    }

    func isVisible(at now: UInt64) -> Bool { kind == .live && !TimeToLive.isExpired(deadline: deadline, now: now) }

    /// When it was written, if its version has that time above its lowest 16 bits.
    var milliseconds: UInt64 { version.rawValue >> 16 }
}

extension LogAppender {
    @discardableResult
    func append(_ row: Row) -> UInt64 {
        Array(row.key.utf8).withUnsafeBytes { key in
            Array(row.value.utf8).withUnsafeBytes { value in
                append(
                    LogRecord(key: key, value: value, version: row.version, deadline: row.deadline, kind: row.kind)
                )
            }
        }
    }
}

extension Dictionary<String, Row> {
    /// What a table does: the greatest version stays.
    mutating func merge(_ row: Row) {
        if let known = self[row.key], known.version >= row.version { return }
        self[row.key] = row
    }
}
