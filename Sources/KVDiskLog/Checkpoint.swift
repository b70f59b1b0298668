import Synchronization

/// Copies of all records that the tables hold, written while requests go on. Once it is complete it replaces the log
/// before its beginning.
///
/// The sweeps of the tables append to it, each shard by one appender, every record at least once.
/// Meanwhile one thread calls `write` whenever something waits, and in the end `finish`.
package final class Checkpoint: Sendable {
    private struct Files: Sendable {
        var segment: Segment?
        var sealed: [Manifest.File] = []
    }

    private let log: RecordLog
    private let start: CheckpointStart
    private let signals: LogSignals
    private let appenders = Mutex<[LogAppender]>([])
    private let files = Mutex(Files())

    /// What may wait for the disk, in bytes.
    private static let maxWaitingBytes = 8 << 20

    init(log: RecordLog, frameBytes: Int, start: CheckpointStart) {
        self.log = log
        // New memory would cost page faults while a stripe is locked.
        signals = LogSignals(maxBufferedBytes: .max, frameBytes: frameBytes, maxSpareFrames: .max)
        self.start = start
    }

    package func makeAppender() -> LogAppender {
        let appender = LogAppender(signals: signals)
        appenders.withLock { $0.append(appender) }
        return appender
    }

    /// False = too much data waits for the disk. Sweeps pause until it is true again.
    package var hasRoom: Bool { signals.bufferedBytes.load(ordering: .relaxed) < Self.maxWaitingBytes }

    /// Writes and flushes what was appended. It may run beside `RecordLog.flush`, on another thread.
    /// - Throws: The disk's reason, or that the log has dropped records. The checkpoint is of no use any more: cancel
    ///   it, and begin another one later.
    package func write() throws(DiskError) {
        try log.checkForLoss()
        let appenders = appenders.withLock { $0 }
        try files.withLock { (files) throws(DiskError) in
            var rest = appenders.flatMap { $0.take() }
            while !rest.isEmpty {
                if files.segment == nil { files.segment = try log.makeCheckpointSegment(first: rest[0]) }
                let frames = Array(rest[..<files.segment!.capacity(for: rest)])
                if frames.isEmpty {
                    Self.seal(&files)
                    continue
                }
                try files.segment!.write(frames)
                rest.removeFirst(frames.count)
                for frame in frames { frame.owner?.release(frame) }
            }
        }
    }

    /// Call it when every sweep has appended all it has. Writes the rest; the checkpoint counts from now on.
    /// - Throws: As `write`.
    package func finish() throws(DiskError) {
        try write()
        let sealed = files.withLock { files in
            Self.seal(&files)
            return files.sealed
        }
        try log.install(sealed, from: start)
    }

    /// Abandons the checkpoint. Its files will be deleted.
    package func cancel() {
        let names = files.withLock { files in
            Self.seal(&files)
            defer { files.sealed = [] }
            return files.sealed.map(\.name)
        }
        log.cancelCheckpoint(dropping: names)
    }

    private static func seal(_ files: inout Files) {
        guard let segment = files.segment else { return }
        segment.giveBackRoom()
        files.sealed.append(segment.entry(isSealed: true))
        files.segment = nil
    }
}
