internal import KVWire
internal import Synchronization

/// A long poll: a request that a server may hold, unanswered, until an event occurs.
protocol LongPollRequest: RequestMessage {
    var waitMilliseconds: Int { get set }
    /// The longest time for which a server holds the request, or 0 if it answers immediately.
    var holdMilliseconds: UInt64 { get }
}

extension LockRequest: LongPollRequest {
    var holdMilliseconds: UInt64 { UInt64(clamping: min(waitMilliseconds, 10_000)) }
}

extension WatchRequest: LongPollRequest {
    var holdMilliseconds: UInt64 {
        cursor.isEmpty ? 0 : UInt64(waitMilliseconds > 0 ? min(waitMilliseconds, 20_000) : 20_000)
    }
}

/// The time for which servers may hold the requests of one call. All attempts share it.
package struct LongPollBudget: Sendable {
    /// When the hold ends, in milliseconds.
    let end: UInt64

    /// Returns nil if the request is not a long poll.
    init?<Request: RequestMessage>(_ request: Request, now: UInt64) {
        guard Request.method == .lock || Request.method == .watch,
            let milliseconds = (request as? any LongPollRequest)?.holdMilliseconds, milliseconds > 0
        else { return nil }
        end = now + milliseconds
    }

    /// Returns the request with its wait set to the remaining time of the hold.
    func shorten<Request: RequestMessage>(_ request: Request, now: UInt64) -> Request {
        guard var held = request as? any LongPollRequest else { return request }
        held.waitMilliseconds = Int(max(1, end - min(end, now)))
        return held as! Request
    }
}

/// The outstanding long polls of each node. A missing response does not show whether the node is alive, so the client
/// probes these nodes separately.
final class LongPollTracker: Sendable {
    /// One sending of a held request.
    struct Attempt {
        /// Whether it was cancelled because its node does not answer.
        var isAbandoned = false
        var cancel: (@Sendable () -> Void)?
    }

    struct Request {
        let shard: Int
        /// Fails the request. It is called when a probe of the node gets no response.
        let abandon: @Sendable () -> Void
    }

    private struct State {
        var lastPlace = 0
        /// The long polls, by node and then by the handle from `join`. A node has an entry for as long as it is probed.
        var requests: [String: [Int: Request]] = [:]
    }

    private let state = Mutex(State())

    /// Registers a long poll.
    /// - Returns: a handle for `leave`, and whether the caller must start probing the node.
    func join(_ node: String, _ request: Request) -> (place: Int, begins: Bool) {
        state.withLock { state in
            let begins = state.requests[node] == nil
            state.lastPlace += 1
            state.requests[node, default: [:]][state.lastPlace] = request
            return (state.lastPlace, begins)
        }
    }

    func leave(_ node: String, _ place: Int) { state.withLock { $0.requests[node]?[place] = nil } }

    /// The node's requests, the oldest first.
    func requests(at node: String) -> [Request] {
        state.withLock { $0.requests[node] ?? [:] }.sorted { $0.key < $1.key }.map(\.value)
    }

    /// Returns the shard of the node's oldest request. If there is no request, it returns nil and probing stops.
    func shardToProbe(at node: String) -> Int? {
        state.withLock { state in
            if let oldest = state.requests[node]?.min(by: { $0.key < $1.key }) { return oldest.value.shard }
            state.requests[node] = nil
            return nil
        }
    }
}

extension ClusterClient {
    /// The interval between two probes of a node, which is also the timeout of each probe.
    private var probeMilliseconds: UInt64 { 3 * attemptMilliseconds }

    /// Sends a long poll. It fails before its timeout if the node does not respond to a probe.
    /// - Returns: a closure that cancels the request.
    func startHeld<Request: RequestMessage>(
        _ request: Request,
        to node: NodeState,
        shard: Int,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        let state = Mutex(LongPollTracker.Attempt())
        let held = LongPollTracker.Request(shard: shard) {
            state.withLock { state in
                state.isAbandoned = state.cancel != nil
                return state.cancel
            }?()
        }
        let (place, begins) = heldRequests.join(node.name, held)
        if begins { probeLater(node) }
        let cancel = sender.start(request, to: node.name, timeoutMilliseconds: timeoutMilliseconds) { result in
            self.heldRequests.leave(node.name, place)
            guard case .failure(let error) = result, error.code == .cancelled, state.withLock({ $0.isAbandoned }) else {
                return completion(result)
            }
            completion(.failure(RPCError(.unavailable, "the node does not answer", reason: .indeterminate)))
        }
        state.withLock { $0.cancel = cancel }
        return cancel
    }

    private func probeLater(_ node: NodeState) {
        let responseCount = node.responseCount
        _ = time.after(milliseconds: probeMilliseconds) {
            guard let shard = self.heldRequests.shardToProbe(at: node.name) else { return }
            guard node.responseCount == responseCount else { return self.probeLater(node) }
            let timeout = UInt32(clamping: self.probeMilliseconds)
            _ = self.sender.start(GetViewRequest(shard: shard), to: node.name, timeoutMilliseconds: timeout) { result in
                switch result {
                case .success(let view): self.learn(view)
                case .failure(let error):
                    guard error.isSilence, node.responseCount == responseCount else { break }
                    for request in self.heldRequests.requests(at: node.name) { request.abandon() }
                }
                self.probeLater(node)
            }
        }
    }
}
