internal import KVWire
internal import NIOCore
internal import Synchronization

/// Begins calls, on the threads of their callers.
extension NodeConnection {
    /// A request above this size is queued in its own buffer, instead of being copied into the shared one.
    private static let largeBytes = 64 << 10
    /// `maxEncodedBytes` of a request with one key exceeds its exact size by less than this.
    private static let boundSlackBytes = 1024

    /// The outcome of a call that was refused before its request was queued.
    private struct Refused: Error {
        let outcome: Outcome
    }

    /// An encoded request.
    private enum Payload {
        case small(UnsafeRawBufferPointer)
        case large(ByteBuffer)

        var count: Int {
            switch self {
            case .small(let bytes): bytes.count
            case .large(let buffer): buffer.readableBytes
            }
        }
    }

    /// Sends a request and waits for its answer until `deadline`.
    @inline(__always)
    func call(_ request: some RequestMessage, now: Int64, deadline: Int64) async -> Outcome {
        var now = now
        while true {
            let outcome = await suspend { send(request, now: now, deadline: deadline, .task($0)) }
            guard case .tooEarly = outcome else { return outcome }
            let hello = await waitForHello(deadline: deadline)
            if case .tooEarly = hello { return .failed(noHello(.unavailable)) }
            guard case .reply = hello else { return hello }
            now = Self.now
        }
    }

    /// Like `call`, but returns `late` if there is no response after about `lateAfter` milliseconds, and `tooEarly` if
    /// the server's HELLO has not arrived. A late request stays pending until `deadline`.
    @inline(__always)
    func attempt(_ request: some RequestMessage, now: Int64, deadline: Int64, lateAfter: Int64) async -> Outcome {
        // Round the end of the wait up, so that many waits end together and need few scans of the table of pending
        // calls. Always add a grain, because `now` was rounded down and the wait must not end early.
        let grain = max(1, lateAfter / 8)
        let leavesAt = ((now + lateAfter) / grain + 1) * grain
        return await suspend { send(request, now: now, deadline: deadline, leavesAt: leavesAt, .task($0)) }
    }

