import KVCore
import KVMetadata
import KVRedisKeys
import KVServerProtocol
import KVWire

/// The credentials that the client of a connection has presented, and the permissions that the ACL gives it.
struct Credentials {
    /// The caller's IP address.
    var host = ""
    /// Whether the caller is a server of the cluster, or an operator who has the cluster's secret.
    var isMember = false
    var acceptedAt = MonotonicTime.zero
    /// The name under which a member has introduced itself.
    var node = ""
    /// What a member has said that the connection is for.
    var memberAccount = SchedulingAccount.caller(.unrestricted)
    /// The DNS names in the caller's verified certificate. They are used only if it has sent no token.
    var certificateNames: [String] = []
    var token: TokenDigest?
    /// The caller's permissions, or nil if the caller is not in the access list.
    private(set) var grant: Grant?

    /// The caller's name in the access list, `(cluster)` for another server, or `(none)` if it is unknown.
    var name: String { isMember ? "(cluster)" : grant?.name ?? "(none)" }

    /// Looks up the caller's permissions. Call it whenever the credentials or the list change.
    mutating func lookUp(in list: AccessList) {
        grant = if let token { list.grant(of: token) } else { list.grant(ofCertificate: certificateNames) }
    }

    /// Returns an error that explains which credential or permission the caller lacks.
    func refusal(of method: Method, at node: String) -> RPCError {
        let needed: Permissions = if case .permission(let permission) = method.need { permission } else { [] }
        let call = method == .run ? "a Redis command" : method.name
        let what = "\(call) needs \(needed.isEmpty ? "a token" : "the permission \(needed)")"
        guard let grant else { return RPCError(.unauthenticated, "\(what), and \(missingProof(at: node))") }
        guard grant.permissions.isSuperset(of: needed) else {
            return RPCError(.permissionDenied, "\(what), and this caller has \(grant.permissions)")
        }
        let prefixes = (needed == .write ? grant.writePrefixes : grant.readPrefixes) ?? []
        let listed = prefixes.map(Self.keys).joined(separator: " or ")
        let limit = "\(grant.name) may \(needed) only \(listed)"
        let remedy = method == .getShardContents ? "scan that prefix, or use" : "use"
        return RPCError(
            .permissionDenied,
            method.namesItsKeys
                ? "\(method.name) names other keys, and \(limit)"
                : "\(method.name) covers a whole shard, and \(limit): \(remedy) a token without prefixes"
        )
    }

    private static func keys(with prefix: KeyPrefix) -> String {
        guard let database = RedisPartition(ofRecord: prefix.bytes)?.database,
            case let start = RecordSpace.aclPrefix(of: database), prefix.bytes.starts(with: start)
        else { return "keys that begin with \"\(prefix)\"" }
        let name = prefix.description.dropFirst(start.count)
        return "keys of database \(database)" + (name.isEmpty ? "" : " that begin with \"\(name)\"")
    }

    func missingProof(at node: String) -> String {
        if token != nil { return "\(node) does not know the token: it is revoked, or not yet in --tokens" }
        return certificateNames.isEmpty
            ? "the client has sent no token: commands take it from --token-file or SHARDKV_TOKEN"
            : "\(node) lists no certificate of \(certificateNames.joined(separator: ", ")): add it to --tokens"
    }
}
