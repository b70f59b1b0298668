internal import KVWire
internal import Synchronization

/// Checks the identity of servers (rule R1 in docs/replication.md). Each must be the node that was dialled, and belong
/// to the same cluster as the first server that the client connected to.
final class ServerVerifier: Sendable {
    private let cluster = Mutex("")
    /// The bootstrap addresses. Any node may answer at these, so its name is not checked.
    private let seeds: Set<String>

    init(seeds: Set<String>) { self.seeds = seeds }

    /// Whether the server belongs to the cluster that the client has met, whichever node it is.
    func isOfKnownCluster(_ hello: Hello) -> Bool { cluster.withLock { !$0.isEmpty && $0 == hello.cluster } }

    /// Checks the handshake frame (HELLO) of the server at the address of `node`.
    /// - Throws: UNAVAILABLE with the reason `wrongPeer`.
    func check(_ hello: Hello, of node: String) throws(RPCError) {
        if hello.node != node, !seeds.contains(node) {
            let message = "node \(hello.node) answers at the address of \(node): correct the shard map"
            throw RPCError(.unavailable, message, reason: .wrongPeer)
        }
        guard !hello.cluster.isEmpty else { return }
        let known = cluster.withLock { cluster in
            if cluster.isEmpty { cluster = hello.cluster }
            return cluster
        }
        if hello.cluster != known {
            let message =
                "node \(hello.node) is of another cluster, \(hello.cluster), than this client, \(known): correct its address, "
                + "or make a new client if the cluster was created again"
            throw RPCError(.unavailable, message, reason: .wrongPeer)
        }
    }
}