    /// Encodes a request outside the lock and sends it. `completion` may be called before this returns.
    /// - Parameter isForOtherNode: whether the server must route the request, even if it is this connection's node.
    /// - Returns: the call's number for `cancel`, or nil if the call has already completed.
    func send(
        _ request: some RequestMessage,
        isForOtherNode: Bool = false,
        now: Int64,
        deadline: Int64,
        leavesAt: Int64 = Call.never,
        _ completion: Completion
    ) -> UInt32? {
        var request = request
        let method = type(of: request).method
        if isRouted.load(ordering: .relaxed) {
            guard method != .replicate else {
                completion(.failed(notRoutable))
                return nil
            }
            request = request.relayed(to: node)
        }
        let flags = isForOtherNode || isRouted.load(ordering: .relaxed) ? FrameFlags.routed : 0
        let maxBytes = request.maxEncodedBytes
        if maxBytes > Self.largeBytes {
            do throws(Refused) {
                try state.withLock { state throws(Refused) in
                    try checkRoom(state, payloadBytes: maxBytes - Self.boundSlackBytes)
                }
            } catch {
                completion(error.outcome)
                return nil
            }
            var buffer = ByteBuffer()
            buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: maxBytes) { request.encode(to: $0.baseAddress!) }
            return send(method, flags, .large(buffer), now: now, deadline: deadline, leavesAt: leavesAt, completion)
        }
        return withUnsafeTemporaryAllocation(byteCount: maxBytes, alignment: 8) { bytes in
            let count = request.encode(to: bytes.baseAddress!)
            let payload = Payload.small(UnsafeRawBufferPointer(rebasing: bytes[..<count]))
            return send(method, flags, payload, now: now, deadline: deadline, leavesAt: leavesAt, completion)
        }
    }

    /// Sends a request once the server's handshake frame (HELLO) has arrived, and passes the outcome to `completion`.
    /// - Returns: a closure that cancels the call.
    func start(
        _ request: some RequestMessage,
        now: Int64,
        deadline: Int64,
        _ completion: Completion
    ) -> @Sendable () -> Void {
        if isOpen {
            guard let number = send(request, now: now, deadline: deadline, completion) else { return {} }
            return { self.cancel(number) }
        }
        let ticket = CallTicket()
        let wait = waitForHello(
            deadline: deadline,
            .handler { outcome in
                if case .tooEarly = outcome {
                    // The handshake goes on, so the caller should come back. A write does after UNAVAILABLE, and a read
                    // only after a timeout.
                    let code: StatusCode = request is any MutationRequest ? .unavailable : .deadlineExceeded
                    return completion(.failed(self.noHello(code)))
                }
                guard case .reply = outcome else { return completion(outcome) }
                let number = self.send(request, now: Self.now, deadline: deadline, completion)
                if let number, !ticket.register(number) { self.cancel(number) }
            }
        )
        return {
            if let wait { self.cancel(wait) }
            if let number = ticket.cancel() { self.cancel(number) }
        }
    }

    /// Holds back the writing of new requests until `resumeFlushes` is called.
    /// - Returns: false if a flush is already scheduled. The caller must then not call `resumeFlushes`.
    func pauseFlushes() -> Bool { state.withLock { !exchange(&$0.isFlushScheduled, with: true) } }

    func resumeFlushes() {
        let mustFlush = state.withLock { state in
            state.isFlushScheduled = false
            return state.scheduleFlush()
        }
        if mustFlush { eventLoop.execute { self.flush() } }
    }

    /// Waits for the server's HELLO, and then returns `reply`. Returns `tooEarly` if the handshake is late.
    func waitForHello(deadline: Int64) async -> Outcome {
        await suspend { waitForHello(deadline: deadline, .task($0)) }
    }

    /// Calls `completion` when the server's HELLO has arrived, or the wait has failed.
    /// - Returns: the wait's number for `cancel`, or nil if the wait has already completed.
    private func waitForHello(deadline: Int64, _ completion: Completion) -> UInt32? {
        let call = Call(completion: completion, deadline: deadline, leavesAt: Call.never, position: Call.notAppended)
        return begin(completion, now: Self.now, deadline: deadline) { state throws(Refused) in
            switch state.phase {
            case .connecting: return try Self.insert(call, &state)
            case .open, .draining:
                let hello = ResponseReader.Frame(header: FrameHeader(type: .hello), payload: ByteBuffer())
                throw Refused(outcome: .reply(hello))
            case .ended(let error): throw Refused(outcome: .unsent(error))
            }
        }
    }

    /// Suspends this task for the call that `begin` starts. Cancelling the task ends the call.
    @inline(__always)
    private func suspend(_ begin: (UnsafeContinuation<Outcome, Never>) -> UInt32?) async -> Outcome {
        let ticket = CallTicket()
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                if ticket.isCancelled {
                    continuation.resume(returning: .failed(Self.cancelled(wasSent: false)))
                } else if let number = begin(continuation), !ticket.register(number) {
                    cancel(number)
                }
            }
        } onCancel: {
            if let number = ticket.cancel() { cancel(number) }
        }
    }

    private func send(
        _ method: Method,
        _ flags: UInt8,
        _ payload: Payload,
        now: Int64,
        deadline: Int64,
        leavesAt: Int64,
        _ completion: Completion
    ) -> UInt32? {
        begin(completion, now: now, deadline: deadline, leavesAt: leavesAt) { state throws(Refused) in
            try checkRoom(state, payloadBytes: payload.count)
            let number = try Self.insert(
                Call(completion: completion, deadline: deadline, leavesAt: leavesAt, position: state.appended),
                &state
            )
            let header = FrameHeader(
                type: .request,
                flags: flags,
                code: method.rawValue,
                requestID: number,
                auxiliary: UInt32(clamping: deadline - now),
                payloadLength: payload.count
            )
            switch payload {
            case .small(let bytes): state.append(header, bytes)
            case .large(let buffer): state.append(header, buffer)
            }
            return number
        }
    }

    /// Runs `start` under the lock to register a call. Then schedules the flush and the timer.
    private func begin(
        _ completion: Completion,
        now: Int64,
        deadline: Int64,
        leavesAt: Int64 = Call.never,
        _ start: (inout State) throws(Refused) -> UInt32
    ) -> UInt32? {
        do throws(Refused) {
            if now >= deadline { throw Refused(outcome: .failed(Self.timedOut(wasSent: false))) }
            let (number, mustFlush) = try state.withLock { state throws(Refused) in
                let number = try start(&state)
                let timerAt = min(deadline, leavesAt)
                if timerAt < state.timerAt {
                    state.timerAt = timerAt
                    state.isTimerDue = true
                }
                return (number, state.scheduleFlush())
            }
            if mustFlush { eventLoop.execute { self.flush() } }
            return number
        } catch {
            completion(error.outcome)
            return nil
        }
    }

    private func checkRoom(_ state: borrowing State, payloadBytes: Int) throws(Refused) {
        switch state.phase {
        case .connecting: throw Refused(outcome: .tooEarly)
        case .draining(let error), .ended(let error): throw Refused(outcome: .unsent(error))
        case .open(let maxPayloadBytes):
            if payloadBytes > maxPayloadBytes {
                let message = "request too large: \(payloadBytes) bytes (limit \(maxPayloadBytes))"
                throw Refused(outcome: .failed(RPCError(.invalidArgument, message)))
            }
        }
        let waitingBytes = state.appended - state.written
        if waitingBytes > UInt64(options.maxQueuedBytes) {
            let error = RPCError(
                .resourceExhausted,
                "\(waitingBytes) bytes are waiting to be sent",
                reason: .overloaded
            )
            throw Refused(outcome: .failed(error))
        }
    }

    private static func insert(_ call: Call, _ state: inout State) throws(Refused) -> UInt32 {
        if let number = state.calls.insert(call) { return number }
        let message = "\(SlotTable<Call>.maxCount) calls are pending on the connection"
        throw Refused(outcome: .failed(RPCError(.resourceExhausted, message, reason: .overloaded)))
    }

    static func timedOut(wasSent: Bool) -> RPCError {
        wasSent
            ? RPCError(.deadlineExceeded, "no answer in time", reason: .indeterminate)
            : RPCError(.deadlineExceeded, "timed out before the request was sent")
    }

    static func cancelled(wasSent: Bool) -> RPCError {
        RPCError(.cancelled, "the call was cancelled", reason: wasSent ? .indeterminate : .none)
    }
}

