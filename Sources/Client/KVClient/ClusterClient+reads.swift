internal import KVCore
package import KVWire

extension ClusterClient {
    /// Reads a key from one of its replicas.
    /// - Parameters:
    ///   - isHedged: whether to ask a second replica if the first is unusually slow.
    ///   - completion: is called once, on any thread, perhaps before this returns.
    /// - Returns: a closure that cancels the call.
    @discardableResult
    package func get(
        _ request: GetRequest,
        isHedged: Bool = false,
        timeoutMilliseconds: UInt64,
        _ completion: @escaping @Sendable (Result<GetResponse, CallFailure>) -> Void
    ) -> @Sendable () -> Void {
        do throws(CallFailure) {
            try Self.check(key: request.key)
            retryBudget.count()
            _ = try route(of: request.key)
            let read = Read(request, isHedged: isHedged, timeoutMilliseconds, began: time.monotonicMicroseconds)
            let call = call(read)
            call.start(completion)
            return call.cancel
        } catch {
            completion(.failure(error))
            return {}
        }
    }

    /// The async form of `get`. It sends the first request directly, and creates a `RunningCall` only if that request
    /// fails or is slow, or there is no shard map yet.
    package func get(
        _ request: GetRequest,
        isHedged: Bool = false,
        timeoutMilliseconds: UInt64
    ) async throws(CallFailure) -> GetResponse {
        try Self.check(key: request.key)
        retryBudget.count()
        let read = Read(request, isHedged: isHedged, timeoutMilliseconds, began: time.monotonicMicroseconds)
        guard let route = try route(of: request.key) else {
            return try await end(of: call(read))
        }
        let node = firstNode(route, now: read.began)
        let sent = SentRequest(.get, to: node, at: read.began)
        began(sent)
        let follow: Attempt<GetResponse>.Late
        do throws(RPCError) {
            switch try await sender.attempt(
                request,
                to: node.name,
                timeoutMilliseconds: UInt32(clamping: timeoutMilliseconds),
                lateAfterMilliseconds: UInt32(clamping: lateAfter(read, route))
            ) {
            case .answered(let response):
                answered(sent)
                return response
            case .late(let late): follow = late
            }
        } catch {
            follow = { completion in
                completion(.failure(error))
                return {}
            }
        }
        let opening = RunningCall<ReadPlan<GetRequest>, Sender, Time>.Opening(
            request: sent,
            route: route,
            follow: follow
        )
        return try await end(of: call(read, opening))
    }

    /// The parameters from which a `ReadPlan` is built.
    private struct Read {
        let request: GetRequest
        let isHedged: Bool
        /// When the read began, in microseconds.
        let began: UInt64
        /// When the read times out, in milliseconds.
        let deadline: UInt64

        init(_ request: GetRequest, isHedged: Bool, _ timeoutMilliseconds: UInt64, began: UInt64) {
            self.request = request
            self.isHedged = isHedged
            self.began = began
            deadline = saturatingSum(began / 1000, timeoutMilliseconds)
        }
    }

    private func call(
        _ read: Read,
        _ opening: RunningCall<ReadPlan<GetRequest>, Sender, Time>.Opening? = nil
    ) -> RunningCall<ReadPlan<GetRequest>, Sender, Time> {
        let plan = ReadPlan(
            read.request,
            deadline: read.deadline,
            attemptMilliseconds: attemptMilliseconds,
            hedgeMilliseconds: read.isHedged ? hedging.delayMilliseconds : nil,
            order: { self.order($0, first: opening?.request.node) }
        )
        let key = read.request.key
        return RunningCall(plan, client: self, opening: opening) { () throws(CallFailure) in
            try self.route(of: key)
        }
    }

    /// How long the first replica may take before another one is asked.
    private func lateAfter(_ read: Read, _ route: Route) -> UInt64 {
        let lateAfter = ReadPlan<GetRequest>.lateAfter(
            left: read.deadline - read.began / 1000,
            nodes: route.nodes.count,
            attemptMilliseconds: attemptMilliseconds
        )
        return read.isHedged ? min(lateAfter, hedging.delayMilliseconds) : lateAfter
    }

    /// Chooses the replica that a read asks first. Nodes that were ejected for failing are skipped, unless one is due
    /// for a probe. So are those that a hedged read has just overtaken.
    /// - Parameter now: the current time, in microseconds.
    private func firstNode(_ route: Route, now: UInt64) -> NodeState {
        let nodes = nodes.split(route.nodes, now: now)?.well ?? route.nodes
        let chosen = nodes[balancer.first(of: nodes, route: route, now: now)]
        guard chosen.isAvoided(now: now) else { return chosen }
        let others = nodes.filter { !$0.isAvoided(now: now) }
        return others.isEmpty ? chosen : others[balancer.first(of: others, route: route, now: now)]
    }

    /// Returns the route's nodes in the order in which to ask them. Ejected and overtaken nodes come last.
    /// - Parameter first: the node to begin with. If it is nil or not part of the route, the balancer chooses.
    func order(_ route: Route, first: NodeState? = nil) -> [String] {
        let first = route.nodes.first { $0 === first } ?? firstNode(route, now: time.monotonicMicroseconds)
        let start = route.nodes.firstIndex { $0 === first }!
        let others = route.nodes[(start + 1)...] + route.nodes[..<start]
        let well = others.filter { !$0.isEjected && !$0.isOvertaken }
        let rest = others.filter { other in !well.contains { $0 === other } }
        return ([first] + well + rest).map(\.name)
    }
}
