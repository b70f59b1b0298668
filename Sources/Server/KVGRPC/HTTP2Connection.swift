internal import CNghttp2
internal import KVCore
internal import KVEventLoop
internal import KVMetadata
internal import KVServerProtocol
internal import KVWire

/// The server's side of one HTTP/2 connection. It turns received bytes into calls and responses into bytes, and does no
/// I/O. Only one thread may use it.
///
/// nghttp2 handles framing, header compression, flow control and floods of control frames. This class limits the number
/// of concurrent calls and the sizes of headers and messages. It reports its memory use to its owner in `heldBytes`.
final class HTTP2Connection: PortSession {
    struct Limits {
        var maxCalls = 1024
        /// The size limit of a request's header fields, as HTTP/2 counts it.
        var maxHeaderBytes = 16 << 10
        /// The size limit of a message.
        var request: RequestLimit
        /// No further call is executed while this many bytes are waiting to be sent.
        var outputBytes: Int
        /// The interval between checks for stalled calls.
        var stallMilliseconds: UInt64
        /// A connection counts as slow if it transfers fewer message bytes than this in `stallMilliseconds`.
        var leastMovedBytes: Int

        init(_ configuration: ServerConfiguration) {
            request = configuration.requestLimit
            outputBytes = configuration.outputLimitBytes
            stallMilliseconds = max(1, configuration.frameTimeoutMilliseconds / 2)
            leastMovedBytes = configuration.leastBytesPerSecond * Int(stallMilliseconds) / 1000
        }
    }

    /// The flow-control window of one call. The connection's window is four times as large.
    static let windowBytes: Int32 = 1 << 20

    /// The connection's id, which is unique within the server.
    let number: UInt64
    let limits: Limits
    let meter: CallMeter
    var session: OpaquePointer?
    /// The open calls, by stream id.
    var calls: [Int32: Call] = [:]
    /// The calls that are ready to execute, in arrival order.
    var ready: [Call] = []
    /// How many calls the last read has brought, and how many were refused since, as overload or too late.
    var lastRead = (count: 0, refused: 0)
    var staleCalls = StaleCallFilter()
    /// Fewer refusals in one read are no flood.
    private static let leastFloodRefusals = 32
    private let throttle: FloodThrottle
    private var standing = FloodThrottle.Standing()
    private var nextStallCheck = MonotonicTime.zero
    /// The ids of streams that were closed while the node was executing their requests.
    private var cancelled: [UInt32] = []
    /// The memory that all calls hold, in bytes.
    var heldBytes = 0
    /// The total size of the messages that have not been sent yet.
    var outputBytes = 0
    /// The call whose headers are arriving.
    var opening: Call?
    private var headerBlocks = HeaderBlockMeter()
    /// Checks access tokens. It is nil if the server requires no authentication.
    let authenticator: (any Authenticator)?
    /// Whether the client connected in plaintext although the server requires TLS.
    var needsTLS = false
    /// The token with which this connection's requests are currently authenticated.
    var presentedToken: [UInt8]?
    /// When the last bytes arrived, or nil if none have.
    private(set) var arrivedAt: StopwatchTime?
    /// The bytes of messages transferred since the last check for slow calls.
    var movedBytes = 0
    var isServing = true
    private(set) var isDraining = false
    /// The last stream id announced in GOAWAY. Later streams are not executed, even if they arrive before GOAWAY is
    /// sent.
    private(set) var lastStream = Int32.max
    /// Whether any message bytes were transferred since the last call of `takeProgress`.
    var hasMoved = false
    /// Whether the client has violated the protocol.
    private var isBroken = false
    /// Whether the client's first SETTINGS frame has arrived.
    var isEstablished = false
    /// The latest authenticated call. It is reset when its token or certificate is revoked.
    var knownCall: Call?
    var isAnonymous: Bool { !isEstablished || needsTLS || authenticator != nil && knownCall == nil }

    init(_ context: SessionContext, limits: Limits, throttle: FloodThrottle = FloodThrottle()) {
        self.throttle = throttle
        number = context.connection
        meter = context.meter
        self.limits = limits
        authenticator = context.authenticator
        openSession()
    }

    deinit {
        for call in calls.values { countIfAbandoned(call) }
        nghttp2_session_del(session)
    }

    var isOver: Bool { isBroken || nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0 }

    var hasOpenCalls: Bool { calls.values.contains { $0.endpoint?.method != nil } }

    func takeProgress() -> Bool { exchange(&hasMoved, with: false) }

    func takeCancelled() -> [UInt32] { exchange(&cancelled, with: []) }

    func noteMissingTLS() { needsTLS = true }

