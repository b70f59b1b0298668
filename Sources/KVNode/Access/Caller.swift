import KVSecurity
import KVWire

/// The credentials that a connection has presented, and the permissions that they give.
struct Caller {
    enum Proof {
        case nothing
        case token(TokenDigest)
        /// With these DNS names.
        case certificate([String])
    }

    private let proof: Proof
    private(set) var permissions: Permissions = []
    /// The list has the token, or a name of the certificate.
    private(set) var isKnown = false

    init(_ proof: Proof, by list: AccessList) {
        self.proof = proof
        judge(by: list)
    }

    /// To be called again when the list has changed.
    mutating func judge(by list: AccessList) {
        switch proof {
        case .nothing: return
        case .token(let digest):
            let found = list.permissions(of: digest)
            permissions = found ?? []
            isKnown = found != nil
        case .certificate(let names):
            permissions = list.permissions(ofCertificate: names)
            isKnown = !permissions.isEmpty
        }
    }

    /// Nil = it may call the method.
    func refusal(of method: Method, at node: String) -> RPCError? {
        let needed: Permissions
        switch method.need {
        case .nothing, .membership: return nil
        case .anyPermission: needed = []
        case .permission(let permission): needed = permission
        }
        if isKnown && permissions.isSuperset(of: needed) { return nil }
        let what = "\(method.name) needs \(needed.isEmpty ? "a token" : "the permission \(needed)")"
        if isKnown { return RPCError(.permissionDenied, "\(what), and this caller has \(permissions)") }
        switch proof {
        case .nothing:
            let advice = "commands take it from --token-file or SHARDKV_TOKEN"
            return RPCError(.unauthenticated, "\(what), and the client has sent no token: \(advice)")
        case .token:
            return RPCError(
                .unauthenticated,
                "\(what), and \(node) does not know the token: it is revoked, or not yet in --tokens"
            )
        case .certificate(let names):
            let names = names.joined(separator: ", ")
            return RPCError(
                .unauthenticated,
                "\(what), and \(node) lists no certificate of \(names): add it to --tokens"
            )
        }
    }
}
