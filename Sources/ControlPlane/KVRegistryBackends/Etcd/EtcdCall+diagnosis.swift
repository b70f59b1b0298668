internal import KVRegistry
internal import KVShardMap

extension EtcdCall.Reply {
    private static let authenticationAdvice =
        "ShardKV cannot log in as a user of etcd: run etcdctl auth disable, and admit clients by --client-cert-auth"

    /// Interprets an HTTP response of etcd. For a refusal, it finds the cause and the remedy.
    init(status: UInt, body: [UInt8], from endpoint: NodeAddress, path: String) {
        guard let answer = EtcdAnswer.decoding(body) else {
            // A proxy in front of etcd returns the status codes from 500.
            let cause = Self.cause(ofPage: body, status: status, path: path)
            self =
                status >= 500
                ? .lost("HTTP status \(status)") : .refused(RegistryError(.unusable, "\(endpoint) \(cause)"))
            return
        }
        self =
            status == 200
            ? .answer(answer) : Self.failure(answer.message ?? "HTTP status \(status)", code: answer.code, at: endpoint)
    }

    /// Explains a response that is not JSON.
    private static func cause(ofPage body: [UInt8], status: UInt, path: String) -> String {
        if status == 400, body.starts(with: "CommonName of client".utf8) {
            return "has authentication enabled; \(authenticationAdvice)"
        }
        guard status == 404 else { return "is not etcd 3.4 or later: it answers \(path) with HTTP status \(status)" }
        return "has no JSON gateway (\(path): HTTP status 404): use the client port of etcd 3.4 or later, and set "
            + "enable-grpc-gateway: true, which is not the default in a configuration file"
    }

    /// - Parameter code: a gRPC status code. etcd tells some causes only by the message.
    private static func failure(_ message: String, code: Int?, at endpoint: NodeAddress) -> Self {
        func says(_ text: String) -> Bool { message.firstRange(of: text) != nil }
        let refusal = "etcd at \(endpoint) refused the request: \(message)"
        if says("request is too large") || says("larger than max") {
            let advice = "raise --max-request-bytes of etcd, or use fewer shards or shorter node names"
            return .invalid(RegistryError(.tooLarge, "a value is too large for etcd: \(advice)"))
        }
        if code == 7 || code == 16 || says("user name is empty") {
            let text = "\(endpoint) has authentication enabled (\(message)); \(authenticationAdvice)"
            return .refused(RegistryError(.unusable, text))
        }
        switch code {
        case 8:
            // Omit the member's address, so that all nodes report the same text and the status lists the problem once.
            let advice = " (if it is out of space, see docs/guides/troubleshooting.md#when-etcd-is-full)"
            return .refused(RegistryError(.unavailable, "etcd is not accepting writes: \(message)\(advice)"))
        case 3: return .invalid(RegistryError(.unusable, refusal))
        case 9, 11, 12: return .refused(RegistryError(.unusable, refusal))
        case 14: return .interrupted(message)
        default: return .lost(message)
        }
    }
}
