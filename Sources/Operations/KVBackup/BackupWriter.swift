import KVCore
import KVDiskLog
import KVOperations
import KVRedisKeys
import KVReplica
import KVShardMap
import KVWire

/// Writes a backup in the format of a node's write-ahead log.
final class BackupWriter {
    /// How the backup gets its disk space.
    struct Space {
        let segmentBytes: Int
        /// Throws unless so many more bytes may be written.
        let require: (_ bytes: Int) throws(CommandFailure) -> Void
    }

    private static let flushBytes = 4 << 20

    private let time: ClusterTime
    private let log: WriteAheadLog
    private let appender: LogAppender
    private(set) var hasFailed = false
    private let space: Space

    init(
        _ directory: String,
        on disk: any Disk,
        space: Space,
        label: BackupLabel,
        routing: KeyRouting,
        time: ClusterTime
    )
        throws(CommandFailure)
    {
        self.time = time
        self.space = space
        do {
            var configuration = WriteAheadLog.Configuration()
            configuration.reservedSegments = 0
            configuration.segmentBytes = space.segmentBytes
            let identity = LogIdentity(cluster: label.cluster, node: LogIdentity.backupNode)
            try Self.clear(disk, for: identity)
            try space.require(configuration.segmentBytes)
            let logReplay = try LogReplay(disk: disk, identity: identity, configuration: configuration)
            while logReplay.loadNext({ _ in }) {}
            log = try logReplay.start(now: 0)
            log.note(routing)
            log.setNote(BackupLabel.timeNote, to: Array("\(label.takenAt.milliseconds)".utf8))
            appender = log.makeAppender()
        } catch let shortage as CommandFailure where shortage.isVolumeFull {
            throw shortage
        } catch { throw CommandFailure("can't write a backup to \(directory): \(error)") }
    }

    /// Removes an unfinished backup of the same cluster. Throws if the directory has anything else.
    private static func clear(_ disk: any Disk, for identity: LogIdentity) throws {
        // Ignore lost+found, which exists even on a freshly formatted volume.
        let names = try disk.names().filter { $0 != "lost+found" }
        if names.isEmpty { return }
        let report = try? LogReplay(disk: disk, identity: nil).report
        let manifests = names.filter { $0.hasPrefix("manifest") }
        let segments = names.filter { $0.hasPrefix("log-") && Int($0.dropFirst(4)) != nil }
        guard report?.identity == identity, report?.wasClosed == false, manifests.count + segments.count == names.count
        else { throw CommandFailure("it is not empty") }
        // Delete the manifests last, so that an interruption still leaves a recognizable unfinished backup.
        for name in segments + manifests { try disk.remove(name) }
    }

    func append(_ records: [ShardValue]) throws(CommandFailure) {
        let now = time.milliseconds
        for record in records { record.withLogRecord(now: now) { appender.append($0) } }
        if log.backlog(now: 0).bytes >= Self.flushBytes { try flush() }
    }

    /// Logs that the shard's records written so far must be ignored.
    func erase(_ shard: Int) { appender.append(.isErased, of: shard) }

    private func flush() throws(CommandFailure) {
        do throws(CommandFailure) {
            try space.require(log.backlog(now: 0).bytes + space.segmentBytes)
        } catch {
            hasFailed = true
            throw error
        }
        if !log.flush(now: 0) || log.state != .healthy {
            hasFailed = true
            throw CommandFailure("the backup is not complete: \(log.state.reason ?? "disk failure")")
        }
    }

    func finish(_ label: BackupLabel, databases: DatabaseSettings?) throws(CommandFailure) {
        if let databases { log.setNote(DatabaseSettings.name, to: databases.bytes) }
        log.setNote(BackupLabel.lossesNote, to: NodeLogMetadata.bytes(label.lastLosses))
        let end = [label.endedAt?.milliseconds ?? 0] + label.positions.map(\.rawValue)
        log.setNote(BackupLabel.endNote, to: NodeLogMetadata.bytes(end))
        if label.isDoubtful { log.setNote(BackupLabel.doubtNote, to: [1]) }
        log.setNote(RecordArchive.distinctKeysNote, to: [1])
        try flush()
        do { try log.close() } catch { throw CommandFailure("the backup is not complete: \(error)") }
        log.giveBackRoom()
    }
}

extension ShardValue {
    /// Whether it is a published message, which no backup has.
    var isMessage: Bool { key.withUnsafeBytes(RecordGroup.init(ofRecord:))?.kind == .message }

    /// - Parameter now: when the value has arrived, in milliseconds since 1970.
    func withLogRecord(now: UInt64, _ body: (LogRecord) throws -> Void) rethrows {
        let deadline = TimeToLive.deadline(ttlMilliseconds: ttlMillisecondsRemaining, now: now)
        try key.withUnsafeBytes { key in
            try value.withUnsafeBytes {
                try body(LogRecord(key: key, value: $0, version: version, deadline: deadline, kind: kind))
            }
        }
    }
}
