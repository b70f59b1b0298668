internal import CNghttp2
internal import KVCore
internal import KVEventLoop
internal import KVServerProtocol
internal import KVWire

/// Sends the calls' responses and trailers through nghttp2.
extension HTTP2Connection {
    /// Adds a message to a call's response, and ends the call if `isLast` is true.
    func respond(_ call: Call, _ message: UnsafeRawBufferPointer, isLast: Bool) {
        guard call.ending == nil else { return }
        let held = call.heldBytes
        let count = call.output.count
        if isLast {
            call.ending = .ok
            self.count(call, .ok)
            call.input.clear()
        }
        call.respond(message)
        heldBytes += call.heldBytes - held
        outputBytes += call.output.count - count
        send(call)
    }

    /// Ends a call without another message.
    func end(_ call: Call) {
        guard call.ending == nil else { return }
        call.ending = .ok
        send(call)
    }

    /// Counts a call that has ended. Health checks and reflection are left out.
    func count(_ call: Call, _ code: StatusCode) {
        guard call.endpoint == nil || call.endpoint?.method != nil else { return }
        call.life.outcome = CallOutcome(code)
        meter.end(call.life, now: meter.now)
    }

    /// - Parameter response: the error's `trailersOnlyResponse`, if that is at hand.
    func fail(_ call: Call, _ error: RPCError, response: FixedFields? = nil) {
        guard call.ending == nil else { return }
        call.ending = .failed(error)
        count(call, error.code)
        heldBytes -= call.input.capacity
        call.input.clear()
        guard !call.hasHeaders else { return send(call) }
        // No message has been sent, so use gRPC's Trailers-Only response.
        call.hasHeaders = true
        func submit(_ fields: UnsafeBufferPointer<nghttp2_nv>) {
            nghttp2_submit_response(session, call.stream, fields.baseAddress, fields.count, nil)
        }
        if let response { submit(response.fields) } else { withFields(error.trailersOnlyResponse, submit) }
    }

    /// Called when a call's last frame has been sent. Resets the stream if the client is still sending its request.
    func answered(_ stream: Int32) {
        if let call = calls[stream], !call.isRequestComplete { reset(call, NGHTTP2_NO_ERROR) }
    }

    private func send(_ call: Call) {
        if !call.hasHeaders {
            call.hasHeaders = true
            let fields = FixedFields.response.fields
            var provider = nghttp2_data_provider()
            provider.read_callback = { _, stream, buffer, count, flags, _, user in
                let room = UnsafeMutableRawBufferPointer(start: buffer, count: count)
                return HTTP2Connection.of(user)._withUnsafeGuaranteedRef {
                    $0.read(stream, into: room, &flags!.pointee)
                }
            }
            nghttp2_submit_response(session, call.stream, fields.baseAddress, fields.count, &provider)
        } else if call.isWaitingForOutput {
            call.isWaitingForOutput = false
            nghttp2_session_resume_data(session, call.stream)
        }
    }

    /// Copies the call's output into a DATA frame for nghttp2, and submits the trailers after the last byte.
    private func read(_ stream: Int32, into room: UnsafeMutableRawBufferPointer, _ flags: inout UInt32) -> Int {
        guard let call = calls[stream] else { return Int(NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue) }
        let count = min(room.count, call.output.count)
        if count > 0 {
            let held = call.heldBytes
            room.copyMemory(from: UnsafeRawBufferPointer(rebasing: call.output.bytes[..<count]))
            call.output.consume(count)
            call.hasMoved = true
            movedBytes += count
            hasMoved = true
            outputBytes -= count
            heldBytes += call.heldBytes - held
        }
        guard call.output.isEmpty else { return count }
        switch call.ending {
        case nil:
            // Backpressure: a WatchStream asks for more changes only after the previous ones have been sent.
            if count > 0, call.endpoint == .watchStream { makeReady(call) }
            if count > 0 { return count }
            call.isWaitingForOutput = true
            return Int(NGHTTP2_ERR_DEFERRED.rawValue)
        case .ok:
            let fields = FixedFields.trailers.fields
            nghttp2_submit_trailer(session, stream, fields.baseAddress, fields.count)
        case .failed(let error):
            _ = withFields(error.trailers) { nghttp2_submit_trailer(session, stream, $0.baseAddress, $0.count) }
        }
        flags |= NGHTTP2_DATA_FLAG_EOF.rawValue | NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
        return count
    }
}
