import Synchronization

/// A snapshot of all records in memory, written while requests continue. Once complete, it replaces the part of the
/// write-ahead log from before its start.
///
/// Scans of the tables append every record at least once, using one appender for each shard. Meanwhile one thread calls
/// `write` whenever data is buffered, and finally `finish`.
package final class Checkpoint: Sendable {
    private struct Files: Sendable {
        var segment: LogSegment?
        var sealed: [Manifest.File] = []
    }

    private let log: WriteAheadLog
    private let start: CheckpointStart
    private let signals: LogSignals
    private let appenders = Mutex<[LogAppender]>([])
    private let files = Mutex(Files())

    /// The maximum number of bytes that may be buffered for the disk.
    private static let maxWaitingBytes = 8 << 20

    init(log: WriteAheadLog, frameBytes: Int, start: CheckpointStart) {
        self.log = log
        // Reuse all write buffers (frames), because fresh memory would cause page faults while a table is locked.
        signals = LogSignals(maxBufferedBytes: .max, frameBytes: frameBytes, maxSpareFrames: .max)
        self.start = start
    }

    package func makeAppender() -> LogAppender {
        let appender = LogAppender(signals: signals)
        appenders.withLock { $0.append(appender) }
        return appender
    }

    /// Whether the buffer can take more records. The table scans pause while it is false.
    package var hasRoom: Bool { signals.bufferedBytes.load(ordering: .relaxed) < Self.maxWaitingBytes }

    /// Writes and flushes the buffered records. It may run concurrently with `WriteAheadLog.flush`, on another thread.
    /// - Throws: if the disk fails or the log has dropped records. The checkpoint is then useless: cancel it, and begin
    ///   another one later.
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

    /// Writes the remaining records and installs the checkpoint. Call it when all table scans are complete.
    /// - Throws: the same errors as `write`.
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
