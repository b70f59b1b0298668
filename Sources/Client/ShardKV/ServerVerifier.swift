internal import KVWire
internal import Synchronization

/// Checks the identity of servers (rule R1 in docs/internals/replication.md). Each must be the node that was dialled,
/// and belong to the same cluster as the first server that the client connected to. Only a local cluster without disks
/// may be replaced, by its own next run.
final class ServerVerifier: Sendable {
    private struct Cluster {
        let name: String
        /// What its servers have reported. A 0 among them means that it outlives its run.
        var lineages: Set<UInt64>

        func isSucceeded(by hello: Hello) -> Bool { lineages.contains(hello.lineage) && !lineages.contains(0) }
    }

    private let cluster = Mutex<Cluster?>(nil)
    /// The bootstrap addresses. Any node may answer at these, so its name is not checked.
    private let seeds: Set<String>

    init(seeds: Set<String>) { self.seeds = seeds }

    /// Whether the server belongs to the cluster that the client has met, whichever node it is.
    func isOfKnownCluster(_ hello: Hello) -> Bool { cluster.withLock { $0?.name == hello.cluster } }

    /// Checks the handshake frame (HELLO) of the server at the address of `node`.
    /// - Returns: whether it is the first server of a new run of the cluster.
    /// - Throws: UNAVAILABLE with the reason `wrongPeer`.
    func check(_ hello: Hello, of node: String) throws(RPCError) -> Bool {
        if hello.node != node, !seeds.contains(node) {
            let message = "node \(hello.node) answers at the address of \(node): correct the shard map"
            throw RPCError(.unavailable, message, reason: .wrongPeer)
        }
        guard !hello.cluster.isEmpty else { return false }
        let (known, isNewRun) = cluster.withLock { cluster in
            let own = Cluster(name: hello.cluster, lineages: [hello.lineage])
            var known = cluster ?? own
            let isNewRun = known.name != own.name && known.isSucceeded(by: hello)
            if isNewRun { known = own }
            if known.name == own.name { known.lineages.insert(hello.lineage) }
            cluster = known
            return (known.name, isNewRun)
        }
        if hello.cluster != known {
            let message =
                "node \(hello.node) belongs to another cluster, \(hello.cluster), but this client uses cluster "
                + "\(known): correct the node's address, or create a new client if the cluster was recreated"
            throw RPCError(.unavailable, message, reason: .wrongPeer)
        }
        return isNewRun
    }
}
