import KVSecurity
import KVNode
package import KVSharding
package import KVConnections
import KVWire

/// Connections on which both sides prove that they know the cluster's secret.
extension ConnectionOptions {
    /// - Parameter node: the name that the other side sees.
    package init(memberOf cluster: ClusterIdentity, node: String, process: UInt64) {
        self.init()
        let secret = ClusterSecret(cluster.secret)
        welcome = { name, hello throws(RPCError) in
            try Self.check(hello, of: name, cluster: cluster.name)
            return Self.introduction(to: hello, from: node, process: process, cluster: cluster.name, secret)
        }
    }

    /// Checks that the address led to the intended node of this cluster (R1 in docs/replication.md).
    private static func check(_ hello: Hello, of name: String, cluster: String) throws(RPCError) {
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

    private static func introduction(
        to hello: Hello,
        from node: String,
        process: UInt64,
        cluster: String,
        _ secret: ClusterSecret
    ) -> Introduction {
        let claim = ClusterSecret.Claim(
            cluster: cluster,
            node: node,
            process: process,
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
        return Introduction(request: request) { response in
            secret.accepts(response.proof, of: claim, by: .server)
                ? nil
                : RPCError(.unavailable, "\(hello.node) does not know the cluster's secret", reason: .wrongPeer)
        }
    }
}