/// Manages the bytes that wait to be written.
extension NodeConnection.State {
    var hasOutput: Bool { output.readableBytes > 0 || !queue.isEmpty }

    mutating func append(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer) {
        let count = FrameHeader.byteCount + payload.count
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { bytes in
            let start = bytes.baseAddress!
            header.write(to: start)
            if let source = payload.baseAddress {
                (start + FrameHeader.byteCount).copyMemory(from: source, byteCount: payload.count)
            }
            return count
        }
        appended += UInt64(count)
    }

    mutating func appendPing() { append(FrameHeader(type: .ping), UnsafeRawBufferPointer(start: nil, count: 0)) }

    /// Queues a frame without copying its payload.
    mutating func append(_ header: FrameHeader, _ payload: ByteBuffer) {
        append(header, UnsafeRawBufferPointer(start: nil, count: 0))
        queue.append(output)
        queue.append(payload)
        output = ByteBuffer()
        appended += UInt64(payload.readableBytes)
    }

    /// Removes and returns all queued output, in order. The new buffer is sized for a similar batch.
    mutating func takeOutput() -> [ByteBuffer] {
        let last = output
        output = ByteBufferAllocator().buffer(capacity: min(last.readableBytes, 64 << 10))
        flushed = appended
        defer { queue.removeAll() }
        return last.readableBytes > 0 ? queue + [last] : queue
    }

    /// Discards the output that has not been flushed.
    mutating func dropOutput() {
        queue.removeAll()
        output = ByteBuffer()
        appended = flushed
    }

    /// Marks a flush as scheduled if one is needed. If this returns true, the caller must schedule the flush.
    mutating func scheduleFlush() -> Bool {
        guard !isFlushScheduled, isTimerDue || hasOutput else { return false }
        isFlushScheduled = true
        return true
    }
}
