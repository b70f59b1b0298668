import Glibc
package import KVCore
import KVMetadata
package import KVWire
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

    private static let headerCode = error.headerCode
    private static let payload: [UInt8] = {
        [UInt8](unsafeUninitializedCapacity: error.maxEncodedBytes) { bytes, count in
            count = error.encode(to: UnsafeMutableRawPointer(bytes.baseAddress!))
        }
    }()

    /// Whether a response is such a refusal.
    package static func isRefusal(_ header: FrameHeader, _ bytes: UnsafeRawBufferPointer) -> Bool {
        header.code == headerCode && bytes.count == payload.count
            && memcmp(bytes.baseAddress!, payload, bytes.count) == 0
    }

    package static func refuse(_ requestID: UInt32, to output: OutputBuffer) {
        count.add(1, ordering: .relaxed)
        payload.withUnsafeBytes { payload in
            let bytes = output.reserve(FrameHeader.byteCount + payload.count)
            FrameHeader(
                type: .response,
                code: headerCode,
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

/// Says which of a connection's requests are refused in its current turn, because they have waited too long.
package struct Shedding: Equatable {
    private let timeouts: UInt32
    private let timeoutsOfSimple: UInt32
    /// The present time during an overload, and otherwise `.zero`. Calls that have used up their timeouts by then are
    /// refused too, even if they have spent that time in the socket.
    package var overloadedAt = StopwatchTime.zero

    /// - Parameter timeouts: requests with a timeout of up to this many milliseconds are refused.
    /// - Parameter allSimple: so are the requests of simple methods with any timeout. The others are more patient:
    ///   Redis clients do not retry, and pages wait for each other even at a node that has time.
    package init(timeouts: UInt64, allSimple: Bool = false) {
        self.timeouts = UInt32(clamping: timeouts)
        timeoutsOfSimple = allSimple ? .max : self.timeouts
    }

    /// - Parameter timeoutsOfSimple: a higher limit for the requests of simple methods, in milliseconds.
    package init(timeouts: UInt64, timeoutsOfSimple: UInt64) {
        self.timeouts = UInt32(clamping: timeouts)
        self.timeoutsOfSimple = UInt32(clamping: max(timeouts, timeoutsOfSimple))
    }

    package static var none: Shedding { Shedding(timeouts: 0) }

    /// AppendEntries requests and authentication are never refused, because later requests on their connection depend
    /// on them. Nor is a command deep in a Redis pipeline: its connection is slowed down instead.
    @inline(__always)
    package func refuses(_ request: RequestFrame) -> Bool {
        // A timeout of 0 means no timeout. The subtraction wraps it around, so that such a request is never shed.
        let timeout = request.timeoutMilliseconds &- 1
        let method = request.method
        let isLate = timeout < timeoutsOfSimple && (timeout < timeouts || method.isSimple)
        guard isLate || overloadedAt != .zero && timeout < request.call.waitedMilliseconds(now: overloadedAt) else {
            return false
        }
        return !request.call.isPipelined && method != .appendEntries && method != .authenticate && method != .introduce
    }
}
