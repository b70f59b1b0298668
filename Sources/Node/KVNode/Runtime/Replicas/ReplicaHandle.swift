import KVCore
import KVDiskLog
import KVMembership
import KVShard
import KVStorage
import KVWire

/// A reference to one replica, for asynchronous work such as a copy. Once that replica is dropped, every operation
/// fails, so the work can never touch a later replica of the same shard.
struct ReplicaHandle: Sendable {
    typealias Completion = @Sendable (Result<Void, RPCError>) -> Void

    let node: NodeContext
    let replicas: LocalReplicas
    let shard: Int
    let replicaID: UInt64

    init(_ shard: Int, in replicas: LocalReplicas, of node: NodeContext) {
        self.node = node
        self.replicas = replicas
        self.shard = shard
        replicaID = replicas.replicaID(of: shard)
    }

    /// Whether the replica still exists, and has not been dropped.
    var exists: Bool { replicas.replicaID(of: shard) == replicaID }

    /// Runs `body` to put records copied from another node into the store and the write-ahead log. It holds the shard's
    /// lock, so the store and the log get the changes in the same order.
    /// - Returns: nil if the replica was dropped, or another copy has completed it.
    func change<Result>(_ body: (inout ShardReplica, ShardRecords) -> Result) -> Result? {
        replicas.withReplica(shard) { replica in
            guard replica.replicaID == replicaID, let store = replica.records, replica.markInconsistent() else {
                return nil
            }
            return body(&replica, store)
        }
    }

    /// Runs `body` under the shard's lock, unless the replica was dropped.
    func update(_ body: (inout ShardReplica) -> Void) -> Result<Void, RPCError> {
        replicas.withReplica(shard) { $0.replicaID == replicaID ? .success(body(&$0)) : .failure(.replicaEnded) }
    }

    /// Runs `body` without the shard's lock. Returns nil if the replica was dropped.
    func withStore<Result>(_ body: (ShardRecords) -> Result) -> Result? {
        replicas.withStores { replicas.withReplica(shard) { $0.replicaID == replicaID ? $0.records : nil }.map(body) }
    }

    /// Completes when all of the replica's records are on the disk (rule R14 of docs/replication.md). It retries while
    /// the disk fails.
    func flush(_ completion: @escaping Completion) {
        guard exists else { return completion(.failure(.replicaEnded)) }
        guard let log = node.log, !node.ablations.contains(.kept) else { return completion(.success(())) }
        log.whenFlushed { isDurable in
            if isDurable { return completion(.success(())) }
            node.environment.after(milliseconds: node.times.heartbeat) { flush(completion) }
        }
    }

    /// Polls the replica until `isReached` holds. It fails if the replica is dropped, or after the timeout
    /// `ReplicationTimes.silence`.
    func wait(
        until isReached: @escaping @Sendable (borrowing ShardReplica) -> Bool,
        since start: MonotonicTime? = nil,
        _ completion: @escaping Completion
    ) {
        let now = node.environment.now
        let start = start ?? now
        switch replicas.withReplica(shard, { $0.replicaID == replicaID ? isReached($0) : nil }) {
        case nil: completion(.failure(.replicaEnded))
        case true?: completion(.success(()))
        case false? where now > start + node.times.silence:
            completion(.failure(RPCError(.unavailable, "the primary's entries do not arrive", reason: .notReady)))
        case false?:
            node.environment.after(milliseconds: 2 + now.milliseconds(since: start) / 2) {
                wait(until: isReached, since: start, completion)
            }
        }
    }
}

extension RPCError {
    static let replicaEnded = RPCError(.cancelled, "the replica has ended")
}
