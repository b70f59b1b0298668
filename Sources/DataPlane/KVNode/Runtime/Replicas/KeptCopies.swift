import KVReplica
import Synchronization

/// The node's kept copies, each retained until a better copy is complete (R15). They change only under the replication
/// coordinator's lock.
final class KeptCopies: Sendable {
    private let copies: Mutex<[Int: KeptCopy]>

    /// For each shard, the flush of the write-ahead log that covers its last consistent copy.
    private let flushes = Mutex<[Int: UInt64]>([:])

    init(_ copies: [Int: KeptCopy]) { self.copies = Mutex(copies) }

    subscript(shard: Int) -> KeptCopy? { copies.withLock { $0[shard] } }

    /// Notes that the write-ahead log has got all of a consistent copy.
    func noteLogged(_ shard: Int, in log: NodeLog?) { flushes.withLock { $0[shard] = log?.nextFlush } }

    /// Whether that copy, or else the one that the node has loaded, is flushed.
    func isFlushed(_ shard: Int, in log: NodeLog?) -> Bool {
        log?.succeededFlush ?? 0 >= flushes.withLock { $0[shard] ?? 1 }
    }

    func set(_ copy: KeptCopy?, of shard: Int) { copies.withLock { $0[shard] = copy } }
}
