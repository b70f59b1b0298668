import Dispatch
import KVCore
import KVDiskLog
import KVOperations
import KVReplica
import Synchronization

/// Runs the command of `--copy` for each file of a series. Rounds are copied in their order, and do not wait for full
/// backups. A small file remembers the progress, so that a restart copies nothing twice.
final class OffSiteCopier: Sendable {
    /// Times in the files' names, in milliseconds since 1970.
    struct Progress {
        /// Earlier full backups are from before this command, and are left out.
        var firstFull: UInt64 = 0
        /// The rounds are copied up to this one.
        var lastIncremental: UInt64 = 0
        /// The full backups that are copied. A later one has an earlier time if the clocks were set back.
        var fullBackups: Set<UInt64> = []
    }

    private static let fileName = "copied"
    private static let maxFileBytes = 1 << 20
    private static let incrementalTimeoutSeconds = 15 * 60
    private static let fullTimeoutSeconds = 12 * 3600

    private let command: CopyCommand
    private let series: BackupSeries
    private let cluster: String
    /// Identifies the command and the cluster. Another command may have another destination, so it begins again.
    private let fingerprint: UInt64
    private let state: Mutex<Progress>

    init(_ command: CopyCommand, for series: BackupSeries, of cluster: String, now: UInt64) {
        self.command = command
        self.series = series
        self.cluster = cluster
        fingerprint = Array("\(cluster) \(command.text)".utf8).withUnsafeBytes(RoutingHash.fingerprint)
        let file = try? series.folder.open(Self.fileName, room: nil)
        var bytes = [UInt8](repeating: 0, count: min(max(24, (try? file?.size()) ?? 0), Self.maxFileBytes))
        _ = bytes.withUnsafeMutableBytes { try? file?.read(into: $0, at: 0) }
        let saved = NodeLogMetadata.numbers(bytes)
        var progress = Progress()
        if saved[0] == fingerprint {
            progress = Progress(firstFull: saved[1], lastIncremental: saved[2], fullBackups: Set(saved.dropFirst(3)))
        } else if let newest = series.entries(of: cluster).last(where: { $0.kind != .doubtful && $0.time <= now }),
            let label = newest.label
        {
            progress = Progress(firstFull: newest.time, lastIncremental: label.takenAt.milliseconds - 1)
        }
        state = Mutex(progress)
        if saved[0] != fingerprint {
            // Otherwise a restart before the first successful copy would forget the files that are waiting.
            try? series.folder.remove(Self.fileName)
            save { _ in }
        }
    }

    var progress: Progress { state.withLock { $0 } }

    /// Whether a full backup has yet to be copied.
    func isWaiting(_ entry: BackupSeries.Entry) -> Bool {
        entry.time >= progress.firstFull && !progress.fullBackups.contains(entry.time)
    }

    /// Copies the rounds that are waiting, and stops at the first failure.
    func copyIncrementals() throws(CommandFailure) {
        for time in IncrementalBackupFolder(series.folder).times where time > progress.lastIncremental {
            try copy(IncrementalBackup.fileName(endedAt: time), timeoutSeconds: Self.incrementalTimeoutSeconds)
            save { $0.lastIncremental = time }
        }
    }

    /// Copies the newest waiting full backup, and returns whether there was one. If a slow copy began with the oldest,
    /// each backup could be deleted before its copy is complete.
    func copyFullBackup() throws(CommandFailure) -> Bool {
        let entries = BackupSeries.entries(in: series.path)
        let waiting = entries.filter { isWaiting($0) && $0.cluster == cluster }
        guard let entry = waiting.last(where: { $0.kind != .doubtful }) ?? waiting.last else { return false }
        try copy(entry.name, timeoutSeconds: Self.fullTimeoutSeconds)
        save { $0.fullBackups = $0.fullBackups.intersection(entries.map(\.time)).union([entry.time]) }
        return true
    }

    private func copy(_ name: String, timeoutSeconds: Int) throws(CommandFailure) {
        guard let outcome = command.run(on: "\(series.path)/\(name)", timeoutSeconds: timeoutSeconds) else { return }
        throw CommandFailure("\(name) was not copied: the --copy command \(outcome)")
    }

    /// A note that is lost only makes the next process copy some files again. The rest of a longer one stays true.
    private func save(_ change: (inout Progress) -> Void) {
        state.withLock { progress in
            change(&progress)
            let numbers = [fingerprint, progress.firstFull, progress.lastIncremental] + progress.fullBackups.sorted()
            NodeLogMetadata.bytes(numbers).withUnsafeBytes {
                _ = try? series.folder.open(Self.fileName, room: 0).write([$0], at: 0)
            }
        }
    }
}

/// Runs work that blocks on a queue of its own, so that it holds up no task.
func offload<Value: Sendable>(_ work: @escaping @Sendable () throws -> Value) async throws -> Value {
    try await withCheckedThrowingContinuation { continuation in
        DispatchQueue(label: "backups").async { continuation.resume(with: Result(catching: work)) }
    }
}
