import KVCore
import KVReplica
import KVServerProtocol
import KVWire

/// A request together with its caller, as `AccessControl` makes it from a frame. The caller stays the same while the
/// request waits, even if its connection presents another token.
struct NodeRequest {
    let method: Method
    /// Whether the caller leaves routing to the node.
    let isRouted: Bool
    /// Whether the request is a write with an id, in `call` or in `request_id`. It is set when the write is decoded.
    var hasCallID = false
    /// Whether a node that forwarded the request has assigned its call id.
    var hasNodeCall = false
    /// Whether the caller may have given up, so that the request must not write (S11).
    var hasExpired = false
    /// For how long the refusal of an expired write is held back.
    var refusalDelayMilliseconds: UInt16 = 0
    let requestID: UInt32
    /// How much longer the caller will wait, or 0 if it set no timeout.
    private(set) var timeoutMilliseconds: UInt32
    /// The request, without an envelope. It is valid only during the handler's call.
    private(set) var content: RequestContent
    let call: ClientCall
    var caller: Caller

    @inline(__always)
    init(_ frame: RequestFrame, from caller: Caller) {
        method = frame.method
        isRouted = frame.isRouted
        requestID = frame.requestID
        timeoutMilliseconds = frame.call.timeoutMilliseconds
        content = frame.content
        call = frame.call
        self.caller = caller
    }

    var connection: UInt64 { call.connection }
    var payload: UnsafeRawBufferPointer { content.payload }

    mutating func setTimeLeft(_ milliseconds: UInt64) {
        timeoutMilliseconds = UInt32(clamping: max(1, milliseconds))
        if milliseconds == 0 { hasExpired = true }
    }

    /// How long before the timeout a last refusal must leave to reach the caller in time. The Redis port's timeout is
    /// the node's own, and below its clients'.
    var replyMilliseconds: UInt64 { call.port == .redis ? 0 : min(250, UInt64(timeoutMilliseconds) / 8) }

    /// To whom the call id in this request's payload belongs.
    var callOwner: CallerID { hasNodeCall ? .nodes : caller.id }

    /// Returns a copy with a different payload.
    func with(payload: UnsafeRawBufferPointer) -> NodeRequest {
        var request = self
        request.content = RequestContent(payload)
        return request
    }

    /// The timeout of a request that specifies none, in milliseconds.
    static var defaultTimeout: UInt64 { 5000 }

    /// The time at which the caller stops waiting.
    /// - Parameter longestCall: the limit of a timeout, in milliseconds.
    @inline(__always)
    func deadline(now: MonotonicTime, longestCall: UInt64) -> MonotonicTime {
        now + (timeoutMilliseconds == 0 ? Self.defaultTimeout : min(UInt64(timeoutMilliseconds), longestCall))
    }
}
