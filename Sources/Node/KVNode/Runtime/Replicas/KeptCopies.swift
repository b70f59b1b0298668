import KVShard
import Synchronization

/// The node's kept copies, each retained until a better copy is complete (R15). They change only under the replication
/// coordinator's lock.
final class KeptCopies: Sendable {
    private let copies: Mutex<[Int: KeptCopy]>

    init(_ copies: [Int: KeptCopy]) { self.copies = Mutex(copies) }

    subscript(shard: Int) -> KeptCopy? { copies.withLock { $0[shard] } }

    func set(_ copy: KeptCopy?, of shard: Int) { copies.withLock { $0[shard] = copy } }
}
