internal import Foundation
internal import KVHistory
internal import KVShardMap
internal import TestCluster

/// The clocks and the disk of a node. Tests/Tools/ChaosPreload/machine.c is the part in the server, and explains the
/// files.
struct Machine {
    /// The raw value is the offset of the setting in `struct settings`.
    enum Setting: UInt64, CaseIterable {
        case clockOffsetSeconds = 0
        case isFull = 8
        case flushDelayMilliseconds = 16
        case unreadablePage = 24
    }

    private static let undoHeadBytes = 16
    private static let pageBytes = 4096
    private static let sectorBytes = 512
    /// `SEEK_HOLE`, which Swift's Glibc does not declare.
    private static let seekHole: Int32 = 4

    private let data: URL
    let environment: [String: String]
    private let journal: URL
    private let settings: URL
    private let snapshot: URL

    /// - Parameter clockPercent: the rate of the monotonic clock; 100 is the right one.
    init(directory: URL, clockPercent: Int, _ calendar: ClusterCalendar, _ setup: Setup) throws {
        data = directory.appending(path: "data")
        journal = directory.appending(path: "journal")
        settings = directory.appending(path: "settings")
        snapshot = directory.appending(path: "snapshot")
        var variables = ["LD_PRELOAD": setup.library, "CHAOS_MACHINE": directory.path]
        variables["CHAOS_CLOCK_PERCENT"] = "\(clockPercent)"
        variables["CHAOS_CALENDAR"] = calendar.path
        if setup.skipsFlushes { variables["CHAOS_NO_FLUSH"] = "1" }
        environment = variables
        try FileManager.default.createDirectory(at: journal, withIntermediateDirectories: true)
        try Data().write(to: journal.appending(path: "names"))
        try Data(count: 8 * Setting.allCases.count).write(to: settings)
    }

    func set(_ setting: Setting, to value: Int) throws {
        let file = try FileHandle(forWritingTo: settings)
        try file.seek(toOffset: setting.rawValue)
        try file.write(contentsOf: withUnsafeBytes(of: Int64(value)) { Data($0) })
        try file.close()
    }

    /// Whether the disk refuses writes or reads.
    func returnsErrors() throws -> Bool {
        let bytes = try Data(contentsOf: settings)
        return [Setting.isFull, .unreadablePage].contains { bytes[Int($0.rawValue)...].prefix(8).contains { $0 != 0 } }
    }

    /// Puts an empty disk in its place. The server must have ended.
    func replaceDisk() throws {
        try Data().write(to: journal.appending(path: "names"))
        try dropUnflushed(tearing: nil)
    }

    /// Copies the data directory, as a snapshot of a frozen file system does. The server must be paused.
    func takeSnapshot() async throws {
        try? FileManager.default.removeItem(at: snapshot)
        try await copyDirectory(data.path, to: snapshot.path)
    }

    /// Puts the last snapshot in the disk's place. All of it counts as flushed. The server must have ended.
    func restoreSnapshot() throws {
        let files = FileManager.default
        var names = ""
        for name in try files.contentsOfDirectory(atPath: snapshot.path) {
            let file = snapshot.appending(path: name)
            var status = stat()
            guard stat(file.path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { continue }
            try files.moveItem(at: file, to: journal.appending(path: "\(status.st_ino)"))
            names += "\(status.st_ino) \(name)\n"
        }
        try Data(names.utf8).write(to: journal.appending(path: "names"))
        try dropUnflushed(tearing: nil)
    }

    /// Flips two bits in the written part of each log and checkpoint. It must follow a power cut.
    func flipBits(_ random: inout SeededRandom) throws {
        for name in try FileManager.default.contentsOfDirectory(atPath: data.path).sorted()
        where name.hasPrefix("log-") || name.hasPrefix("checkpoint-") {
            let file = try FileHandle(forUpdating: data.appending(path: name))
            let size = Int(lseek(file.fileDescriptor, 0, Self.seekHole))
            for _ in 1...2 where size > Self.pageBytes {
                let position = random.number(Self.pageBytes...size - 1)
                var byte: UInt8 = 0
                pread(file.fileDescriptor, &byte, 1, position)
                byte ^= 1 << random.number(0...7)
                pwrite(file.fileDescriptor, &byte, 1, position)
            }
            try file.close()
        }
    }

    /// Gives the directory the names, and each file the contents, of its last flush. The server must have ended.
    /// - Parameter tearing: a seed that chooses sectors that reached the disk all the same, or nil if none did.
    func dropUnflushed(tearing: UInt64?) throws {
        let files = FileManager.default
        let names = try String(contentsOf: journal.appending(path: "names"), encoding: .utf8)
        try? files.removeItem(at: data)
        try files.createDirectory(at: data, withIntermediateDirectories: false)
        for words in names.split(separator: "\n").map({ $0.split(separator: " ") }) {
            let file = journal.appending(path: words[0])
            try undo(file, tearing: tearing)
            try files.linkItem(at: file, to: data.appending(path: words[1]))
        }
    }

    private func undo(_ path: URL, tearing: UInt64?) throws {
        let undoPath = path.appendingPathExtension("undo")
        guard FileManager.default.fileExists(atPath: undoPath.path) else { return }
        let records = try Data(contentsOf: undoPath)
        func number(at offset: Int) -> UInt64 {
            records.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: UInt64.self) }
        }
        let file = try FileHandle(forWritingTo: path)
        let recordBytes = Self.undoHeadBytes + Self.pageBytes
        for record in (0..<records.count / recordBytes).reversed().map({ $0 * recordBytes }) {
            for sector in stride(from: 0, to: Self.pageBytes, by: Self.sectorBytes) {
                let position = number(at: record + 8) + UInt64(sector)
                var random = tearing.map { SeededRandom.stream(position, of: $0) }
                if random?.chance(0.5) == true { continue }
                try file.seek(toOffset: position)
                try file.write(contentsOf: records[(record + Self.undoHeadBytes + sector)...].prefix(Self.sectorBytes))
            }
            if record == 0 { try file.truncate(atOffset: number(at: record)) }
        }
        try file.close()
        try FileManager.default.removeItem(at: undoPath)
    }
}

/// Unlike Foundation, this keeps the holes and the links of a disk's files.
func copyDirectory(_ source: String, to target: String) async throws {
    let copy = try await RunningProcess(["-a", source, target], executable: "cp").finish()
    if copy.exitCode != 0 { throw ChaosError("can't copy \(source): \(copy.errors)") }
}
