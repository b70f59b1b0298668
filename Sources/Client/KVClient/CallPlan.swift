package import KVWire

/// The state machine of one kind of call. It decides which node to ask and when, and interprets the responses. It does
/// no I/O and reads no clock.
///
/// `RunningCall` drives a plan by executing the steps from `next` until it gets `wait`. It calls `next` again when the
/// wait is over, a request has completed, or the shard has a newer view (its current list of replicas).
package protocol CallPlan: Sendable {
    associatedtype Request: RequestMessage
    associatedtype Output: Sendable

    /// The call's deadline, in milliseconds on the clock of `CallContext.now`.
    var deadline: UInt64 { get }

    /// How long servers may hold the requests as long polls, or nil if they answer immediately.
    var longPoll: LongPollBudget? { get }

    /// Returns the step to execute now.
    mutating func next(_ context: CallContext) -> CallStep<Request, Output>

    /// Reports the result of a request to the plan.
    /// - Parameter number: the zero-based index of the request among all those that `next` has returned.
    mutating func ended(_ number: Int, _ result: Result<Request.Response, RPCError>, _ context: CallContext)

    /// Reports the answer to a `replicate` step, and returns whether it has decided the call.
    mutating func received(_ receipt: Receipt) -> Bool

    /// Releases the plan's resources when the call has succeeded or failed. No other method is called afterwards.
    mutating func close()

    /// Returns the failure to report to the caller if `error` ends the call now.
    func failure(_ error: RPCError) -> CallFailure
}

extension CallPlan {
    package var longPoll: LongPollBudget? { nil }
    package func received(_ receipt: Receipt) -> Bool { false }
    package func close() {}
}

package enum CallStep<Request: Sendable, Output: Sendable>: Sendable {
    /// Send the request to the node, then ask for the next step.
    case ask(node: String, Request)
    /// Send a copy of the write to a member other than the primary, then ask for the next step. Copies are not
    /// numbered, and the plan does not learn of their errors.
    case replicate(node: String, ReplicateRequest)
    /// Wait until the given time or, if it is nil, until a request completes.
    /// - Parameter looksForView: whether to poll other nodes for a newer view of the shard meanwhile.
    case wait(until: UInt64?, looksForView: Bool = false)
    case end(Result<Output, CallFailure>)
}

/// The inputs of a plan, other than its own state.
package struct CallContext {
    /// The current time, in milliseconds on a monotonic clock.
    package var now: UInt64
    /// The newest route of the key's shard.
    package var route: Route
    package var random: RandomSource
    /// Takes one retry from the retry budget. Returns false if the budget is exhausted.
    package var mayRetry: () -> Bool
    /// Like `mayRetry`, for a read that is still waiting for another node. It leaves a reserve for retries.
    package var mayHedge: () -> Bool

    package init(
        now: UInt64,
        route: Route,
        random: RandomSource = .greatest,
        mayRetry: @escaping () -> Bool = { true },
        mayHedge: @escaping () -> Bool = { true }
    ) {
        self.now = now
        self.route = route
        self.random = random
        self.mayRetry = mayRetry
        self.mayHedge = mayHedge
    }
}
