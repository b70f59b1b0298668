package import KVWire

/// Opens connections on which both sides prove that they know the cluster's secret.
package struct PeerAuthenticator: Sendable {
    /// This side's proof for one connection, and the check of the other side's.
    package struct Proof: Introduction {
        package let request: IntroduceRequest
        fileprivate let claim: ClusterSecret.Claim
        fileprivate let secret: ClusterSecret

        package func fault(in response: IntroduceResponse) -> RPCError? {
            secret.accepts(response.proof, of: claim, by: .server)
                ? nil
                : RPCError(.unavailable, "\(claim.server) does not know the cluster's secret", reason: .wrongPeer)
        }
    }

    package let secret: ClusterSecret
    private let cluster: String
    private let node: String
    private let process: UInt64

    /// - Parameter node: the name that the other side sees.
    package init(memberOf cluster: ClusterIdentity, node: String, process: UInt64) {
        secret = ClusterSecret(cluster.secret)
        self.cluster = cluster.name
        self.node = node
        self.process = process
    }

    /// Answers the HELLO that came from the address of the node `name`.
    /// - Throws: UNAVAILABLE if it is from another node or cluster.
    package func proof(for name: String, _ hello: Hello) throws(RPCError) -> Proof {
        try check(hello, of: name)
        let claim = ClusterSecret.Claim(
            cluster: cluster,
            node: node,
            process: process,
            server: name,
            serverChallenge: hello.challenge,
            clientChallenge: ClusterSecret.randomBytes(16)
        )
        let request = IntroduceRequest(
            cluster: cluster,
            node: node,
            process: process,
            challenge: claim.clientChallenge,
            proof: secret.proof(of: claim, by: .client)
        )
        return Proof(request: request, claim: claim, secret: secret)
    }

    /// Checks that the address led to the intended node of this cluster (R1 in docs/internals/replication.md).
    private func check(_ hello: Hello, of name: String) throws(RPCError) {
        if hello.cluster != cluster {
            throw RPCError(
                .unavailable,
                "the address of \(name) leads to \(hello.node) of another cluster: correct the shard map",
                reason: .wrongPeer
            )
        }
        if hello.node != name {
            throw RPCError(
                .unavailable,
                "the address of \(name) leads to \(hello.node): correct the shard map",
                reason: .wrongPeer
            )
        }
    }
}
