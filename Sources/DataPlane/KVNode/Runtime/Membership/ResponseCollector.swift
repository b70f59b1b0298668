import Synchronization

/// Collects the responses of several nodes.
final class ResponseCollector<Response: Sendable>: Sendable {
    private let state: Mutex<(awaited: Int, responses: [Response])>

    init(awaited: Int) { state = Mutex((awaited, [])) }

    /// Records one node's response, or nil for a failure. Returns all responses once no node is outstanding.
    func take(_ response: Response?) -> [Response]? {
        state.withLock { state in
            if let response { state.responses.append(response) }
            state.awaited -= 1
            return state.awaited == 0 ? state.responses : nil
        }
    }
}
