internal import CNghttp2
internal import KVServer
internal import KVWire

/// The server's side of one HTTP/2 connection without I/O: bytes in → calls → bytes out. Owned by one thread.
///
/// nghttp2 sees to frames, header compression, windows and floods of control frames. What a client may hold here is
/// bounded: calls at a time, the size of headers and of messages; `heldBytes` tells its owner the rest.
final class HTTP2Connection {
    struct Limits {
        var maxCalls = 1024
        /// Of a request's header fields, as HTTP/2 counts them.
        var maxHeaderBytes = 16 << 10
        /// Of a message.
        var maxPayloadBytes: Int
    }

    /// What a client may send before it waits for our word: for one call, and for all.
    static let windowBytes: Int32 = 1 << 20

    /// Among all connections of its loop.
    let number: UInt64
    let limits: Limits
    var session: OpaquePointer?
    /// Those that have not ended, by their streams.
    var calls: [Int32: Call] = [:]
    /// Calls with something to execute, in the order in which it came.
    var ready: [Call] = []
    /// The memory of all calls.
    var heldBytes = 0
    /// Messages that have yet to leave, and late answers.
    var outputBytes = 0
    /// The call whose headers are arriving.
    var opening: Call?
    private var headerBlocks = HeaderBlockMeter()
    /// Nil = every call is executed.
    let callGuard: (any CallGuard)?
    /// The client speaks no TLS, and has to.
    var needsTLS = false
    /// Those of the certificate that the client has proved.
    var certificateNames: [String] = []
    /// What that call shows.
    var token: [UInt8]?
    /// Set before bytes are received; milliseconds of the steady clock.
    var now: UInt64 = 0
    /// The client has shown that it speaks HTTP/2.
    var isEstablished = false
    /// The last call of the store that was allowed here, as long as it would be allowed again.
    var allowedCall: (method: Method, token: [UInt8]?)?
    var isTrusted: Bool { allowedCall != nil }

    init(number: UInt64, limits: Limits, callGuard: (any CallGuard)? = nil) {
        self.number = number
        self.limits = limits
        self.callGuard = callGuard
        openSession()
    }

    deinit { nghttp2_session_del(session) }

    /// Everything is said: both sides have ended, or the client broke the protocol.
    var isOver: Bool { nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0 }

    /// Takes in what arrived.
    /// - Returns: false = it was no HTTP/2; what `write` has still to say may help the client.
    func receive(_ bytes: UnsafeRawBufferPointer) -> Bool {
        // Headers that are only a little too large end their call, and not the connection.
        guard headerBlocks.follow(bytes, limit: limits.maxHeaderBytes * 3 / 2) else { return false }
        let start = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        return nghttp2_session_mem_recv(session, start, bytes.count) == bytes.count
    }

    /// Adds frames to `output` until it holds `limit` bytes or more.
    /// - Returns: whether there may be more.
    func write(to output: OutputBuffer, limit: Int) -> Bool {
        while output.count < limit {
            var frame: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(session, &frame)
            guard count > 0 else { return false }
            output.append(UnsafeRawBufferPointer(start: frame, count: count))
        }
        return true
    }

    /// Takes no more calls, and tells the client to make them elsewhere. Those under way go on.
    func goAway() {
        let last = nghttp2_session_get_last_proc_stream_id(session)
        nghttp2_submit_goaway(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), last, NGHTTP2_NO_ERROR.rawValue, nil, 0)
    }

    /// Ends everything, because the client costs too much.
    func refuse() { nghttp2_session_terminate_session(session, NGHTTP2_ENHANCE_YOUR_CALM.rawValue) }

    /// Ends calls that owe or are owed bytes, none of which has moved since the last time.
    /// - Parameter isSlow: few bytes have moved on the connection. Then calls end that owed bytes last time too.
    func endStalledCalls(isSlow: Bool) {
        for call in calls.values {
            let isMidway = !call.isRequestComplete || !call.output.isEmpty
            if isMidway, !call.hasMoved || isSlow && call.wasMidway && call.endpoint != .reflection {
                reset(call, NGHTTP2_CANCEL)
            }
            (call.hasMoved, call.wasMidway) = (false, isMidway)
        }
    }

    func reset(_ call: Call, _ code: nghttp2_error_code) {
        nghttp2_submit_rst_stream(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), call.stream, code.rawValue)
    }

    /// Forgets the first bytes of a call's request.
    func consume(_ call: Call, _ count: Int) {
        let held = call.heldBytes
        call.input.consume(count)
        heldBytes += call.heldBytes - held
    }

    /// Books what the handler holds for a call, in place of what it held before.
    func setLateBytes(_ bytes: Int, of call: Call) {
        let change = bytes - exchange(&call.lateBytes, with: bytes)
        heldBytes += change
        outputBytes += change
    }

    /// The call is gone: nobody waits for what is done for it.
    func closed(_ stream: Int32) {
        guard let call = calls.removeValue(forKey: stream) else { return }
        setLateBytes(0, of: call)
        heldBytes -= call.heldBytes
        outputBytes -= call.output.count
        call.output.clear()
        call.input.clear()
        if call.isReady { ready.removeAll { $0 === call } }
        if call.ending == nil { call.ending = .failed(RPCError(.cancelled, "the call was cancelled")) }
        call.cancel?()
        call.cancel = nil
    }

    /// Ends all calls, before the connection goes.
    func closeAll() { for stream in Array(calls.keys) { closed(stream) } }
}