    func receive(_ bytes: UnsafeRawBufferPointer, _ arrival: Arrival, now: MonotonicTime) {
        arrivedAt = arrival.time
        let previous = exchange(&lastRead, with: (0, 0))
        staleCalls.beginRead(now: now)
        let start = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        // Close the connection only for a header block of over 1.5 times the limit. A smaller excess resets only its
        // call.
        if headerBlocks.follow(bytes, limit: limits.maxHeaderBytes * 3 / 2),
            nghttp2_session_mem_recv(session, start, bytes.count) == bytes.count
        {
            // In an overload only the first calls of a read get a turn. The newest have the most time left.
            if previous.refused > 0 {
                ready.reverse()
                throttleIfFlooded(by: previous, now: now)
            }
            lastRead.count = ready.count + lastRead.refused
            staleCalls.endRead(excessCalls: calls.count + lastRead.refused - limits.maxCalls / 2, now: now) {
                calls.values.count { $0.endpoint?.method?.mayWait ?? true }
            }
            return
        }
        isBroken = true
        ready = []
    }

    private func throttleIfFlooded(by read: (count: Int, refused: Int), now: MonotonicTime) {
        guard read.refused >= Self.leastFloodRefusals, 2 * read.refused >= read.count else { return }
        if throttle.throttles(number, &standing, now: now) { limitCalls(to: 0) }
    }

    private func limitCalls(to count: Int) {
        let id = Int32(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS.rawValue)
        var setting = nghttp2_settings_entry(settings_id: id, value: UInt32(count))
        nghttp2_submit_settings(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), &setting, 1)
    }

    var needsTimer: Bool { standing.isThrottled }

    func write(to output: OutputBuffer, limit: Int) -> Bool {
        if arrivedAt == nil { return false }
        while output.count < limit {
            var frame: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(session, &frame)
            guard count > 0 else { return !ready.isEmpty && outputBytes < limits.outputBytes }
            output.append(UnsafeRawBufferPointer(start: frame, count: count))
        }
        return true
    }

    func beginDraining() {
        isDraining = true
        setServing(false)
        for call in calls.values where call.endpoint == .healthWatch && call.hasHeaders { end(call) }
        lastStream = nghttp2_session_get_last_proc_stream_id(session)
        nghttp2_submit_goaway(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), lastStream, NGHTTP2_NO_ERROR.rawValue, nil, 0)
    }

    func abort() { nghttp2_session_terminate_session(session, NGHTTP2_ENHANCE_YOUR_CALM.rawValue) }

    /// Resets stalled calls, and returns the time of the next check. A call that has bytes left to receive or send is
    /// stalled if it has transferred none since the last check. On a slow connection, it is also stalled if it already
    /// had bytes left at the last check, unless it is a reflection call.
    func endStalledCalls(now: MonotonicTime) -> MonotonicTime {
        if standing.isThrottled {
            if throttle.releases(&standing, now: now) { limitCalls(to: limits.maxCalls) }
            if now < nextStallCheck { return nextStallCheck }
        }
        let isSlow = exchange(&movedBytes, with: 0) < limits.leastMovedBytes
        for call in calls.values {
            let isMidway = !call.isRequestComplete || !call.output.isEmpty
            if isMidway, !call.hasMoved || isSlow && call.wasMidway && call.endpoint != .reflection {
                reset(call, NGHTTP2_CANCEL)
            }
            call.hasMoved = false
            call.wasMidway = isMidway
        }
        // Round up to a multiple of the period, so that all connections are checked together. The next check is at
        // least three quarters of a period away.
        let period = limits.stallMilliseconds
        nextStallCheck = MonotonicTime(milliseconds: ((now.milliseconds + period * 3 / 4) / period + 1) * period)
        return nextStallCheck
    }

    func reset(_ call: Call, _ code: nghttp2_error_code) {
        nghttp2_submit_rst_stream(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), call.stream, code.rawValue)
    }

    /// Removes the first `count` bytes from a call's input.
    func consume(_ call: Call, _ count: Int) {
        let held = call.heldBytes
        call.input.consume(count)
        heldBytes += call.heldBytes - held
    }

    /// Counts a call that nghttp2 has refused unread, because it came just after a throttling.
    func countRefusedStream() {
        var call = ClientCall(port: .grpc, command: ClientCall.unknownCommand, connection: number)
        call.outcome = CallOutcome(.unavailable)
        meter.end(call, now: meter.now)
    }

    /// Leaving is the usual end of a stream of changes.
    private func countIfAbandoned(_ call: Call) {
        guard call.ending == nil else { return }
        if call.endpoint == .watchStream { return count(call, .ok) }
        let hasTimedOut = call.hasTimedOut(now: meter.now)
        if hasTimedOut { staleCalls.noteTimeout() }
        count(call, hasTimedOut ? .deadlineExceeded : .cancelled)
    }

    /// Frees the call of a closed stream, and cancels its request if the node is still executing it.
    func closed(_ stream: Int32) {
        guard let call = calls.removeValue(forKey: stream) else { return }
        heldBytes -= call.heldBytes
        outputBytes -= call.output.count
        call.output.clear()
        call.input.clear()
        countIfAbandoned(call)
        if call.isReady, let index = ready.firstIndex(where: { $0 === call }) { ready.remove(at: index) }
        if call.isRequestComplete, !call.isReady, call.ending == nil { cancelled.append(UInt32(bitPattern: stream)) }
    }
}
