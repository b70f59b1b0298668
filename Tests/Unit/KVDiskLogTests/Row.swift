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

    func withRecord<Result>(_ body: (LogRecord) -> Result) -> Result {
        Array(key.utf8).withUnsafeBytes { key in
            Array(value.utf8).withUnsafeBytes { value in
                body(LogRecord(key: key, value: value, version: version, deadline: deadline, kind: kind))
            }
        }
    }
}

extension LogAppender {
    func append(_ row: Row, of shard: Int? = nil) { row.withRecord { append($0, of: shard) } }
}
