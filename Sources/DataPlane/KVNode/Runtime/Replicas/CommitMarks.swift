import KVCore
import KVDiskLog
import KVReplica
import Synchronization

/// For each shard, the newest entry that this node has ever known to be committed. A note in the write-ahead log keeps
/// them, so that a disk which returns can tell whether a recovery has lost acknowledged writes (rule R16 of
/// docs/internals/replication.md). A mark may be late, but is never early.
final class CommitMarks: Sendable {
    /// The interval between two updates of the note, in milliseconds.
    static let period: UInt64 = 400

    private let marks: Mutex<[UInt64]>
    private let log: NodeLog?

    init(shardCount: Int, log: NodeLog?) {
        self.log = log
        let noted = NodeLogMetadata.numbers(log?.records.note(NodeLogMetadata.commits) ?? [])
        marks = Mutex(noted.count == shardCount ? noted : Array(repeating: 0, count: shardCount))
    }

    subscript(shard: Int) -> Version { Version(rawValue: marks.withLock { $0[shard - 1] }) }

    func raise(_ shard: Int, to commit: Version) {
        marks.withLock { $0[shard - 1] = max($0[shard - 1], commit.rawValue) }
    }

    /// Updates the note if a mark has changed. It is on the disk after the next flush.
    func save() {
        guard let records = log?.records else { return }
        marks.withLock { marks in
            let bytes = NodeLogMetadata.bytes(marks)
            if bytes != records.note(NodeLogMetadata.commits) { records.setNote(NodeLogMetadata.commits, to: bytes) }
        }
    }
}
