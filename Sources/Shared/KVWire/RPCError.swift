/// The failure of a request, as returned by a server or reported by the connection.
@usableFromInline
package struct RPCError: Error, Sendable, Hashable, CustomStringConvertible {
    package var code: StatusCode
    package var reason: Reason
    package var message: String
    /// How long to wait before a retry, or 0 if the server gave no advice.
    package var retryAfterMilliseconds: UInt16
    /// The server's clock when it answered, or 0 if it is unknown.
    package var serverTimeMilliseconds: UInt64
    /// The shard's current replicas, according to the server.
    package var view: View?
    /// Set if the reason is `tooOld`: the shard accepts only calls that began after this time, in milliseconds since
    /// 1970.
    package var callCutoffMilliseconds: UInt64
    /// Set if the reason is `tooOld`: for how long the shard has executed no request with the call's id.
    package var refusedForMilliseconds: UInt64 = 0
    /// Set if the reason is `stepRefused`.
    package var refusedStep: RefusedStep?

    package init(
        _ code: StatusCode,
        _ message: String,
        reason: Reason = .none,
        retryAfterMilliseconds: UInt16 = 0,
        serverTimeMilliseconds: UInt64 = 0,
        view: View? = nil,
        callCutoffMilliseconds: UInt64 = 0
    ) {
        self.code = code
        self.reason = reason
        self.message = message
        self.retryAfterMilliseconds = retryAfterMilliseconds
        self.serverTimeMilliseconds = serverTimeMilliseconds
        self.view = view
        self.callCutoffMilliseconds = callCutoffMilliseconds
    }

    /// The result of a transaction that a step has stopped. The message names the step too.
    package init(_ step: RefusedStep) {
        let name = "\(step.isInOtherwise ? "otherwise" : "then")[\(step.index)]"
        let cause = step.counter.map { "would take its counter from \($0) past its limit" } ?? "failed its condition"
        self.init(.failedPrecondition, "the transaction wrote nothing: step \(name) \(cause)", reason: .stepRefused)
        refusedStep = step
    }

    @usableFromInline package var description: String { "\(code.name): \(message)" }
}
