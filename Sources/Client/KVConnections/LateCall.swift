internal import Synchronization

/// A call whose task stopped waiting before the response arrived. It keeps the outcome until the caller asks for it.
final class LateCall: Sendable {
    typealias Completion = @Sendable (NodeConnection.Outcome) -> Void

    private enum State {
        case due
        case followed(Completion)
        case ended(NodeConnection.Outcome)
    }

    private let connection: NodeConnection
    private let number: UInt32
    private let state = Mutex(State.due)

    init(_ number: UInt32, of connection: NodeConnection) {
        self.connection = connection
        self.number = number
    }

    /// Delivers the outcome, or keeps it for `follow`. Call it once.
    func end(_ outcome: NodeConnection.Outcome) {
        let completion = state.withLock { state in
            if case .followed(let completion) = state { return completion as Completion? }
            state = .ended(outcome)
            return nil
        }
        if let completion { completion(outcome) }
    }

    /// Calls `completion` when the call ends, or now if it has ended. Call it once.
    /// - Returns: a closure that cancels the call.
    func follow(_ completion: @escaping Completion) -> @Sendable () -> Void {
        let outcome = state.withLock { state in
            if case .ended(let outcome) = state { return outcome as NodeConnection.Outcome? }
            state = .followed(completion)
            return nil
        }
        if let outcome { completion(outcome) }
        return cancel
    }

    private func cancel() { connection.cancel(number) }
}
