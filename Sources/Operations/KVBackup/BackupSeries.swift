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
/// A backup is written as `shardkv-unfinished`, and removed as `shardkv-deleted`. So whatever is interrupted, every
/// directory with a date is a whole backup. `BackupRetention` decides which ones stay.
///
/// With `--follow`, the folder also has the files of an `IncrementalBackupFolder`.
struct BackupSeries: Sendable {
    /// The raw value ends the backup's name.
    enum Kind: String {
        case scheduled = ""
        /// Taken after a gap, or because the rounds had grown large. `--keep` does not count it.
        case extra = "-extra"
        case doubtful = "-doubtful"
    }

    /// A full backup in the folder.
    struct Entry {
        let name: String
        let path: String
        let kind: Kind
        /// The time in the name, in milliseconds since 1970. It may be a few seconds after the backup's beginning.
        let time: UInt64

        /// Whether the backup may lack acknowledged writes. Its label tells that even if it was renamed.
        var isDoubtful: Bool { kind == .doubtful || label?.isDoubtful == true }

        /// Nil for an unreadable directory.
        var cluster: String? { FileDisk.owner(of: path)?.cluster }

        /// Reads only the last file. It is nil if that is damaged, or the backup is unfinished.
        var label: BackupLabel? {
            guard let replay = try? LogReplay(disk: FileDisk(reading: path), identity: nil), replay.report.wasClosed
            else { return nil }
            let notes = replay.peekAtNotes()
            guard notes[RecordArchive.distinctKeysNote] != nil else { return nil }
            return BackupLabel(cluster: replay.report.identity.cluster, notes: notes)
        }

        /// The size of the files.
        var bytes: Int {
            guard let disk = try? FileDisk(reading: path), let names = try? disk.names() else { return 0 }
            return names.reduce(0) { $0 + ((try? disk.open($1, room: nil).size()) ?? 0) }
        }

        /// Reads all files, and passes their records to `body`.
        /// - Throws: if one is missing or damaged.
        func verifiedLabel(_ body: (LogRecord) -> Void = { _ in }) throws(CommandFailure) -> BackupLabel {
            do {
                let replay = try LogReplay(disk: FileDisk(reading: path), identity: nil)
                while replay.loadNext({ if case .record(let record) = $0 { body(record) } }) {}
                if let fault = replay.report.faults.first { throw CommandFailure("\(fault)") }
                guard let label = BackupLabel(replay) else { throw CommandFailure("it has no date") }
                return label
            } catch { throw CommandFailure("\(path): \(error)") }
        }
    }

    private static let nameFormat = "%Y-%m-%dT%H-%M-%SZ"
    /// The form of a name, with a zero for each digit.
    private static let namePattern = "0000-00-00T00-00-00Z"
    private static let unfinishedName = "shardkv-unfinished"
    private static let deletedName = "shardkv-deleted"

    let path: String
    /// Its lock keeps a second `shardkv backup` out of the folder.
    let folder: FileDisk
    private let folderID: [UInt64]?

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
        folderID = Self.fileID(of: path)
        try discardUnfinished()
        try discard(Self.deletedName)
    }

    /// Throws if the path no longer leads to the open folder, whose files no restore would then find.
    func requireSameFolder() throws(CommandFailure) {
        if Self.fileID(of: path) == folderID { return }
        throw CommandFailure("\(path) was replaced or removed, for example by a mount: restart the backups")
    }

    private static func fileID(of path: String) -> [UInt64]? {
        var file = stat()
        return stat(path, &file) == 0 ? [UInt64(file.st_dev), UInt64(file.st_ino)] : nil
    }

    /// The backups in a folder, the oldest first. The list is empty if the folder cannot be read.
    static func entries(in path: String) -> [Entry] {
        let names = (try? FileDisk(reading: path).names()) ?? []
        let entries = names.compactMap { name -> Entry? in
            guard let kind = Kind(rawValue: String(name.dropFirst(namePattern.count))),
                let time = CalendarTime(parsing: name.prefix(namePattern.count))
            else { return nil }
            return Entry(name: name, path: "\(path)/\(name)", kind: kind, time: time.milliseconds)
        }
        return entries.sorted { $0.name < $1.name }
    }

    /// Whether the name is that of a full or incremental backup, including one that is being written or deleted.
    static func isBackupName(_ name: String) -> Bool {
        name.hasPrefix(unfinishedName) || name == deletedName
            || CalendarTime(parsing: "\(name.prefix(namePattern.count - 1))Z") != nil
    }

    func entries(of cluster: String) -> [Entry] { Self.entries(in: path).filter { $0.cluster == cluster } }

    /// Gives the finished backup at `unfinishedPath` its name.
    func add(_ label: BackupLabel, as kind: Kind) throws(CommandFailure) -> Entry {
        let name = Self.name(for: label.takenAt, beside: Self.entries(in: path).map(\.name)) + kind.rawValue
        try rename(Self.unfinishedName, to: name)
        return Entry(name: name, path: "\(path)/\(name)", kind: kind, time: label.takenAt.milliseconds)
    }

    func remove(_ entry: Entry) throws(CommandFailure) {
        try discard(Self.deletedName)
        UncopiedMarker(of: entry.path).remove()
        try rename(entry.name, to: Self.deletedName)
        try discard(Self.deletedName)
    }

    func discardUnfinished() throws(CommandFailure) { try discard(Self.unfinishedName) }

    /// Removes a directory if it exists. It follows no link.
    private func discard(_ name: String) throws(CommandFailure) {
        guard access("\(path)/\(name)", F_OK) == 0 else { return }
        do { try FileManager.default.removeItem(atPath: "\(path)/\(name)") } catch {
            throw CommandFailure("can't remove \(path)/\(name): \(error)")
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

    /// False for a link to a backup that is kept elsewhere, and for one that a command such as `restore` is reading.
    func isRemovable(_ entry: Entry) -> Bool {
        var file = stat()
        guard lstat(entry.path, &file) == 0, file.st_mode & S_IFMT == S_IFDIR else { return false }
        return FileDisk.owner(of: entry.path)?.node == LogIdentity.backupNode
            && (try? FileDisk(path: entry.path, creates: false)) != nil
    }

    private func rename(_ name: String, to newName: String) throws(CommandFailure) {
        do throws(DiskError) {
            try folder.rename(name, to: newName)
            try folder.flushNames()
        } catch { throw CommandFailure("\(path): \(error)") }
    }
}
