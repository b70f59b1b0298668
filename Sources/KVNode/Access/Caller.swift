import KVSecurity
import KVWire

/// The other side of a connection: what it has proved, and what the access list grants for that.
struct Caller {
    /// Its numeric address.
    var host = ""
    /// It is a server of the cluster, or an operator who has the cluster's secret.
    var isMember = false
    /// The DNS names of its verified certificate. They count only without a token.
    var certificateNames: [String] = []
    var token: TokenDigest?
    /// Nil = the list does not know it.
    private(set) var grant: Grant?

    /// Its name in the access list, or what else it is.
    var name: String { isMember ? "(cluster)" : grant?.name ?? "(none)" }

    /// To be called when its proofs or the list have changed.
    mutating func lookUp(in list: AccessList) {
        grant = if let token { list.grant(of: token) } else { list.grant(ofCertificate: certificateNames) }
    }

    /// Says what it lacks for a request that was refused.
    func refusal(of method: Method, at node: String) -> RPCError {
        let needed: Permissions = if case .permission(let permission) = method.need { permission } else { [] }
        let what = "\(method.name) needs \(needed.isEmpty ? "a token" : "the permission \(needed)")"
        guard let grant else { return RPCError(.unauthenticated, "\(what), and \(missingProof(at: node))") }
        guard grant.permissions.isSuperset(of: needed) else {
            return RPCError(.permissionDenied, "\(what), and this caller has \(grant.permissions)")
        }
        let prefixes = (needed == .write ? grant.writePrefixes : grant.readPrefixes) ?? []
        let listed = prefixes.map { "\"\($0)\"" }.joined(separator: " or ")
        let limit = "\(grant.name) may \(needed) only keys that begin with \(listed)"
        let remedy = method == .getShardContents ? "scan that prefix, or use" : "use"
        return RPCError(
            .permissionDenied,
            method.namesItsKeys
                ? "\(method.name) names other keys, and \(limit)"
                : "\(method.name) covers a whole shard, and \(limit): \(remedy) a token without prefixes"
        )
    }

    func missingProof(at node: String) -> String {
        if token != nil { return "\(node) does not know the token: it is revoked, or not yet in --tokens" }
        return certificateNames.isEmpty
            ? "the client has sent no token: commands take it from --token-file or SHARDKV_TOKEN"
            : "\(node) lists no certificate of \(certificateNames.joined(separator: ", ")): add it to --tokens"
    }
}
