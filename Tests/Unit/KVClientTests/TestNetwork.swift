import KVClient
import KVCore
import KVShardMap
import KVWire
import Synchronization

/// Nodes that live in this process and share the records of one shard, as replicas do. Each does what a test tells it
/// to.
final class TestNetwork: ClusterSender {
    enum Behaviour: Sendable {
        case serve
        /// Answers after so many milliseconds.
        case serveLate(UInt64)
        /// The request arrives, but no answer comes.
        case hang
        /// Executes the request, then the connection is lost.
        case serveAndCut
        /// The connection is lost with the request on its way.
        case cut
        case fail(RPCError)
    }

    struct Arrival: Sendable {
        let node: String
        let request: any RequestMessage
        /// In milliseconds.
        let time: UInt64
        let timeoutMilliseconds: UInt32

        var set: SetRequest? { request as? SetRequest }
        var isGetView: Bool { request is GetViewRequest }
    }

    struct Record: Sendable, Hashable {
        var version: Version
        /// The value, or nil for a tombstone.
        var value: [UInt8]?
    }

    private struct State {
        var behaviours: [String: [Behaviour]] = [:]
        var records: [[UInt8]: Record] = [:]
        var arrivals: [Arrival] = []
        var cancelled: [String] = []
        /// The view that a node knows; without one it serves whatever it is asked.
        var views: [String: View] = [:]
        var map: GetShardMapResponse?
        /// The answers of the executed calls, by their numbers.
        var calls: [UInt64: MutationResponse] = [:]
        var newestVersion = Version.none
        /// Calls that began at this time or before are too old.
        var cutoff: UInt64 = 0
        var forwards = true
    }

    private let state = Mutex(State())
    let world: TestWorld
    /// Answers come before `start` returns, for tests whose calls are tasks.
    let isPrompt: Bool

    init(_ world: TestWorld, isPrompt: Bool = false) {
        self.world = world
        self.isPrompt = isPrompt
    }

    /// All requests but those for a view.
    var arrivals: [Arrival] { state.withLock { $0.arrivals.filter { !$0.isGetView } } }
    var sets: [SetRequest] { arrivals.compactMap(\.set) }
    var copies: [Arrival] { arrivals.filter { $0.request is ReplicateRequest } }
    /// How many writes took effect.
    var writeCount: Int { Int(state.withLock { $0.newestVersion.rawValue }) }
    var viewQuestions: [Arrival] { state.withLock { $0.arrivals.filter(\.isGetView) } }
    /// The nodes whose requests were cancelled.
    var cancelled: [String] { state.withLock { $0.cancelled } }
    func arrivals(at node: String) -> [Arrival] { arrivals.filter { $0.node == node } }

    /// What `node` does with its next requests; the last behaviour goes on. Questions for a view are answered unless it
    /// hangs.
    func script(_ node: String, _ behaviours: Behaviour...) {
        state.withLock { $0.behaviours[node] = behaviours }
    }

    /// From now on these nodes know this view.
    func tell(_ view: View, to nodes: String...) { state.withLock { for node in nodes { $0.views[node] = view } } }

    /// What nodes answer to GetShardMap.
    func tell(_ map: ShardMap, epoch: UInt64 = 1, views: [View] = []) {
        state.withLock { $0.map = GetShardMapResponse(json: Array(map.json().utf8), epoch: epoch, views: views) }
    }

    func record(_ key: String) -> Record? { state.withLock { $0.records[Array(key.utf8)] } }

    /// Puts a value in place without a call.
    func store(_ value: [UInt8], _ key: String) {
        _ = execute(SetRequest(key: Array(key.utf8), value: value))
    }

    /// The members cannot reach the primary either.
    func refuseToForward() { state.withLock { $0.forwards = false } }

    /// The shard forgets all calls, and takes only those that began after `cutoff`.
    func forgetCalls(cutoff: UInt64) { state.withLock { ($0.calls, $0.cutoff) = ([:], cutoff) } }

    func follow(_ map: ShardMap) {}
    func learn(_ member: View.Member) {}

    // MARK: Requests

