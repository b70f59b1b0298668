import Glibc
import KVDiskLog
import KVOperations
import Synchronization

/// Checks the files of a series for damage. It reads each one when it is new or has changed, and again after an hour,
/// because a disk may damage it silently.
final class BackupVerifier: Sendable {
    private struct State {
        var began = ContinuousClock.now
        /// By path, the stamps with which rounds and full backups were read without a fault.
        var intact: [String: [Int]] = [:]
        var labels: [String: BackupLabel] = [:]
        /// The paths whose damage was logged.
        var damaged: Set<String> = []
    }

    private static let interval = Duration.seconds(3600)

    private let series: BackupSeries
    private let log: @Sendable (String) -> Void
    private let state = Mutex(State())

    init(_ series: BackupSeries, log: @escaping @Sendable (String) -> Void) {
        self.series = series
        self.log = log
    }

    /// Returns nil if the full backup is damaged.
    func label(of entry: BackupSeries.Entry) -> BackupLabel? {
        let names = (try? FileDisk(reading: entry.path).names()) ?? []
        let stamp = names.sorted().flatMap { Self.stamp(of: "\(entry.path)/\($0)") }
        return state.withLock { state in
            let isIntact = verify(entry.path, stamp, &state) { $0.labels[entry.path] = try entry.verifiedLabel() }
            return isIntact ? state.labels[entry.path] : nil
        }
    }

    /// The chain that a restore would find.
    func chain(of label: BackupLabel, through limit: UInt64 = .max) -> BackupChain {
        BackupChain(
            label,
            in: IncrementalBackupFolder(series.folder),
            through: limit,
            verifies: false,
            isIntact: isIntact(incremental:)
        )
    }

    private func isIntact(incremental time: UInt64) -> Bool {
        let path = "\(series.path)/\(IncrementalBackup.fileName(endedAt: time))"
        return state.withLock { state in
            verify(path, Self.stamp(of: path), &state) { _ in
                _ = try IncrementalBackupFolder(series.folder).incremental(time, verifies: true)
            }
        }
    }

    private func verify(_ path: String, _ stamp: [Int], _ state: inout State, read: (inout State) throws -> Void)
        -> Bool
    {
        if state.began.duration(to: .now) > Self.interval { state = State() }
        if state.intact[path] == stamp { return true }
        do { try read(&state) } catch {
            if state.damaged.insert(path).inserted { log("warning: \(error)") }
            return false
        }
        state.intact[path] = stamp
        return true
    }

    /// Numbers that change whenever the file is written.
    private static func stamp(of path: String) -> [Int] {
        var file = stat()
        return stat(path, &file) == 0 ? [Int(file.st_size), file.st_ctim.tv_sec, file.st_ctim.tv_nsec] : []
    }
}
