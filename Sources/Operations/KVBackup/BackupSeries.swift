import Glibc
import KVDiskLog
import KVOperations

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The folder of `shardkv backup --keep`: a series of backups, each in a directory that is named after its time.
///
/// A backup is written and removed under the name `shardkv-unfinished`. So whatever is interrupted, every directory
/// with a date is a whole backup. A *doubtful* backup may lack acknowledged writes. Its name says so, and it never
/// displaces another kind, so a schedule that goes on after a loss cannot rotate out the backups from before.
struct BackupSeries {
    private static let nameFormat = "%Y-%m-%dT%H-%M-%SZ"
    /// The form of a name, with a zero for each digit.
    private static let namePattern = "0000-00-00T00-00-00Z"
    private static let doubtfulSuffix = "-doubtful"
    private static let unfinishedName = "shardkv-unfinished"

    private let path: String
    /// Its lock keeps a second `shardkv backup` out of the folder.
    private let folder: FileDisk

    /// Where to write the next backup.
    var unfinishedPath: String { "\(path)/\(Self.unfinishedName)" }

    /// Creates the folder if it is missing, and removes what an interrupted run has left.
    init(_ path: String) throws(CommandFailure) {
        self.path = path.hasSuffix("/") ? String(path.dropLast()) : path
        guard access("\(path)/manifest", F_OK) != 0 else {
            throw CommandFailure("\(path) is a backup or a data directory: with --keep, name a folder for the series")
        }
        do { folder = try FileDisk(path: path, creates: true) } catch {
            throw CommandFailure("can't write a backup to \(path): \(error)")
        }
        try discardUnfinished()
    }

    /// The names of the backups in a folder, the oldest first. The list is empty if the folder cannot be read.
    static func names(in path: String) -> [String] {
        guard let stream = opendir(path) else { return [] }
        defer { closedir(stream) }
        var names: [String] = []
        while let entry = readdir(stream) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            let pattern = String(name.map { $0.isNumber ? "0" : $0 })
            if pattern == namePattern || pattern == namePattern + doubtfulSuffix { names.append(name) }
        }
        return names.sorted()
    }

    /// Gives the finished backup its name, and then removes the oldest backups of the same cluster.
    /// - Parameter count: how many backups of that cluster stay, including the new one.
    /// - Returns: the new backup's path.
    func add(_ label: BackupLabel, isDoubtful: Bool, keeping count: Int) throws(CommandFailure) -> String {
        let older = Self.names(in: path)
        let name = Self.name(for: label.takenAt, beside: older) + (isDoubtful ? Self.doubtfulSuffix : "")
        try rename(Self.unfinishedName, to: name)
        // Backups of other clusters stay, so that an empty successor cannot rotate out those of a lost cluster.
        let identity = LogIdentity(cluster: label.cluster, node: LogIdentity.backupNode)
        let rivals = older.filter {
            (!isDoubtful || $0.hasSuffix(Self.doubtfulSuffix)) && self.identity(of: $0) == identity
        }
        for old in rivals.dropLast(count - 1) {
            try rename(old, to: Self.unfinishedName)
            try discardUnfinished()
        }
        return "\(path)/\(name)"
    }

    /// Removes the directory at `unfinishedPath`, if there is one. It follows no link.
    func discardUnfinished() throws(CommandFailure) {
        guard access(unfinishedPath, F_OK) == 0 else { return }
        do { try FileManager.default.removeItem(atPath: unfinishedPath) } catch {
            throw CommandFailure("can't remove \(unfinishedPath): \(error)")
        }
    }

    /// The name for a backup of this time. Backups within one second take the names of the following seconds, so that
    /// names stay unique and in order.
    private static func name(for time: CalendarTime, beside names: [String]) -> String {
        func name(after seconds: UInt64) -> String {
            CalendarTime(milliseconds: time.milliseconds + 1000 * seconds).formatted(nameFormat)
        }
        let taken = Set(names.map { String($0.prefix(namePattern.count)) })
        let lastTaken = (0..<60).last { taken.contains(name(after: $0)) }
        return name(after: lastTaken.map { $0 + 1 } ?? 0)
    }

    /// Returns nil for a link to a backup that is kept elsewhere, for an unreadable directory, and for one that another
    /// command such as `restore` is reading.
    private func identity(of name: String) -> LogIdentity? {
        var entry = stat()
        guard lstat("\(path)/\(name)", &entry) == 0, entry.st_mode & S_IFMT == S_IFDIR else { return nil }
        return try? LogReplay(disk: FileDisk(path: "\(path)/\(name)", creates: false), identity: nil).report.identity
    }

    private func rename(_ name: String, to newName: String) throws(CommandFailure) {
        do throws(DiskError) {
            try folder.rename(name, to: newName)
            try folder.flushNames()
        } catch { throw CommandFailure("\(path): \(error)") }
    }
}
