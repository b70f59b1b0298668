import Synchronization

/// Replays a data directory at startup, and then reopens its write-ahead log.
///
/// The checkpoint comes first, and then the log since its start. The last entry of a key wins, whatever its version.
/// The caller must keep values that are past their deadline, because a later entry may renew them.
///
/// ```
/// let logReplay = try LogReplay(disk: disk, identity: identity)
/// while logReplay.loadNext({ entry in table.replay(entry) }) {}
/// let log = try logReplay.start(now: milliseconds)
/// ```
package final class LogReplay: Sendable {
    private struct State {
        var next = 0
        var outcomes: [LogSegmentReader.Outcome?]
        var faults: [LogDataLoss]
        var damagedShards: ShardMask
        var notes: [String: LogMetadata.Note] = [:]
    }

    private let disk: any Disk
    private let manifest: Manifest
    private let configuration: WriteAheadLog.Configuration
    private let state: Mutex<State>

    /// Reads the directory's manifest, without changing anything.
    /// - Parameter identity: the cluster and node that must own the data, or nil to accept any owner.
    package convenience init(
        disk: any Disk,
        identity: LogIdentity?,
        configuration: WriteAheadLog.Configuration = .init()
    ) throws(LogError) {
        precondition(identity?.isValid ?? true, "names of clusters and nodes are one line of at most 1,024 bytes")
        guard let manifest = try Manifest(disk) ?? identity.map({ Manifest(identity: $0) }) else { throw .noData }
        if let identity, manifest.identity != identity {
            throw .otherOwner(found: manifest.identity, expected: identity)
        }
        let isUnfinished = identity == nil && manifest.identity.node == LogIdentity.backupNode && !manifest.isClosed
        self.init(disk: disk, manifest, configuration, isUnfinished: isUnfinished)
    }

    /// - Parameter isUnfinished: whether the directory is a backup that lacks an unknown part of its records.
    init(disk: any Disk, _ manifest: Manifest, _ configuration: WriteAheadLog.Configuration, isUnfinished: Bool) {
        self.disk = disk
        self.configuration = configuration
        self.manifest = manifest
        state = Mutex(
            State(
                outcomes: .init(repeating: nil, count: manifest.files.count),
                faults: isUnfinished ? [.unfinishedBackup] : manifest.damagedShards == .empty ? [] : [.earlierDamage],
                damagedShards: isUnfinished ? .all : manifest.damagedShards
            )
        )
    }

    /// Returns a replay of the same files, from their beginning.
    package func restarted() -> LogReplay { LogReplay(disk: disk, manifest, configuration, isUnfinished: false) }

    /// An estimate of the number of bytes to read.
    package var bytes: Int { manifest.files.count * configuration.segmentBytes }

    /// Reads a metadata note from the start of the newest file, without loading any records. It may be stale or
    /// missing.
    package func hint(_ name: String) -> [UInt8]? {
        guard let file = manifest.files.last, let opened = try? disk.open(file.name, room: nil) else { return nil }
        do {
            var reader = try LogSegmentReader(opened, file)
            return reader.firstNotes()[name]?.bytes
        } catch { return nil }
    }

    /// Reads the metadata notes without loading any records. Each log file begins with all notes, so this reads only
    /// the newest file that has any.
    package func peekAtNotes() -> [String: [UInt8]] {
        for file in manifest.files.reversed() {
            do {
                var reader = try LogSegmentReader(disk.open(file.name, room: nil), file)
                let notes = reader.read { _ in }.notes
                if !notes.isEmpty { return notes.mapValues(\.bytes) }
            } catch { continue }
        }
        return [:]
    }

    /// Reads the next file, and passes its entries to `body`. Returns false if no file was left.
    package func loadNext(_ body: (LogEntry) -> Void) -> Bool {
        let index = state.withLock { state in
            defer { state.next += 1 }
            return state.next
        }
        guard index < manifest.files.count else { return false }
        let file = manifest.files[index]
        var faults: [LogDataLoss] = []
        var outcome: LogSegmentReader.Outcome?
        var damagedShards = ShardMask.all
        do {
            let opened = try disk.open(file.name, room: nil)
            var reader = try LogSegmentReader(opened, file, ablations: configuration.ablations)
            let hasHeader = reader.header() == file.header(of: manifest.identity)
            if !hasHeader {
                faults.append(.damaged(file: file.name, bytes: 0..<LogSegmentHeader.size))
            }
            // Compare an unsealed file's size with its preallocated size. Otherwise a truncated file would look like
            // one to which fewer records were written.
            let size = try opened.size()
            let isTruncated = file.end == nil && size < file.room
            if isTruncated { faults.append(.truncated(file: file.name, bytes: size)) }
            let result = reader.read(body)
            faults += result.damaged.map { .damaged(file: file.name, bytes: $0) }
            if let error = result.outage { faults.append(.unreadable(error)) }
            // The header has no entries, and a valid frame proves as well that this is the right file.
            if !isTruncated, hasHeader || result.hasValidFrame || file.end != nil {
                damagedShards = result.damagedShards
            }
            outcome = result
        } catch {
            faults.append(.unreadable(error))
        }
        state.withLock { state in
            state.outcomes[index] = outcome
            state.faults += faults
            state.damagedShards.formUnion(damagedShards)
            for (name, note) in outcome?.notes ?? [:] { state.notes.keepNewest(name, note) }
        }
        return true
    }

    /// The files and faults found so far. The report is complete once `loadNext` has returned false.
    package var report: ReplayReport {
        state.withLock { state in
            var report = ReplayReport(identity: manifest.identity, faults: state.faults, wasClosed: manifest.isClosed)
            report.damagedShards = state.damagedShards
            for (file, outcome) in zip(manifest.files, state.outcomes) {
                guard let outcome else { continue }
                report.files.append(
                    .init(
                        name: file.name,
                        records: outcome.records,
                        tombstones: outcome.tombstones,
                        bytes: outcome.end
                    )
                )
            }
            return report
        }
    }

    /// The newest value of each metadata note (see `WriteAheadLog.setNote`), by name.
    package var notes: [String: [UInt8]] { state.withLock { $0.notes.mapValues(\.bytes) } }

    /// Opens the write-ahead log for appending. All files must have been loaded.
    /// - Parameter now: the time in milliseconds, on the same clock as for `WriteAheadLog.flush`.
    /// - Throws: if the directory is not writable, or an existing file could not be read.
    package func start(now: UInt64) throws(DiskError) -> WriteAheadLog {
        let names = try disk.names()
        var manifest = manifest
        // Refuse to start if an existing file could not be read. It may be intact, and the next checkpoint would
        // delete it.
        for case (let file, nil) in zip(manifest.files, state.withLock { $0.outcomes }) where names.contains(file.name)
        {
            throw DiskError("read \(file.name)", "check its owner and mode, and try again")
        }
        if let error = state.withLock({ $0.outcomes.compactMap { $0?.outage }.first }) {
            throw DiskError(error.action, "\(error.reason): repair the disk; otherwise \(LogError.howToBeginAnew)")
        }
        // Rewrite and flush the tail of each unsealed file. A killed process may have left writes there unflushed; they
        // have just been replayed, so a power cut must not lose them.
        for case (let file, let outcome?) in zip(manifest.files, state.withLock { $0.outcomes }) where file.end == nil {
            for range in outcome.unconfirmed { try disk.open(file.name, room: 0).writeAgain(range) }
        }
        state.withLock { state in
            precondition(state.next > manifest.files.count, "the log starts before all files are loaded")
            manifest.isClosed = false
            manifest.damagedShards = state.damagedShards
            for (index, outcome) in state.outcomes.enumerated() {
                if let outcome { manifest.files[index].end = outcome.end }
            }
        }
        var catalog = Catalog(disk: disk, configuration, manifest: manifest, names: names)
        // Write the manifest before the first segment, which could not be identified without it.
        try catalog.commit()
        let obsolete = lastFileWithOnlyNotes
        // Remove writes that a power cut tore, and release unused space.
        for (old, new) in zip(self.manifest.files, manifest.files) where old.end == nil && old.name != obsolete {
            if let end = new.end { try? disk.open(new.name, room: 0).truncate(to: end) }
        }
        let notes = LogMetadata(state.withLock { $0.notes })
        let signals = LogSignals(
            maxBufferedBytes: configuration.maxBufferedBytes,
            frameBytes: configuration.frameBytes,
            ablations: configuration.ablations
        )
        return WriteAheadLog(
            writer: try LogWriter(
                catalog: catalog,
                notes: notes,
                signals: signals,
                faults: state.withLock { $0.faults },
                replacing: obsolete
            ),
            notes: notes,
            now: now
        )
    }

    /// The name of the newest log file if the next one can replace it, because that begins with all notes too.
    private var lastFileWithOnlyNotes: String? {
        guard let file = manifest.files.last, file.kind == .log,
            let outcome = state.withLock({ $0.outcomes[manifest.files.count - 1] })
        else { return nil }
        return outcome.hasEntries || !outcome.damaged.isEmpty ? nil : file.name
    }
}

extension [String: LogMetadata.Note] {
    mutating func keepNewest(_ name: String, _ note: LogMetadata.Note) {
        if (self[name]?.number ?? 0) < note.number { self[name] = note }
    }
}
