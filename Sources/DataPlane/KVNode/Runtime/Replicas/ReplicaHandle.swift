import KVReplica
import KVWire

/// A reference to one replica, for asynchronous work such as a copy. Once that replica is dropped, every operation
/// fails, so the work can never touch a later replica of the same shard.
struct ReplicaHandle: Sendable {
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

    /// Runs `body` under the shard's lock, unless the replica was dropped.
    func update<Result>(_ body: (inout ShardReplica) -> Result) throws(RPCError) -> Result {
        let result = replicas.withReplica(shard) { $0.replicaID == replicaID ? Result?.some(body(&$0)) : nil }
        guard let result else { throw .replicaEnded }
        return result
    }
}

extension RPCError {
    static let replicaEnded = RPCError(.cancelled, "the replica has stopped")
}
