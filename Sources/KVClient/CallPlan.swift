package import KVWire

/// The strategy of one kind of call: decides which node to ask, when, and what an answer means. No I/O and no clock of
/// its own.
///
/// To drive it: do what `next` says, until it says `wait`; ask it again when the wait is over, when a request has
/// ended, or when the shard has a newer view. `RunningCall` does this.
package protocol CallPlan: Sendable {
    associatedtype Request: RequestMessage
    associatedtype Output: Sendable

    /// Milliseconds, as `CallContext.now`.
    var deadline: UInt64 { get }

    /// How long servers may hold the requests; nil = they answer at once.
    var hold: Hold? { get }

    /// What to do now.
    mutating func next(_ context: CallContext) -> CallStep<Request, Output>

    /// A request has ended.
    /// - Parameter number: its place among all that `next` said to send, from 0.
    mutating func ended(_ number: Int, _ result: Result<Request.Response, RPCError>, _ context: CallContext)

    /// An `offer` has ended; its number counts as that of a request.
    mutating func offerEnded(_ number: Int, _ result: Result<ReplicateSetResponse, RPCError>)

    /// The call is over, whatever its outcome. Nothing else is called afterwards.
    mutating func close()

    /// What the caller is told if the call ends now, because of `error`.
    func failure(_ error: RPCError) -> CallFailure
}

extension CallPlan {
    package var hold: Hold? { nil }
    package func offerEnded(_ number: Int, _ result: Result<ReplicateSetResponse, RPCError>) {}
    package func close() {}
}

package enum CallStep<Request: Sendable, Output: Sendable>: Sendable {
    /// Send this, then ask for the next step.
    case ask(node: String, Request)
    /// The same for a Set that the client replicates.
    case offer(node: String, ReplicateSetRequest)
    /// There is nothing to do until then; nil = until a request ends.
    /// - Parameter looksForView: a newer view of the shard would help.
    case wait(until: UInt64?, looksForView: Bool = false)
    case end(Result<Output, CallFailure>)
}

/// The inputs of a plan, other than its own state.
package struct CallContext {
    /// Milliseconds of a clock that never goes back.
    package var now: UInt64
    /// The newest route of the key's shard.
    package var route: Route
    package var random: RandomSource
    /// Takes one from the budget for retries, if it has one.
    package var mayRetry: () -> Bool

    package init(
        now: UInt64,
        route: Route,
        random: RandomSource = .greatest,
        mayRetry: @escaping () -> Bool = { true }
    ) {
        self.now = now
        self.route = route
        self.random = random
        self.mayRetry = mayRetry
    }
}
