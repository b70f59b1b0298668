internal import CKeyValueProto
internal import CProtobufC
package import KVCore
package import KVWire

/// Writes RESPONSE frames, each a header and a protobuf payload, into a connection's output. Owned by one thread.
package final class ResponseFrames {
    /// The load for the next response's header: the number of responses so far in this pass of the event loop.
    package var load: UInt16 = 0
    /// The most bytes that the other fields of a response to a Get take.
    private let bytesBesideValue = GetResponse().maxEncodedBytes

    package init() {}

    /// Restarts the count in `load`.
    package func beginPass() { load = 0 }

    /// Returns the load figure for the next response's header, and counts that response.
    package func takeLoad() -> UInt16 {
        defer { if load != .max { load += 1 } }
        return load
    }

    /// Writes the response to a Get. The value is copied only once, directly into the output.
    package func get(
        _ requestID: UInt32,
        value: UnsafeRawBufferPointer?,
        wasFound: Bool,
        ttlMillisecondsRemaining: Int64 = 0,
        version: Version = .none,
        to output: OutputBuffer
    ) {
        let value = value ?? UnsafeRawBufferPointer(start: nil, count: 0)
        var message = Kv__GetResponse()
        kv__get_response__init(&message)
        message.value = ProtobufCBinaryData(viewing: value)
        message.was_found = wasFound ? 1 : 0
        message.ttl_ms_remaining = ttlMillisecondsRemaining
        message.version = version.rawValue
        let frame = output.reserve(FrameHeader.byteCount + bytesBesideValue + value.count)
        let packed = kv__get_response__pack(
            &message,
            (frame + FrameHeader.byteCount).assumingMemoryBound(to: UInt8.self)
        )
        finish(requestID, frame, payloadBytes: packed, output)
    }

    /// Writes a response whose payload is already encoded, such as a write's result.
    package func response(_ requestID: UInt32, encoded payload: UnsafeRawBufferPointer, to output: OutputBuffer) {
        let frame = output.reserve(FrameHeader.byteCount + payload.count)
        if let source = payload.baseAddress {
            (frame + FrameHeader.byteCount).copyMemory(from: source, byteCount: payload.count)
        }
        finish(requestID, frame, payloadBytes: payload.count, output)
    }

    /// Writes the response to a `LocalRun`.
    package func replies(
        _ requestID: UInt32,
        _ replies: UnsafeRawBufferPointer,
        unexecutedCount: Int,
        to output: OutputBuffer
    ) {
        FrameHeader(
            type: .response,
            flags: LocalRun.repliesFlag,
            requestID: requestID,
            auxiliary: UInt32(clamping: unexecutedCount),
            payloadLength: replies.count
        ).write(to: output.reserve(FrameHeader.byteCount))
        output.commit(FrameHeader.byteCount)
        output.append(replies)
        _ = takeLoad()
    }

    package func response(_ requestID: UInt32, _ message: some Message, to output: OutputBuffer) {
        let start = output.count
        beginFrame(in: output)
        message.append(to: output)
        endFrame(requestID, from: start, in: output)
    }

    /// Begins a RESPONSE whose payload is appended in parts. Protobuf decodes concatenated messages as one merged
    /// message.
    package func beginFrame(in output: OutputBuffer) {
        _ = output.reserve(FrameHeader.byteCount)
        output.commit(FrameHeader.byteCount)
    }

    /// Completes a RESPONSE from `beginFrame` by filling in its header.
    /// - Parameter start: where the RESPONSE begins in `output`.
    package func endFrame(_ requestID: UInt32, from start: Int, in output: OutputBuffer) {
        let payloadLength = output.count - start - FrameHeader.byteCount
        FrameHeader(type: .response, requestID: requestID, auxiliary: UInt32(takeLoad()), payloadLength: payloadLength)
            .write(to: output.base + start)
    }

    package func error(_ requestID: UInt32, _ error: RPCError, to output: OutputBuffer) {
        let start = output.count
        beginFrame(in: output)
        error.append(to: output)
        FrameHeader(
            type: .response,
            code: error.headerCode,
            requestID: requestID,
            auxiliary: UInt32(takeLoad()) | UInt32(error.retryAfterMilliseconds) << 16,
            payloadLength: output.count - start - FrameHeader.byteCount
        ).write(to: output.base + start)
    }

    @inline(__always)
    private func finish(
        _ requestID: UInt32,
        _ frame: UnsafeMutableRawPointer,
        payloadBytes: Int,
        _ output: OutputBuffer
    ) {
        FrameHeader(type: .response, requestID: requestID, auxiliary: UInt32(takeLoad()), payloadLength: payloadBytes)
            .write(to: frame)
        output.commit(FrameHeader.byteCount + payloadBytes)
    }
}
