internal import KVWire

/// Executes the calls of one loop's connections: by the node's own handler where it can answer, in batches, and else by
/// the router.
final class CallExecutor {
    /// Where a batch of answers ends, and what a connection's calls may have to send before others of it are executed.
    static let outputLimit = 256 << 10
    /// After this time, in milliseconds, a Get that waits for another node goes the way of all others, which is to ask
    /// the next one.
    private static let patience: UInt64 = 250

    /// How long a routed call is tried at most, in milliseconds (proto/PROTOCOL.md).
    private static let longestCall: UInt64 = 20_000

    private let handler: any RequestHandler
    private let router: any RequestRouter
    private let answers: any LateAnswers
    private let responses = OutputBuffer()
    private let requests = UnsafeMutableBufferPointer<RequestFrame>.allocate(capacity: ServerConnection.batchLimit)
    var health = Health()

    init(handler: any RequestHandler, router: any RequestRouter, answers: any LateAnswers) {
        self.handler = handler
        self.router = router
        self.answers = answers
    }

    deinit { requests.deallocate() }

    /// Executes what is ready, as long as the client takes the answers.
    /// - Parameter now: milliseconds of the steady clock.
    func execute(_ connection: HTTP2Connection, now: UInt64) {
        connection.judgeLateCalls(now: now)
        var next = 0
        while next < connection.ready.count && connection.outputBytes < Self.outputLimit {
            var count = 0
            while count < requests.count, next + count < connection.ready.count,
                let request = localRequest(connection.ready[next + count], connection, now: now)
            {
                requests.initializeElement(at: count, to: request)
                count += 1
            }
            guard count > 0 else {
                start(connection.ready[next], connection, now: now)
                next += 1
                continue
            }
            let batch = UnsafeBufferPointer(rebasing: requests[..<count])
            let answered = handler.handle(batch, now: now, outputLimit: Self.outputLimit, output: responses)
            let range = next..<next + answered
            for call in connection.ready[range] { call.isReady = false }
            next += answered
            deliver(responses.bytes, to: connection, now: now)
            responses.clear()
            if handler.lateBytes > 0, let late = connection.ready[range].last(where: { $0.ending == nil }) {
                connection.setLateBytes(handler.lateBytes, of: late)
            }
        }
        connection.ready.removeFirst(next)
    }

    /// Brings RESPONSE frames to the calls that they answer.
    func deliver(_ frames: UnsafeRawBufferPointer, to connection: HTTP2Connection, now: UInt64) {
        var start = 0
        while start < frames.count {
            let header = FrameHeader(reading: frames.baseAddress! + start)
            let end = start + FrameHeader.byteCount + Int(header.payloadLength)
            let payload = UnsafeRawBufferPointer(rebasing: frames[start + FrameHeader.byteCount..<end])
            start = end
            // Its caller may have left.
            guard let call = connection.calls[Int32(bitPattern: header.requestID)] else { continue }
            connection.setLateBytes(0, of: call)
            if header.code == 0 {
                connection.respond(call, payload, isLast: true)
            } else {
                failed(call, RPCError(header: header, payload: payload), connection, now: now)
            }
        }
    }

    /// The call's request for this node's handler; nil = it is not for it.
    private func localRequest(_ call: Call, _ connection: HTTP2Connection, now: UInt64) -> RequestFrame? {
        guard case .store(let method) = call.endpoint, Self.isLocal(method), call.ending == nil,
            !call.isNextMessageCompressed, let message = call.onlyMessage
        else { return nil }
        let left = call.deadline - min(call.deadline, now)
        return RequestFrame(
            method: method,
            requestID: UInt32(bitPattern: call.stream),
            timeoutMilliseconds: UInt32(max(1, min(left, Self.patience))),
            payload: message,
            connection: connection.number
        )
    }

    /// Writes are stamped, and brought to the primary, by the router; the pages of a shard come from one node.
    private static func isLocal(_ method: Method) -> Bool {
        switch method {
        case .set, .delete, .getShardContents: false
        default: true
        }
    }

    private func failed(_ call: Call, _ error: RPCError, _ connection: HTTP2Connection, now: UInt64) {
        if call.endpoint == .store(.get), !call.isRouted, error.code != .invalidArgument, error.reason != .tooLarge {
            route(.get, call, connection, now: now)
        } else {
            connection.fail(call, error)
        }
    }

    private func start(_ call: Call, _ connection: HTTP2Connection, now: UInt64) {
        call.isReady = false
        guard call.ending == nil, let endpoint = call.endpoint else { return }
        if endpoint == .reflection { return reflect(call, connection) }
        if call.isNextMessageCompressed {
            return connection.fail(
                call,
                RPCError(.unimplemented, "compressed messages are not supported: turn compression off")
            )
        }
        guard let message = call.onlyMessage else {
            return connection.fail(call, RPCError(.invalidArgument, "the request is not one whole message"))
        }
        switch endpoint {
        case .store(let method): route(method, call, connection, now: now)
        case .healthCheck: check(ProtobufFields(message), call, connection)
        case .healthWatch: health.watch(ProtobufFields(message), call, connection)
        case .reflection: break
        }
    }

    private func route(_ method: Method, _ call: Call, _ connection: HTTP2Connection, now: UInt64) {
        guard call.deadline > now, let message = call.onlyMessage else {
            return connection.fail(call, RPCError(.deadlineExceeded, "the deadline passed before a node was asked"))
        }
        call.isRouted = true
        let reply = ReplyAddress(
            answers: answers,
            connection: connection.number,
            requestID: UInt32(bitPattern: call.stream)
        )
        let timeout = min(call.deadline - now, Self.longestCall)
        call.cancel = router.route(method, Array(message), timeoutMilliseconds: timeout, reply)
    }

    private func check(_ request: ProtobufFields, _ call: Call, _ connection: HTTP2Connection) {
        if let status = health.status(request) {
            Health.message(status).withUnsafeBytes { connection.respond(call, $0, isLast: true) }
        } else {
            connection.fail(call, RPCError(.notFound, "this server has no such service"))
        }
    }

    /// Answers the questions that have arrived whole.
    private func reflect(_ call: Call, _ connection: HTTP2Connection) {
        while let message = call.nextMessage {
            guard connection.outputBytes < Self.outputLimit else { return connection.makeReady(call) }
            let answer = Reflection.answer(Array(message))
            connection.consume(call, Call.prefixBytes + message.count)
            answer.withUnsafeBytes { connection.respond(call, $0, isLast: false) }
        }
        if call.isRequestComplete { connection.end(call) }
    }
}
