import KVMembership
import KVSecurity
import KVSharding
import KVWire

/// What other servers ask. Only connections that have proved to be another server's get an answer.
extension NodeHandler {
    func introduce(_ request: IntroduceRequest, connection: UInt64) throws(RPCError) -> IntroduceResponse {
        guard request.cluster == node.cluster.name else {
            throw RPCError(
                .permissionDenied,
                "\(node.name) belongs to another cluster, \(node.cluster.name): the address is wrong",
                reason: .wrongPeer
            )
        }
        let claim = ClusterSecret.Claim(
            cluster: request.cluster,
            node: request.node,
            process: request.process,
            serverChallenge: node.proofs.challenge(of: connection),
            clientChallenge: request.challenge
        )
        guard node.proofs.secret.accepts(request.proof, of: claim, by: .client) else {
            let message = "the proof of membership is wrong: the nodes' cluster secrets differ"
            throw access.audited(RPCError(.unauthenticated, message), on: connection)
        }
        access.update(connection) { $0.isMember = true }
        return IntroduceResponse(proof: node.proofs.secret.proof(of: claim, by: .server))
    }

    func heartbeat(_ request: HeartbeatRequest) -> HeartbeatResponse {
        guard let response = node.step(.heartbeat(request)).heartbeat else {
            preconditionFailure("a heartbeat is answered by its own step")
        }
        return response
    }
}
