package import KVCore
package import KVDiskLog
package import KVMetadata
import KVShardMap

/// Appends one shard's changes to the node's write-ahead log. Use it under the shard's lock, right after the change in
/// memory: then the log has the shard's changes in the order in which they happened.
struct ShardLog {
    private let shard: Int
    /// These references are unmanaged because the node keeps the write-ahead log and the appender alive.
    private let log: Unmanaged<NodeLog>
    private let appender: Unmanaged<LogAppender>

    init(_ log: NodeLog, shard: Int) {
        self.shard = shard
        self.log = .passUnretained(log)
        appender = .passUnretained(log.appender(of: shard))
    }

    @inline(__always)
    func append(_ record: ReplicationEntry.Record, _ version: Version) {
        appender._withUnsafeGuaranteedRef { appender in
            if record.renewed.isNone { return appender.append(logged(record, version), of: shard) }
            appender.append(entry: entry(record, version), of: shard)
        }
    }

    @inline(never)
    func append(_ event: ShardEvent) { appender.takeUnretainedValue().append(event, of: shard) }

    /// Puts all records of one atomic write into one log frame, so that a crash leaves all of them or none.
    @inline(never)
    func appendRecords(of replicationEntry: ReplicationEntry) {
        var entries: [LogEntry] = []
        replicationEntry.forEachRecord { record, _ in entries.append(entry(record, replicationEntry.header.version)) }
        appender.takeUnretainedValue().append(together: entries, of: shard)
    }

    /// Puts the events into one log frame, so that a crash leaves all of them or none.
    func append(together events: [ShardEvent]) {
        appender.takeUnretainedValue().append(together: events.map { .shard(shard, $0) }, of: shard)
    }

    func append(_ entry: LogEntry) { appender.takeUnretainedValue().append(entry: entry, of: shard) }

    func flushSoon() { log.takeUnretainedValue().flushSoon() }

    private func entry(_ record: ReplicationEntry.Record, _ version: Version) -> LogEntry {
        let logged = logged(record, version)
        if record.renewed.isNone { return .record(logged) }
        return .renewal(
            LogExpiryUpdate(key: record.key, previous: record.renewed, version: version, deadline: logged.deadline)
        )
    }

    @inline(__always)
    private func logged(_ record: ReplicationEntry.Record, _ version: Version) -> LogRecord {
        let deadline = log._withUnsafeGuaranteedRef { $0.clock.convert(record.deadline) }
        return LogRecord(
            key: record.key,
            value: record.value,
            version: version,
            deadline: deadline,
            kind: record.kind
        )
    }
}

extension ShardEvent {
    /// The events after which the earlier records of a shard are only on the disk, as its kept copy (R9).
    /// - Parameter version: the position of the copy in memory.
    package static func eviction(at version: Version) -> [ShardEvent] {
        [.isKept, .isErased, .isInconsistent(version)]
    }

    package init(_ position: CopyPosition) {
        self = position.isInconsistent ? .isInconsistent(position.version) : .isAt(position.version)
    }
}
