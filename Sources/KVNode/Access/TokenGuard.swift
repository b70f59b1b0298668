package import KVSecurity
package import KVWire

/// Judges each call by the list that a `GuardedHandler` goes by. The calls that it allows go to `handler`.
package final class TokenGuard: CallGuard {
    private let handler: NodeHandler
    private let rules: AccessRules
    private var list: AccessList
    private var revision: UInt64

    package init(_ handler: NodeHandler, rules: AccessRules) {
        self.handler = handler
        self.rules = rules
        revision = rules.revision
        list = rules.current
    }

    package func refusal(of method: Method, token: [UInt8]?, connection: UInt64, names: [String]) -> RPCError? {
        if handler.peers.contains(connection) { return nil }
        if revision != rules.revision {
            revision = rules.revision
            list = rules.current
        }
        let proof =
            token.map { .token(TokenDigest(of: $0)) } ?? (names.isEmpty ? .nothing : Caller.Proof.certificate(names))
        let refusal = Caller(proof, by: list).refusal(of: method, at: handler.node.name)
        if let refusal { handler.note(refusal: refusal, of: method, in: rules) }
        // The handler knows operators by their connections. Other calls of this one are judged here, too.
        if method == .recover, refusal == nil { handler.operators.insert(connection) }
        return refusal
    }
}
