package import KVWire

/// The failure of a call: an overall status code and message, and the error of each node that was asked.
package struct CallFailure: Error, Hashable, Sendable, CustomStringConvertible {
    package struct Replica: Hashable, Sendable {
        package var node: String
        package var error: RPCError

        package init(node: String, error: RPCError) {
            self.node = node
            self.error = error
        }
    }

    package var code: StatusCode
    package var message: String
    /// The node whose error determined the code, if any.
    package var node: String?
    /// Whether the call is a write that may or may not have taken effect.
    package var isIndeterminate = false
    /// Whether a retry was skipped because the client's retry budget is exhausted.
    package var isOutOfBudget = false
    /// Each node's last error, in the order in which the errors occurred.
    package var replicas: [Replica]

    package init(_ code: StatusCode, _ message: String, node: String? = nil, replicas: [Replica] = []) {
        self.code = code
        self.message = message
        self.node = node
        self.replicas = replicas
    }

    package var description: String { "\(code.name): \(message)" }

    /// The failure of a read that no node answered. It takes the code of the last error, and prefers errors from nodes
    /// that did not report `notHosted`.
    static func unanswered(_ replicas: [Replica], isOutOfBudget: Bool = false) -> CallFailure {
        guard let last = replicas.last(where: { $0.error.reason != .notHosted }) ?? replicas.last else {
            return CallFailure(.deadlineExceeded, "the deadline passed before a node was asked")
        }
        let message =
            replicas.count == 1
            ? list(replicas, namesCodes: false) : "all attempts failed: \(list(replicas, namesCodes: true))"
        var failure = CallFailure(last.error.code, message, node: last.node, replicas: replicas)
        if isOutOfBudget { failure.endForBudget() }
        return failure
    }

    /// The failure of a write.
    /// - Parameter isInDoubt: whether the write may have taken effect despite the errors.
    static func write(_ replicas: [Replica], isInDoubt: Bool, isOutOfBudget: Bool) -> CallFailure {
        var failure = unanswered(replicas)
        if isInDoubt {
            failure.code = .unknown
            failure.isIndeterminate = true
            failure.message = "the write may or may not have happened: \(list(replicas, namesCodes: true))"
        }
        if isOutOfBudget { failure.endForBudget() }
        return failure
    }

    private mutating func endForBudget() {
        isOutOfBudget = true
        if !isIndeterminate { code = .resourceExhausted }
        message += "; not retried: too many calls fail (the retry budget is exhausted)"
    }

    private static func list(_ replicas: [Replica], namesCodes: Bool) -> String {
        replicas.map { replica in
            "\(replica.node): \(namesCodes ? replica.error.description : replica.error.message)"
        }.joined(separator: "; ")
    }
}
