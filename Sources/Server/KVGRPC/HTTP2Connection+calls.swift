internal import CNghttp2
internal import KVCore
internal import KVEventLoop
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// Translates gRPC calls into native requests for the node's handler, and the handler's RESPONSE frames back into gRPC.
extension HTTP2Connection {
    func peekRequests(into requests: UnsafeMutableBufferPointer<RequestFrame>, now: MonotonicTime, turn: Turn) -> Int {
        if ready.isEmpty { return 0 }
        let now = meter.now
        var count = 0
        while count < requests.count && count < ready.count && outputBytes < limits.outputBytes {
            let call = ready[count]
            // All requests of a batch must carry the same access token.
            if count == 0 { presentToken(of: call) } else if call.token != presentedToken { break }
            if let request = request(of: call, now: now) {
                requests.initializeElement(at: count, to: request)
                count += 1
            } else if count > 0 {
                break
            } else if call.ending == nil, call.isNextMessageCompressed, call.nextMessage != nil {
                // Decompress only the call at the head of the queue, so that a connection holds one decompressed
                // message at a time.
                inflateNextMessage(of: call)
                if turn.isOver { break }
            } else {
                ready.removeFirst().isReady = false
                answer(call)
                // Expired calls cost little, and newer ones wait behind them.
                if call.endpoint?.method == nil, turn.isOver { break }
            }
        }
        return count
    }

    func removeRequests(_ count: Int) {
        for call in ready[..<count] {
            call.isReady = false
            if call.endpoint != .watchStream { consume(call, call.input.count) }
        }
        ready.removeFirst(count)
    }

    func deliver(_ frames: UnsafeRawBufferPointer) {
        var rest = frames
        while case .frame(let header, let payload) = FrameParser.next(rest, maxPayloadBytes: .max) {
            rest = UnsafeRawBufferPointer(rebasing: rest[(FrameHeader.byteCount + payload.count)...])
            guard let call = calls[Int32(bitPattern: header.requestID)] else { continue }
            guard header.code != 0 else {
                if call.endpoint == .watchStream {
                    continueWatch(call, after: payload)
                } else {
                    respond(call, payload, isLast: true)
                }
                continue
            }
            if Overload.isRefusal(header, payload) {
                lastRead.refused += 1
                fail(call, Overload.error, response: .overloaded)
                continue
            }
            var error = RPCError(header: header, payload: payload)
            // A gRPC client cannot follow a redirect to another node, so report routing errors as `notReady`.
            if error.reason == .notHosted || error.reason == .wrongView {
                error.code = .unavailable
                error.reason = .notReady
            }
            fail(call, error)
        }
    }

    /// Sends one response of a WatchStream, and stores its cursor in the call's request for the next Watch.
    private func continueWatch(_ call: Call, after payload: UnsafeRawBufferPointer) {
        guard let message = call.onlyMessage, var request = try? WatchRequest(decoding: message),
            let answer = try? WatchResponse(decoding: payload)
        else { return fail(call, RPCError(.internal, "the watch cannot continue: reopen it with the last cursor")) }
        request.cursor = answer.cursor
        let held = call.heldBytes
        request.encoded().withUnsafeBytes(call.replaceRequest)
        heldBytes += call.heldBytes - held
        respond(call, payload, isLast: answer.beginAgain)
        guard isDraining else { return }
        let advice = "the server is shutting down: resume at another node, with the last cursor"
        fail(call, RPCError(.unavailable, advice, reason: .draining))
    }

    /// Converts a call into a native request. Returns nil if the call is still compressed, has expired, or has no
    /// native method.
    private func request(of call: Call, now: StopwatchTime) -> RequestFrame? {
        var life = call.life
        guard let method = call.endpoint?.method, call.ending == nil, !hasExpired(call, now: now),
            !call.isNextMessageCompressed, let message = call.onlyMessage
        else { return nil }
        // Send a WatchStream's requests without a timeout. With one, their waits would get ever shorter as the stream's
        // deadline approaches.
        if call.endpoint == .watchStream {
            life.timeoutMilliseconds = 0
            life.startedAt = now
        }
        let id = UInt32(bitPattern: call.stream)
        return RequestFrame(method: method, requestID: id, payload: message, call: life, isRouted: true)
    }

    private func hasExpired(_ call: Call, now: StopwatchTime) -> Bool {
        call.hasOwnDeadline && call.life.waitedMilliseconds(now: now) >= call.life.timeoutMilliseconds
    }

    /// Answers a call that the handler does not execute: health, reflection, or a malformed or late request.
    private func answer(_ call: Call) {
        guard call.ending == nil, let endpoint = call.endpoint else { return }
        if endpoint == .reflection { return reflect(call) }
        guard let message = call.onlyMessage else {
            return fail(call, RPCError(.invalidArgument, "the request must contain exactly one complete message"))
        }
        guard endpoint.method != nil else { return answerHealth(message, call) }
        lastRead.refused += 1
        staleCalls.noteTimeout()
        fail(call, .lateCall, response: .late)
    }

    /// Refuses the opening call if `staleCalls` does not admit its timeout.
    ///
    /// A node may have to refuse more calls than it can serve, so it resets the stream instead of sending a status.
    /// nghttp2 then skips the message, and gRPC libraries know that the call was not executed.
    func refuseIfStale(_ call: Call) {
        guard call.life.timeoutMilliseconds < staleCalls.minTimeoutMilliseconds, let method = call.endpoint?.method
        else { return }
        lastRead.refused += 1
        Overload.count.add(1, ordering: .relaxed)
        call.life.command = method.rawValue
        count(call, .unavailable)
        reset(call, NGHTTP2_REFUSED_STREAM)
        calls[call.stream] = nil
        heldBytes -= call.heldBytes
        opening = nil
    }

    /// Answers the reflection requests that have arrived completely.
    private func reflect(_ call: Call) {
        while let message = call.nextMessage {
            guard outputBytes < limits.outputBytes, !call.isNextMessageCompressed else { return makeReady(call) }
            let answer = Reflection.answer(message)
            consume(call, Call.prefixBytes + message.count)
            answer.withUnsafeBytes { respond(call, $0, isLast: false) }
        }
        if call.isRequestComplete { end(call) }
    }
}