    func start<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) -> @Sendable () -> Void {
        let behaviour = arrive(request, at: node, timeoutMilliseconds)
        let isOpen = Mutex(true)
        let end = { @Sendable (result: Result<Request.Response, RPCError>) in
            if isOpen.withLock({ isOpen in
                defer { isOpen = false }
                return isOpen
            }) {
                completion(result)
            }
        }
        var wait: UInt64 = 0
        var answer = { @Sendable in end(self.answer(request, at: node)) }
        switch behaviour {
        case .serve: break
        case .serveLate(let milliseconds): wait = milliseconds
        case .hang: answer = {}
        case .serveAndCut:
            answer = {
                _ = self.answer(request, at: node)
                end(.failure(lost))
            }
        case .cut: answer = { end(.failure(lost)) }
        case .fail(let error): answer = { end(.failure(error)) }
        }
        if isPrompt, wait == 0 { answer() } else { world.after(microseconds: wait * 1000, answer) }
        let stop = world.after(milliseconds: UInt64(timeoutMilliseconds)) {
            end(.failure(RPCError(.deadlineExceeded, "no answer", reason: .indeterminate)))
        }
        return {
            stop()
            guard isOpen.withLock({ $0 }) else { return }
            self.state.withLock { $0.cancelled.append(node) }
            end(.failure(RPCError(.cancelled, "cancelled", reason: .indeterminate)))
        }
    }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32
    ) async throws(RPCError) -> Request.Response {
        let result = await withUnsafeContinuation { continuation in
            _ = start(request, to: node, timeoutMilliseconds: timeoutMilliseconds) {
                continuation.resume(returning: $0)
            }
        }
        return try result.get()
    }

    func attempt<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        lateAfterMilliseconds: UInt32
    ) async throws(RPCError) -> Attempt<Request.Response> {
        let call = LateCall<Request.Response>()
        let cancel = start(request, to: node, timeoutMilliseconds: timeoutMilliseconds, call.end)
        if let result = call.result { return .answered(try result.get()) }
        return .late { completion in
            call.follow(completion)
            return cancel
        }
    }

    private func arrive(_ request: some RequestMessage, at node: String, _ timeout: UInt32) -> Behaviour {
        let time = world.monotonicMilliseconds
        return state.withLock { state in
            state.arrivals.append(Arrival(node: node, request: request, time: time, timeoutMilliseconds: timeout))
            guard let next = state.behaviours[node]?.first else { return .serve }
            if request is GetViewRequest { if case .hang = next { return .hang } else { return .serve } }
            if state.behaviours[node]!.count > 1 { state.behaviours[node]!.removeFirst() }
            return next
        }
    }

    // MARK: What a server does

    private func answer<Request: RequestMessage>(
        _ request: Request,
        at node: String
    ) -> Result<Request.Response, RPCError> {
        let response: any Message
        switch request {
        case let request as GetRequest:
            let record = state.withLock { $0.records[request.key] }
            response = GetResponse(
                value: record?.value ?? [],
                wasFound: record?.value != nil,
                version: record?.version ?? .none
            )
        case let request as any MutationRequest:
            if let refusal = refusal(of: request.view, at: node) { return .failure(refusal) }
            let cutoff = state.withLock { $0.cutoff }
            guard request.call.began > cutoff else {
                var error = RPCError(.failedPrecondition, "the call is too old", reason: .tooOld)
                error.callCutoffMilliseconds = cutoff
                return .failure(error)
            }
            response = execute(request)
        case let request as ReplicateRequest: response = receipt(for: request, at: node)
        case let request as GetViewRequest:
            response = state.withLock { $0.views[node] } ?? View(shard: request.shard, number: 0, members: [])
        case is WatchRequest: response = WatchResponse(cursor: Array(node.utf8))
        case is ScanRequest: response = ScanResponse(nextPageToken: Array(node.utf8))
        case is GetShardMapRequest:
            guard let map = state.withLock({ $0.map }) else { return .failure(refused) }
            response = map
        default: preconditionFailure("the client sends no \(request)")
        }
        return .success(response as! Request.Response)
    }

    /// A follower acts as if the primary had executed the write, whatever the primary's behaviour.
    private func receipt(for copy: ReplicateRequest, at node: String) -> Receipt {
        let type: any MutationRequest.Type =
            copy.writeMethod == Method.set.rawValue ? SetRequest.self : DeleteRequest.self
        let view = state.withLock { $0.views[node]?.number } ?? 0
        guard let write = copy.write.withUnsafeBytes({ try? type.init(decoding: $0) }), write.view == view else {
            return Receipt(view: view)
        }
        return Receipt(view: view, version: Version(view: view, count: 1), response: execute(write).encoded())
    }

    private func refusal(of number: UInt64, at node: String) -> RPCError? {
        if number == View.Number.none { return state.withLock { $0.forwards } ? nil : notReady }
        guard let view = state.withLock({ $0.views[node] }) else { return nil }
        if view.members.first?.node == node { return nil }
        return RPCError(.aborted, "another view", reason: .wrongView, view: view)
    }

    private func execute(_ request: any MutationRequest) -> MutationResponse {
        state.withLock { state in
            let present = state.records[request.key]
            if let known = state.calls[request.call.number] { return known }
            let condition = (request as? SetRequest)?.condition ?? (request as? DeleteRequest)?.condition
            let isHeld = condition?.holds(value: present?.value, version: present?.version ?? .none) ?? true
            var response = MutationResponse(isConditionFailed: true, version: present?.version ?? .none)
            if isHeld {
                let set = request as? SetRequest
                state.newestVersion.rawValue += 1
                state.records[request.key] = Record(version: state.newestVersion, value: set?.value)
                response = MutationResponse(version: set?.withVersion == true ? state.newestVersion : .none)
            }
            if !request.call.isNone { state.calls[request.call.number] = response }
            return response
        }
    }
}

/// Brings a request's end to its caller, whichever comes first.
private final class LateCall<Response: Message>: Sendable {
    typealias Completion = @Sendable (Result<Response, RPCError>) -> Void

    private let state = Mutex<(result: Result<Response, RPCError>?, completion: Completion?)>((nil, nil))

    var result: Result<Response, RPCError>? { state.withLock { $0.result } }

    func end(_ result: Result<Response, RPCError>) {
        state.withLock { state in
            state.result = result
            return state.completion
        }?(result)
    }

    func follow(_ completion: @escaping Completion) {
        let result = state.withLock { state in
            state.completion = completion
            return state.result
        }
        if let result { completion(result) }
    }
}

let refused = RPCError(.unavailable, "connection refused", reason: .refused)
let lost = RPCError(.unavailable, "the connection was lost", reason: .indeterminate)
let notReady = RPCError(.unavailable, "copying", reason: .notReady, retryAfterMilliseconds: 20)
let overloaded = RPCError(.resourceExhausted, "too much", reason: .overloaded, retryAfterMilliseconds: 20)
