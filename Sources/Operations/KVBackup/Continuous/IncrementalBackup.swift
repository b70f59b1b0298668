package import KVCore
package import KVDiskLog
import KVOperations
import KVReplica

/// The summary of a file with the changes of all shards since the previous one (rule A1 of
/// docs/internals/change-capture.md). Times are the cluster's, in milliseconds since 1970.
package struct IncrementalBackup: Sendable {
    /// The part of one shard. It leads to `position` from any state between `since` and that.
    package struct Piece: Sendable {
        /// It is `.none` if the shard has not answered. After a gap it equals `position`.
        package var since = Version.none
        /// Where the next round goes on. It is `.none` until the shard has answered once.
        package var position = Version.none
    }

    private static let fieldCount = 5

    let cluster: String
    /// The pieces have every write that returned before this time.
    let began: UInt64
    /// They have no write that began after this time, which also names the file.
    package internal(set) var ended: UInt64 = 0
    /// When the previous round ended, or 0 for the first one.
    let previous: UInt64
    /// The size of the keys and values.
    var bytes: UInt64 = 0
    /// How many keys were deleted, or have expired.
    var deleteCount: UInt64 = 0
    /// One for each shard, from shard 1 on.
    package internal(set) var pieces: [Piece]

    /// Whether every shard has answered at least once.
    var hasAllPositions: Bool { pieces.allSatisfy { !$0.position.isNone } }

    var encoded: [UInt8] {
        NodeLogMetadata.bytes(
            [began, ended, previous, bytes, deleteCount] + pieces.flatMap { [$0.since.rawValue, $0.position.rawValue] }
        )
    }

    static func fileName(endedAt time: UInt64) -> String {
        String(CalendarTime(milliseconds: time).text.map { $0 == ":" ? "-" : $0 }) + IncrementalBackupFolder.suffix
    }
}

extension IncrementalBackup {
    fileprivate init?(_ file: RecordFile) {
        let numbers = NodeLogMetadata.numbers(file.summary)
        guard numbers.count > Self.fieldCount else { return nil }
        cluster = file.identity.cluster
        began = numbers[0]
        ended = numbers[1]
        previous = numbers[2]
        bytes = numbers[3]
        deleteCount = numbers[4]
        pieces = stride(from: Self.fieldCount, to: numbers.count - 1, by: 2).map {
            Piece(since: Version(rawValue: numbers[$0]), position: Version(rawValue: numbers[$0 + 1]))
        }
    }
}

/// The rounds in a folder. Each is known by the time at which it ended.
package struct IncrementalBackupFolder: Sendable {
    fileprivate static let suffix = ".round"

    let disk: any Disk

    package init(_ disk: any Disk) { self.disk = disk }

    /// The oldest round comes first.
    package var times: [UInt64] {
        let names = ((try? disk.names()) ?? []).filter { $0.hasSuffix(Self.suffix) }
        return names.compactMap { CalendarTime(parsing: $0.dropLast(Self.suffix.count))?.milliseconds }.sorted()
    }

    /// - Parameter verifies: whether to read the whole file, instead of its beginning.
    func incremental(_ time: UInt64, verifies: Bool = false) throws(DiskError) -> IncrementalBackup {
        let file = try open(time)
        if verifies { try file.read { _ in } }
        guard let incremental = IncrementalBackup(file), incremental.ended == time else {
            throw DiskError(
                "read \(IncrementalBackup.fileName(endedAt: time))",
                "the time in the file does not match the file name"
            )
        }
        return incremental
    }

    func open(_ time: UInt64) throws(DiskError) -> RecordFile {
        let name = IncrementalBackup.fileName(endedAt: time)
        // A command that was written for directories, such as `rclone copy`, puts each file into one.
        if let nested = try? RecordFile("\(name)/\(name)", on: disk) { return nested }
        return try RecordFile(name, on: disk)
    }

    /// The newest round of a cluster that can be read.
    package func newest(of cluster: String) -> IncrementalBackup? { first(of: cluster, among: times.reversed()) }

    func oldest(of cluster: String) -> IncrementalBackup? { first(of: cluster, among: times) }

    /// Leaves out files that may belong to another cluster, and the newest file, which the next one continues.
    func removableTimes(of cluster: String, where isObsolete: (UInt64) -> Bool) -> [UInt64] {
        times.dropLast().filter { isObsolete($0) && (try? incremental($0))?.cluster == cluster }
    }

    /// The times of a cluster's files within a period, up to the first one whose predecessor is missing.
    func unbrokenTimes(of cluster: String, from start: UInt64, through end: UInt64) -> [UInt64] {
        let period = times.filter { $0 >= start && $0 <= end }
        let present = Set(period)
        return Array(
            period.prefix { time in
                guard let file = try? incremental(time), file.cluster == cluster else { return true }
                return file.previous < start || present.contains(file.previous)
            }
        )
    }

    private func first(of cluster: String, among times: [UInt64]) -> IncrementalBackup? {
        for time in times {
            if let incremental = try? incremental(time), incremental.cluster == cluster { return incremental }
        }
        return nil
    }
}
