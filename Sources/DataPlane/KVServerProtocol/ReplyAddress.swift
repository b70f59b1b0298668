import KVCore
package import KVWire

/// The destination of a deferred response: one that is sent after the request's batch has been handled.
package struct ReplyAddress: Sendable {
    private let answers: any DeferredResponseSink
    private let call: ClientCall
    private let requestID: UInt32
    private let meter: CallMeter
    private var connection: UInt64 { call.connection }

    /// - Parameter meter: must be a shared one.
    package init(answers: any DeferredResponseSink, call: ClientCall, requestID: UInt32, meter: CallMeter) {
        self.answers = answers
        self.call = call
        self.requestID = requestID
        self.meter = meter
    }

    /// Sends the response. Call it at most once for a request.
    package func send(_ message: some Message) {
        answers.send(DeferredResponse(connection: connection, frames: frame(message)))
    }

    /// Like `send`, but only for the thread of the connection's own event loop, which it need not wake.
    package func sendFromLoop(_ message: some Message) {
        frame(message).withUnsafeBytes { answers.sendFromLoop($0, to: connection) }
    }

    package func send(_ error: RPCError) {
        let auxiliary = UInt32(error.retryAfterMilliseconds) << 16
        let frame = frame(code: error.headerCode, auxiliary: auxiliary, maxBytes: error.maxEncodedBytes, error.encode)
        answers.send(DeferredResponse(connection: connection, frames: frame))
    }

    /// Sends another node's response, which is encoded already, or the error.
    package func send(_ result: Result<UnsafeRawBufferPointer, RPCError>) {
        switch result {
        case .failure(let error): send(error)
        case .success(let payload):
            let frame = frame(code: 0, auxiliary: 0, maxBytes: payload.count) { start in
                UnsafeMutableRawBufferPointer(start: start, count: payload.count).copyMemory(from: payload)
                return payload.count
            }
            answers.send(DeferredResponse(connection: connection, frames: frame))
        }
    }

    /// Sends a RESPONSE frame that was made for this request.
    package func send(frame: [UInt8]) {
        count(frame)
        answers.send(DeferredResponse(connection: connection, frames: frame))
    }

    private func count(_ frame: [UInt8]) {
        if call.port == .native { meter.endIfNative(call, frame: frame, now: meter.now) }
    }

    private func frame(_ message: some Message) -> [UInt8] {
        frame(code: 0, auxiliary: 0, maxBytes: message.maxEncodedBytes, message.encode)
    }

    private func frame(code: UInt16, auxiliary: UInt32, maxBytes: Int, _ encode: (UnsafeMutableRawPointer) -> Int)
        -> [UInt8]
    {
        let frame = [UInt8](unsafeUninitializedCapacity: FrameHeader.byteCount + maxBytes) { buffer, count in
            let start = UnsafeMutableRawPointer(buffer.baseAddress!)
            let packed = encode(start + FrameHeader.byteCount)
            FrameHeader(
                type: .response,
                code: code,
                requestID: requestID,
                auxiliary: auxiliary,
                payloadLength: packed
            ).write(to: start)
            count = FrameHeader.byteCount + packed
        }
        self.count(frame)
        return frame
    }
}
