package import KVCore
package import KVSecurity
package import KVWire

/// Wraps the handler of a server with an access list, and passes on only the allowed requests. A server without a list
/// does not use it.
package final class GuardedHandler: RequestHandler {
    private let handler: NodeHandler
    private let rules: AccessRules
    private var list: AccessList
    private var revision: UInt64
    /// By their connections; those that have shown nothing are not among them.
    private var callers: [UInt64: Caller] = [:]

    package init(_ handler: NodeHandler, rules: AccessRules) {
        self.handler = handler
        self.rules = rules
        revision = rules.revision
        list = rules.current
    }

    package func beginPass() {
        if revision != rules.revision {
            revision = rules.revision
            list = rules.current
            for connection in callers.keys {
                callers[connection]!.judge(by: list)
                noteOperator(connection)
            }
            // Their callers ask again, and are judged by the new list.
            handler.room?.endWaits(isDraining: false)
        }
        handler.beginPass()
    }

    package func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int {
        let count = countAllowed(requests[...])
        guard count > 0 else {
            handler.lateBytes = 0
            answer(requests[0], to: output)
            return 1
        }
        let allowed = UnsafeBufferPointer(rebasing: requests[..<count])
        return handler.handle(allowed, now: now, outputLimit: outputLimit, output: output)
    }

    package func endPass(now: MonotonicTime) -> Int { handler.endPass(now: now) }

    package func makeCallGuard() -> (any CallGuard)? { TokenGuard(handler, rules: rules) }

    package var lateCount: Int { handler.lateCount }
    package var lateBytes: Int { handler.lateBytes }

    package func begin(_ request: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any LongAnswer)? {
        if isAllowed(request) { return handler.begin(request, now: now, output: output) }
        answer(request, to: output)
        return nil
    }

    package func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        output: OutputBuffer,
        answered: (_ index: Int, _ lateBytes: Int) -> Void
    ) {
        var next = 0
        while next < requests.count {
            let first = next
            let count = countAllowed(requests[first...])
            if count == 0 {
                answer(requests[first], to: output)
                answered(first, 0)
            } else {
                let allowed = UnsafeBufferPointer(rebasing: requests[first..<first + count])
                handler.handleEach(allowed, now: now, output: output) { answered(first + $0, $1) }
            }
            next += max(1, count)
        }
    }

    package func hello(connection: UInt64, now: MonotonicTime) -> Hello {
        handler.hello(connection: connection, now: now)
    }

    package func identified(connection: UInt64, names: [String]) {
        callers[connection] = Caller(.certificate(names), by: list)
        noteOperator(connection)
        handler.identified(connection: connection, names: names)
    }

    package func isMember(connection: UInt64) -> Bool { handler.isMember(connection: connection) }

    package func isAnonymous(connection: UInt64) -> Bool {
        callers[connection]?.isKnown != true && !isMember(connection: connection)
    }

    package var accessRevision: UInt64 { revision }

    package func cancel(_ requestID: UInt32, of connection: UInt64) { handler.cancel(requestID, of: connection) }

    package func stoppedSending(connection: UInt64) { handler.stoppedSending(connection: connection) }

    package func beginDraining() { handler.beginDraining() }

    package func ended(connection: UInt64) {
        callers[connection] = nil
        handler.ended(connection: connection)
    }

    package func maintain(now: MonotonicTime) -> Int { handler.maintain(now: now) }

    /// Counts the requests at the start that can go straight to the handler.
    private func countAllowed(_ requests: Slice<UnsafeBufferPointer<RequestFrame>>) -> Int {
        requests.firstIndex { !isAllowed($0) }.map { $0 - requests.startIndex } ?? requests.count
    }

    private func isAllowed(_ request: RequestFrame) -> Bool {
        request.method != .authenticate && refusal(of: request) == nil
    }

    private func refusal(of request: RequestFrame) -> RPCError? {
        // The port of a routed request has asked the `CallGuard`.
        if request.isRouted || handler.peers.contains(request.connection) { return nil }
        let caller = callers[request.connection] ?? Caller(.nothing, by: list)
        return caller.refusal(of: request.method, at: handler.node.name)
    }

    /// Answers a request that must not reach the handler.
    private func answer(_ request: RequestFrame, to output: OutputBuffer) {
        do throws(RPCError) {
            if let refusal = refusal(of: request) { throw refusal }
            try ColdMethod.check(request, .small, handler.settings.storedLimits)
            try authenticate(AuthenticateRequest(decoding: request.payload), request.connection)
            handler.frames.response(request.requestID, AuthenticateResponse(), to: output)
        } catch {
            handler.note(refusal: error, of: request.method, in: rules)
            handler.frames.error(request.requestID, error, to: output)
        }
    }

    private func authenticate(_ request: AuthenticateRequest, _ connection: UInt64) throws(RPCError) {
        let caller = Caller(.token(TokenDigest(of: Array(request.token.utf8))), by: list)
        callers[connection] = caller
        noteOperator(connection)
        if !caller.isKnown {
            throw RPCError(
                .unauthenticated,
                "\(handler.node.name) does not know the token: it is revoked, or not yet in --tokens"
            )
        }
    }

    private func noteOperator(_ connection: UInt64) {
        if callers[connection]?.permissions.contains(.administer) == true {
            handler.operators.insert(connection)
        } else {
            handler.operators.remove(connection)
        }
    }
}

extension NodeHandler {
    /// Makes a request that the rules refused show in the metrics and in the log.
    func note(refusal: RPCError, of method: Method, in rules: AccessRules) {
        meter.count(method)
        meter.fail(method, refusal.code)
        rules.noteRefusal(refusal.message)
    }
}
