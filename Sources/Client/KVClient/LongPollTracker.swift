internal import KVWire
internal import Synchronization

/// A long poll: a request that a server may hold, unanswered, until an event occurs.
protocol LongPollRequest: RequestMessage {
    var waitMilliseconds: Int { get set }
    /// The longest time for which a server holds the request, or 0 if it answers immediately.
    var maxWaitMilliseconds: UInt64 { get }
}

extension LockRequest: LongPollRequest {
    var maxWaitMilliseconds: UInt64 { UInt64(clamping: min(waitMilliseconds, 10_000)) }
}

extension WatchRequest: LongPollRequest {
    var maxWaitMilliseconds: UInt64 {
        cursor.isEmpty ? 0 : UInt64(waitMilliseconds > 0 ? min(waitMilliseconds, 20_000) : 20_000)
    }
}

/// The time for which servers may hold the requests of one call. All attempts share it.
package struct LongPollBudget: Sendable {
    /// When the budget runs out, in milliseconds.
    let end: UInt64

    /// Returns nil if the request is not a long poll.
    init?<Request: RequestMessage>(_ request: Request, now: UInt64) {
        guard Request.method == .lock || Request.method == .watch,
            let milliseconds = (request as? any LongPollRequest)?.maxWaitMilliseconds, milliseconds > 0
        else { return nil }
        end = now + milliseconds
    }

    /// Returns the request with its wait set to the remaining budget.
    func shorten<Request: RequestMessage>(_ request: Request, now: UInt64) -> Request {
        guard var poll = request as? any LongPollRequest else { return request }
        poll.waitMilliseconds = Int(max(1, end - min(end, now)))
        return poll as! Request
    }
}

/// The outstanding long polls of each node. A missing response does not show whether the node is alive, so the client
/// probes these nodes separately.
final class LongPollTracker: Sendable {
    /// One attempt of a long poll.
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
        var lastHandle = 0
        /// The long polls, by node and then by the handle from `join`. A node has an entry for as long as it is probed.
        var requests: [String: [Int: Request]] = [:]
    }

    private let state = Mutex(State())

    /// Registers a long poll.
    /// - Returns: a handle for `leave`, and whether the caller must start probing the node.
    func join(_ node: String, _ request: Request) -> (handle: Int, startsProbing: Bool) {
        state.withLock { state in
            let startsProbing = state.requests[node] == nil
            state.lastHandle += 1
            state.requests[node, default: [:]][state.lastHandle] = request
            return (state.lastHandle, startsProbing)
        }
    }

    func leave(_ node: String, _ handle: Int) { state.withLock { $0.requests[node]?[handle] = nil } }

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
    func startLongPoll<Request: RequestMessage>(
        _ request: Request,
        to node: NodeState,
        shard: Int,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        let state = Mutex(LongPollTracker.Attempt())
        let poll = LongPollTracker.Request(shard: shard) {
            state.withLock { state in
                state.isAbandoned = state.cancel != nil
                return state.cancel
            }?()
        }
        let (handle, startsProbing) = longPolls.join(node.name, poll)
        if startsProbing { probeLater(node) }
        let cancel = sender.start(request, to: node.name, timeoutMilliseconds: timeoutMilliseconds) { result in
            self.longPolls.leave(node.name, handle)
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
            guard let shard = self.longPolls.shardToProbe(at: node.name) else { return }
            guard node.responseCount == responseCount else { return self.probeLater(node) }
            let timeout = UInt32(clamping: self.probeMilliseconds)
            _ = self.sender.start(GetViewRequest(shard: shard), to: node.name, timeoutMilliseconds: timeout) { result in
                switch result {
                case .success(let view): self.learn(view)
                case .failure(let error):
                    guard error.isSilence, node.responseCount == responseCount else { break }
                    for request in self.longPolls.requests(at: node.name) { request.abandon() }
                }
                self.probeLater(node)
            }
        }
    }
}
