package import KVCore
import KVMetadata
package import KVWire

/// The server's side of one connection. It parses received bytes into batches of requests for a handler, and does no
/// I/O.
///
/// A client begins with fixed bytes, the preface. A wrong preface, or a frame that only servers send, is answered with
/// GOAWAY and closes the connection. A REQUEST that is too large gets RESOURCE_EXHAUSTED, and the handler reports
/// malformed payloads. The payloads of oversized requests and of other frame types are skipped as they arrive, without
/// being buffered.
///
/// Simple requests are answered in batches, and other short ones singly. A long-running one gets a turn of its own: the
/// event loop decides when to begin it.
package struct ServerConnection: ~Copyable {
    private enum Phase {
        case preface
        case open
        /// Discarding the payload of an oversized request, or of a frame that is not a request.
        case skipping(bytesLeft: Int)
        case closed
    }

    package struct Progress {
        /// How many bytes of the input were consumed. The caller keeps the rest, and passes it again with more.
        package var consumed: Int
        /// The total size of the incomplete frame at the start of the remaining input. It is 0 if processing stopped
        /// for another reason, such as the output limit.
        package var bytesNeeded: Int
        /// Whether the caller must close the connection after sending what `output` holds.
        package var closes: Bool
        /// Whether the remaining input starts with a long-running request, which the caller passes to `begin` when its
        /// turn comes.
        package var awaitsTurn = false
    }

    /// The maximum number of requests in a batch: enough to hide memory latency, and few enough to fit into the L1
    /// cache.
    package static let batchLimit = 32
    /// The payload limit of a client that has not authenticated, if the server requires authentication.
    private static let anonymousPayloadBytes = 2048
    /// A payload longer than this closes the connection instead of being skipped.
    private static let longestSkip = 1 << 30

    /// The number of requests at which a batch ends, at most `batchLimit`. Only the simulation lowers it.
    package var batchSize = batchLimit
    /// Which requests are refused because they have waited too long. The event loop sets it.
    package var shedding = Shedding.none
    /// The earliest time at which the last bytes of the input can have arrived. The event loop sets it.
    package var arrivedAt = ClientCall.undated
    /// The number of deferred responses that are still due. The event loop decrements it as they arrive.
    package var owedCount = 0
    /// The sum of `RequestHandler.lateBytes` over this connection's batches that the event loop has not yet accounted
    /// for. It counts against the output limit.
    package var lateBytes = 0
    /// Identifies this connection among all connections of the server.
    package let number: UInt64
    private var phase = Phase.preface
    /// It is `.peer` once the client has introduced itself as another node.
    private var port = ClientCall.Port.native
    private let limit: RequestLimit
    /// The current payload limit. It starts small, and rises to the full limit when an authenticated client first sends
    /// a larger request.
    private var maxPayloadBytes: Int

    package init(limit: RequestLimit, number: UInt64 = 0) {
        self.limit = limit
        maxPayloadBytes = min(limit.bytes, Self.anonymousPayloadBytes)
        self.number = number
    }

    /// Creates a connection whose size limits never change.
    package init(limits: Limits, number: UInt64 = 0) {
        self.init(limit: RequestLimit(bytes: limits.maxPayloadBytes), number: number)
    }

    /// Whether the connection is no longer waiting for the client's preface.
    package var isEstablished: Bool {
        if case .preface = phase { false } else { true }
    }

    /// Returns the request in `input`, if the input is exactly one complete request of a simple method that is not
    /// shed.
    package func loneRequest(_ input: UnsafeRawBufferPointer) -> RequestFrame? {
        guard case .open = phase,
            case .frame(let header, let payload) = FrameParser.next(input, maxPayloadBytes: maxPayloadBytes),
            header.type == FrameType.request.rawValue, Method(rawValue: header.code).isSimple,
            FrameHeader.byteCount + payload.count == input.count
        else { return nil }
        let request = request(header, payload)
        return shedding.refuses(request) ? nil : request
    }

    /// Handles the complete frames in `input`. It stops early when `turn` is over after a batch, when `output` holds at
    /// least `outputLimit` bytes, or at a long-running request.
    package mutating func receive(
        _ input: UnsafeRawBufferPointer,
        handler: some RequestHandler,
        now: MonotonicTime,
        turn: Turn = .endless,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Progress {
        var consumed = 0
        var isOver = false
        func rest() -> UnsafeRawBufferPointer { input.rest(behind: consumed) }
        func progress(needed: Int = 0, closes: Bool = false) -> Progress {
            Progress(consumed: consumed, bytesNeeded: needed, closes: closes)
        }

        while true {
            switch phase {
            case .closed:
                consumed = input.count
                return progress(closes: true)
            case .skipping(let bytesLeft):
                let skipped = min(bytesLeft, input.count - consumed)
                consumed += skipped
                if skipped < bytesLeft {
                    phase = .skipping(bytesLeft: bytesLeft - skipped)
                    return progress(needed: 1)
                }
                phase = .open
            case .preface:
                let arrived = rest()
                let compared = min(arrived.count, Preface.bytes.count)
                guard arrived.prefix(compared).elementsEqual(Preface.bytes.prefix(compared)) else {
                    consumed = input.count
                    refuse(Preface.complaint(about: arrived), now: now, output: output)
                    return progress(closes: true)
                }
                if compared < Preface.bytes.count { return progress(needed: Preface.bytes.count) }
                consumed += compared
                phase = .open
                Self.append(.hello, handler.hello(connection: number, now: now), to: output)
            case .open:
                if isOver || output.count >= outputLimit || lateBytes >= outputLimit { return progress() }
                let step = handleFrames(rest(), handler: handler, now: now, outputLimit: outputLimit, output: output)
                consumed += step.consumed
                if step.closes { consumed = input.count }
                if step.closes || step.bytesNeeded > 0 {
                    return progress(needed: step.bytesNeeded, closes: step.closes)
                }
                if step.awaitsTurn {
                    return Progress(consumed: consumed, bytesNeeded: 0, closes: false, awaitsTurn: true)
                }
                isOver = consumed < input.count && turn.isOver
            }
        }
    }

    /// The result of starting a long-running request with `begin`.
    package struct Begun {
        /// How many bytes of the input were consumed.
        package var consumed: Int
        package var method: Method
        /// Writes the rest of the response. It is nil if nothing is left to write.
        package var rest: (any IncrementalResponse)?
    }

    /// Begins to answer the request at the start of `input`, whose turn has come.
    package func begin(
        _ input: UnsafeRawBufferPointer,
        handler: some RequestHandler,
        now: MonotonicTime,
        output: OutputBuffer
    ) -> Begun {
        guard case .frame(let header, let payload) = FrameParser.next(input, maxPayloadBytes: maxPayloadBytes) else {
            preconditionFailure("a request that waits is whole")
        }
        let request = request(header, payload)
        var begun = Begun(consumed: FrameHeader.byteCount + payload.count, method: request.method)
        if shedding.refuses(request) {
            shed(request, handler, output)
        } else if !isCancelled(header.requestID, in: input.rest(behind: begun.consumed)) {
            begun.rest = handler.begin(request, now: now, output: output)
        } else {
            Self.end(request.call, with: .cancelled, handler.meter)
        }
        return begun
    }

    /// Whether the next `batchLimit` frames of `input` include a CANCEL for the request. The search stops at any frame
    /// that is neither a REQUEST nor a CANCEL.
    private func isCancelled(_ requestID: UInt32, in input: UnsafeRawBufferPointer) -> Bool {
        var rest = input
        for _ in 0..<Self.batchLimit {
            guard case .frame(let header, let payload) = FrameParser.next(rest, maxPayloadBytes: maxPayloadBytes) else {
                return false
            }
            switch FrameType(rawValue: header.type) {
            case .cancel where header.requestID == requestID: return true
            case .cancel, .request: rest = rest.rest(behind: FrameHeader.byteCount + payload.count)
            default: return false
            }
        }
        return false
    }

    /// Appends a GOAWAY, which tells the client that the server accepts no more requests on this connection.
    package static func goAway(_ error: RPCError, to output: OutputBuffer) {
        let bytes = output.reserve(FrameHeader.byteCount + error.maxEncodedBytes)
        let packed = error.encode(to: bytes + FrameHeader.byteCount)
        FrameHeader(type: .goAway, code: error.headerCode, payloadLength: packed).write(to: bytes)
        output.commit(FrameHeader.byteCount + packed)
    }

    /// Handles one batch of requests, or one frame of another type. A request is dropped if its CANCEL is in the same
    /// batch. If the result's `bytesNeeded` is 0, the caller should call again.
    private mutating func handleFrames(
        _ input: UnsafeRawBufferPointer,
        handler: some RequestHandler,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Progress {
        Self.withBatch { requests in
            var count = 0
            var parsed = 0
            var progress = Progress(consumed: 0, bytesNeeded: 0, closes: false)
            scan: while count < batchSize {
                let rest = input.rest(behind: parsed)
                let other: FrameHeader
                switch FrameParser.next(rest, maxPayloadBytes: maxPayloadBytes) {
                case .frame(let header, let payload) where header.type == FrameType.request.rawValue:
                    let request = request(header, payload)
                    let isSimple = request.method.isSimple
                    if !isSimple {
                        if count > 0 { break scan }
                        // An anonymous client's request is refused at once, so it needs no turn.
                        guard request.method.isShort || handler.isAnonymous(connection: number) else {
                            return Progress(consumed: parsed, bytesNeeded: 0, closes: false, awaitsTurn: true)
                        }
                    }
                    if shedding.refuses(request) {
                        if count > 0 { break scan }
                        shed(request, handler, output)
                        parsed += FrameHeader.byteCount + payload.count
                        continue scan
                    }
                    (requests.baseAddress! + count).initialize(to: request)
                    count += 1
                    parsed += FrameHeader.byteCount + payload.count
                    if isSimple { continue scan }
                    break scan
                case .frame(let header, let payload) where header.type == FrameType.cancel.rawValue && count > 0:
                    count = Self.leaveOut(header.requestID, of: requests, count: count, handler.meter)
                    handler.cancel(header.requestID, of: number)
                    parsed += FrameHeader.byteCount + payload.count
                    continue scan
                case .incomplete(let bytesNeeded):
                    guard rest.count >= FrameHeader.byteCount else {
                        progress.bytesNeeded = bytesNeeded
                        break scan
                    }
                    other = FrameHeader(reading: rest.baseAddress!)
                    if other.type == FrameType.request.rawValue {
                        progress.bytesNeeded = bytesNeeded
                        break scan
                    }
                case .frame(let header, _), .tooLarge(let header): other = header
                }
                // Handle any other frame after the requests before it.
                if count > 0 { break scan }
                let limitBytes = self.limitBytes(handler)
                if mayGrow(for: other, to: limitBytes, handler) { continue scan }
                if other.type == FrameType.cancel.rawValue { handler.cancel(other.requestID, of: number) }
                progress.consumed = parsed + FrameHeader.byteCount
                progress.closes = !handleHeader(other, limitBytes: limitBytes, handler.meter, now: now, output: output)
                return progress
            }
            progress.consumed = parsed
            guard count > 0 else { return progress }
            let lateCount = handler.lateCount
            let answered = handler.handle(
                UnsafeBufferPointer(start: requests.baseAddress, count: count),
                now: now,
                outputLimit: outputLimit,
                output: output
            )
            precondition(answered > 0 && answered <= count, "a handler answers at least one request of a batch")
            if requests[0].method == .introduce, handler.isMember(connection: number) { port = .peer }
            if handler.lateCount > lateCount {
                owedCount += handler.lateCount - lateCount
                lateBytes += handler.lateBytes
            }
            if answered < count {
                let last = requests[answered - 1].payload
                progress.bytesNeeded = 0
                progress.consumed = last.baseAddress! + last.count - input.baseAddress!
            }
            return progress
        }
    }

    /// Lends room for a batch on the stack. A temporary allocation of this size would come from the heap.
    @inline(__always)
    private static func withBatch(_ body: (UnsafeMutableBufferPointer<RequestFrame>) -> Progress) -> Progress {
        let call = ClientCall(port: .native, command: 0, connection: 0, arrivedAt: .zero)
        let blank = RequestFrame(
            method: .get,
            requestID: 0,
            payload: .init(start: nil, count: 0),
            call: call,
            isRouted: false
        )
        var batch = InlineArray<32, RequestFrame>(repeating: blank)
        assert(batch.count == batchLimit)
        return withUnsafeMutableBytes(of: &batch) { body($0.assumingMemoryBound(to: RequestFrame.self)) }
    }

    @inline(__always)
    private func call(_ header: FrameHeader) -> ClientCall {
        ClientCall(
            port: header.code == Method.introduce.rawValue ? .peer : port,
            command: header.code,
            connection: number,
            arrivedAt: arrivedAt,
            timeoutMilliseconds: header.auxiliary
        )
    }

    @inline(__always)
    private func request(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer) -> RequestFrame {
        RequestFrame(
            method: Method(rawValue: header.code),
            requestID: header.requestID,
            payload: payload,
            call: call(header),
            isRouted: header.flags & FrameFlags.routed != 0
        )
    }

    private func shed(_ request: RequestFrame, _ handler: some RequestHandler, _ output: OutputBuffer) {
        Overload.refuse(request.requestID, to: output)
        // Reading the clock would be a fifth of a refusal's cost.
        let now = shedding.overloadedAt == .zero ? nil : shedding.overloadedAt
        Self.end(request.call, with: .resourceExhausted, handler.meter, now: now)
    }

    /// Counts a call that the handler never gets.
    @inline(never)
    private static func end(_ call: ClientCall, with code: StatusCode, _ meter: CallMeter, now: StopwatchTime? = nil) {
        var call = call
        call.outcome = CallOutcome(code)
        meter.end(call, now: now ?? meter.now)
    }

    /// Returns the connection's payload limit. Other nodes get the maximum, because they may learn of a raised limit
    /// before this node, or send a value that was stored before the limit was lowered.
    @inline(never)
    private func limitBytes(_ handler: some RequestHandler) -> Int {
        handler.isMember(connection: number) ? Limits.largestPayloadBytes : limit.bytes
    }

    /// Raises `maxPayloadBytes` to `limitBytes` if the frame is a request within that limit, and the client has any
    /// required credentials. Returns whether it did.
    @inline(never)
    private mutating func mayGrow(for header: FrameHeader, to limitBytes: Int, _ handler: some RequestHandler) -> Bool {
        guard header.type == FrameType.request.rawValue, header.payloadLength <= limitBytes,
            !handler.isAnonymous(connection: number)
        else { return false }
        maxPayloadBytes = limitBytes
        return true
    }

    /// Removes a request from a batch, if it is there.
    /// - Returns: the number of remaining requests.
    private static func leaveOut(
        _ requestID: UInt32,
        of requests: UnsafeMutableBufferPointer<RequestFrame>,
        count: Int,
        _ meter: CallMeter
    ) -> Int {
        guard let index = requests[..<count].firstIndex(where: { $0.requestID == requestID }) else { return count }
        end(requests[index].call, with: .cancelled, meter)
        for later in index + 1..<count { requests[later - 1] = requests[later] }
        return count - 1
    }

    /// Handles a frame that is not a request, or is too large, by its header alone. Returns false if the connection
    /// ends.
    private mutating func handleHeader(
        _ header: FrameHeader,
        limitBytes: Int,
        _ meter: CallMeter,
        now: MonotonicTime,
        output: OutputBuffer
    )
        -> Bool
    {
        if header.payloadLength > Self.longestSkip {
            refuse("a frame of \(header.payloadLength) bytes", now: now, output: output)
            return false
        }
        phase = .skipping(bytesLeft: Int(header.payloadLength))
        switch FrameType(rawValue: header.type) {
        case .request:
            let name = Method(rawValue: header.code).name
            let size = "\(header.payloadLength) bytes"
            var error =
                header.payloadLength > limitBytes
                ? RPCError(.resourceExhausted, "request too large: \(size) (limit \(limitBytes))", reason: .tooLarge)
                : RPCError(.unauthenticated, "\(name) of \(size) needs a token, and the client has sent no valid one")
            error.serverTimeMilliseconds = now.milliseconds
            ResponseFrames().error(header.requestID, error, to: output)
            Self.end(call(header), with: error.code, meter)
        case .ping where header.flags & FrameFlags.acknowledgement == 0:
            let bytes = output.reserve(FrameHeader.byteCount)
            FrameHeader(type: .ping, flags: FrameFlags.acknowledgement, requestID: header.requestID).write(to: bytes)
            output.commit(FrameHeader.byteCount)
        case .hello, .response:
            refuse("frame type \(header.type) is only sent by servers", now: now, output: output)
            return false
        // A CANCEL was already passed to the handler. The other types need no reply, or belong to a later protocol
        // version.
        case .cancel, .ping, .goAway, nil: break
        }
        return true
    }

    private mutating func refuse(_ message: String, now: MonotonicTime, output: OutputBuffer) {
        phase = .closed
        Self.goAway(RPCError(.invalidArgument, message, serverTimeMilliseconds: now.milliseconds), to: output)
    }

    private static func append(_ type: FrameType, _ message: some Message, to output: OutputBuffer) {
        let bytes = output.reserve(FrameHeader.byteCount + message.maxEncodedBytes)
        let packed = message.encode(to: bytes + FrameHeader.byteCount)
        FrameHeader(type: type, payloadLength: packed).write(to: bytes)
        output.commit(FrameHeader.byteCount + packed)
    }
}

extension UnsafeRawBufferPointer {
    /// Returns the bytes from `offset` on. The offset must not exceed `count`.
    @inline(__always)
    fileprivate func rest(behind offset: Int) -> UnsafeRawBufferPointer {
        assert(offset <= count)
        return UnsafeRawBufferPointer(start: baseAddress.map { $0 + offset }, count: count - offset)
    }
}
