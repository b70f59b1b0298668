import KVDiskLog
import SimulatedDisk

/// What a directory gives back.
struct Loaded {
    var logReplay: LogReplay
    /// The last record of each key.
    var rows: [String: Row] = [:]

    init(_ disk: any Disk, _ configuration: WriteAheadLog.Configuration = .small) throws(LogError) {
        logReplay = try LogReplay(disk: disk, identity: .test, configuration: configuration)
        while logReplay.loadNext({ entry in
            guard case .record(let record) = entry else { return }
            let row = Row(record)
            rows[row.key] = row
        }) {}
    }

    var faults: [LogDataLoss] { logReplay.report.faults }
}

extension LogIdentity {
    static let test = LogIdentity(cluster: "c1", node: "n1")
}

extension WriteAheadLog.Configuration {
    /// Segments that fill soon.
    static var small: Self {
        var configuration = Self()
        configuration.segmentBytes = 8 << 10
        configuration.frameBytes = 512
        configuration.maxBufferedBytes = 4 << 10
        return configuration
    }
}

extension WriteAheadLog {
    /// A complete checkpoint of these rows. It reads them after it has begun, as a sweep does.
    func checkpoint(_ rows: @autoclosure () -> some Collection<Row>) throws {
        let checkpoint = try beginCheckpoint(bytes: rows().count * 32)
        let appender = checkpoint.makeAppender()
        for row in rows() { appender.append(row) }
        try checkpoint.finish()
    }
}
