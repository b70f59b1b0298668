import KVCore
import KVDiskLog
import KVNode

/// The records of some data directories and backups.
struct RecordArchive: Sendable {
    struct Record: Sendable {
        var key: [UInt8]
        var value: [UInt8]
        /// Milliseconds since 1970; 0 = never.
        var deadline: UInt64

        /// About what it takes on the wire and in memory.
        var bytes: Int { key.count + value.count + 128 }
    }

    /// What one pass over all files shows.
    struct Survey: Sendable {
        /// With tombstones and older versions.
        var recordCount = 0
        var greatestVersion = Version.none
        /// No key has two records.
        var hasDistinctKeys = false
        /// Why records are missing.
        var faults: [String] = []
    }

    /// A backup has a note of this name if no key has two records in it.
    static let distinctKeysNote = "distinct keys"

    private let disks: [(path: String, disk: FileDisk)]

    /// A data directory brings the copies that its node has set aside.
    init(_ directories: [String]) throws(CommandFailure) {
        var disks: [(path: String, disk: FileDisk)] = []
        // A directory can be opened only once, also if a shell has completed its name with a slash.
        let named = directories.map { $0.count > 1 && $0.hasSuffix("/") ? String($0.dropLast()) : $0 }
        var paths = named[...]
        while let path = paths.popFirst() {
            do {
                let disk = try FileDisk(path: path, creates: false)
                disks.append((path, disk))
                _ = try Recovery(disk: disk, identity: nil)
                let aside = try disk.names().filter { AsideName($0) != nil }.map { "\(path)/\($0)" }
                paths += aside.filter { !named.contains($0) }
            } catch { throw CommandFailure("\(path): \(error)") }
        }
        self.disks = disks
    }

    /// Shows all records to `body`, and keeps none.
    func read(_ body: (LogRecord) -> Void = { _ in }) throws(CommandFailure) -> Survey {
        var survey = Survey()
        for (path, disk) in disks {
            do throws(LogError) {
                let recovery = try Recovery(disk: disk, identity: nil)
                while recovery.loadNext({ record in
                    survey.recordCount += 1
                    survey.greatestVersion = max(survey.greatestVersion, record.version)
                    body(record)
                }) {}
                survey.faults += recovery.report.faults.map { "\(path): \($0)" }
                survey.hasDistinctKeys = disks.count == 1 && recovery.notes[Self.distinctKeysNote] != nil
            } catch { throw CommandFailure("\(path): \(error)") }
        }
        return survey
    }
}
