package import Synchronization

/// Rejects requests during load shedding. The error is encoded only once, and the request is never decoded.
package enum Overload {
    /// How many requests this process has shed.
    package static let count = Atomic<Int>(0)

    /// The retry delay suggested to clients. It gives the server time to work off its queue.
    private static let retryAfterMilliseconds: UInt16 = 20

    package static let error = RPCError(
        .resourceExhausted,
        "the server has more requests than it can answer in time",
        reason: .overloaded,
        retryAfterMilliseconds: retryAfterMilliseconds
    )

    private static let payload: [UInt8] = {
        [UInt8](unsafeUninitializedCapacity: error.maxEncodedBytes) { bytes, count in
            count = error.encode(to: UnsafeMutableRawPointer(bytes.baseAddress!))
        }
    }()

    package static func refuse(_ requestID: UInt32, to output: OutputBuffer) {
        count.add(1, ordering: .relaxed)
        payload.withUnsafeBytes { payload in
            let bytes = output.reserve(FrameHeader.byteCount + payload.count)
            FrameHeader(
                type: .response,
                code: error.headerCode,
                requestID: requestID,
                // Report the highest load.
                auxiliary: UInt32(UInt16.max) | UInt32(retryAfterMilliseconds) << 16,
                payloadLength: payload.count
            ).write(to: bytes)
            (bytes + FrameHeader.byteCount).copyMemory(from: payload.baseAddress!, byteCount: payload.count)
            output.commit(FrameHeader.byteCount + payload.count)
        }
    }
}
