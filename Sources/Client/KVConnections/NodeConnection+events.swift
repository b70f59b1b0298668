internal import KVTLS
internal import KVWire
internal import NIOCore
internal import Synchronization

/// Handles the flushes, answers, deadlines and end of a connection. All functions but `cancel`, `retire`, `end`,
/// `probe` and `authenticateAgain` run on the event loop.
extension NodeConnection {
    /// The granularity of timeouts, in milliseconds. Calls that expire close together share one scan of the table of
    /// pending calls.
    private static let timerGrainMilliseconds: Int64 = 5
    /// Requests are written in pieces of this size, so that the progress of a large one shows.
    private static let pieceBytes = 64 << 10

    /// Writes all queued requests to the channel, and sets the timer for their deadlines.
    func flush() {
        let (batch, channel, timerAt, mustCheck) = state.withLock { state in
            state.isFlushScheduled = false
            let timerAt = state.isTimerDue ? state.timerAt : nil
            state.isTimerDue = false
            guard let channel = state.channel, state.hasOutput else {
                return ([ByteBuffer](), nil as (any Channel)?, timerAt, false)
            }
            return (state.takeOutput(), channel, timerAt, state.liveness.sent())
        }
        if let timerAt { setTimer(at: timerAt) }
        if mustCheck { checkLivenessLater() }
        guard let channel else { return }
        for var buffer in batch {
            while buffer.readableBytes > 0 {
                let count = min(buffer.readableBytes, Self.pieceBytes)
                let promise = eventLoop.makePromise(of: Void.self)
                promise.futureResult.whenComplete { _ in self.state.withLock { $0.written += UInt64(count) } }
                channel.write(buffer.readSlice(length: count)!, promise: promise)
            }
        }
        channel.flush()
    }

    private func checkLivenessLater() {
        let interval = max(1, options.silenceMilliseconds / Int64(Liveness.maxSilentChecks))
        eventLoop.scheduleTask(in: .milliseconds(interval)) { self.checkLiveness() }
    }

    /// Sends a PING to a silent server, and ends the connection if that is not answered either.
    private func checkLiveness() {
        let step = state.withLock { state -> Liveness.Step in
            if case .ended = state.phase { return .rest }
            let step = state.liveness.check(written: state.written, isBlocked: state.flushed > state.written)
            if step == .ping { state.appendPing() }
            return step == .giveUp && isWorthWaiting(&state) ? .wait : step
        }
        switch step {
        case .rest: return
        case .giveUp: return end(silent)
        case .ping: flush()
        case .suspect: notify(self, .suspect)
        case .wait: break
        }
        checkLivenessLater()
    }

    /// Sends a PING if the connection is idle, so that it ends if it is dead.
    func probe() {
        let mustFlush = state.withLock { state in
            guard case .open = state.phase, !state.liveness.isAnswerDue else { return false }
            state.appendPing()
            return state.scheduleFlush()
        }
        if mustFlush { eventLoop.execute { self.flush() } }
    }

    /// Whether a silent connection has callers, and all are better off waiting. A task that waits for one node's answer
    /// does not retry, so it gets its whole timeout, unless another call has already given up.
    private func isWorthWaiting(_ state: inout State) -> Bool {
        var isWorthwhile = state.calls.count > 0 && !state.liveness.hasAbandonedCall
        _ = take(&state) { _, call in
            if case .task = call.completion { return false }
            isWorthwhile = false
            return false
        }
        return isWorthwhile
    }

    /// A call's completion, and the index of its response frame. This is a struct because a tuple would wrap the
    /// completion's closure in another one, which is slower.
    private struct Answered {
        let completion: Completion
        let index: Int
    }

    /// Handles the frames from one socket read, and completes the calls whose responses are among them. There
    /// are none while a large response arrives.
    func received(_ frames: [ResponseReader.Frame]) {
        var answered: [Answered] = []
        answered.reserveCapacity(frames.count)
        var load: UInt32?
        let isDone = state.withLock { state in
            for index in frames.indices where frames[index].header.type == FrameType.response.rawValue {
                load = frames[index].header.auxiliary & 0xffff
                guard let call = state.calls.remove(frames[index].header.requestID) else { continue }
                answered.append(Answered(completion: call.completion, index: index))
            }
            state.liveness.heard(isAnswerDue: state.calls.count > 0)
            return isDrained(state)
        }
        for call in answered {
            let frame = frames[call.index]
            call.completion(frame.isTooLarge ? .failed(tooLarge(frame)) : .reply(frame))
        }
        for index in frames.indices where frames[index].header.type != FrameType.response.rawValue {
            receivedOther(frames[index])
        }
        if let load, let onLoad = options.onLoad { onLoad(node, UInt16(load)) }
        if isDone { end(Self.closed) }
    }

    private func receivedOther(_ frame: ResponseReader.Frame) {
        guard !frame.isTooLarge else { return }
        switch FrameType(rawValue: frame.header.type) {
        case .hello:
            do throws(RPCError) {
                receivedHello(try frame.decode(Hello.self))
            } catch {
                end(RPCError(.unavailable, "no valid HELLO: \(error.message)"))
            }
        case .goAway:
            let cause = frame.error
            // A rejected handshake means that the server expects TLS or another protocol, so a retry would fail too.
            let reason: Reason = cause.code == .invalidArgument && isConnecting ? .wrongPeer : .draining
            drain(
                RPCError(.unavailable, "the node closed the connection: \(cause.message)", reason: reason),
                drops: true
            )
        case .ping where frame.header.flags & FrameFlags.acknowledgement == 0:
            var answer = ByteBuffer()
            answer.writeWithUnsafeMutableBytes(minimumWritableBytes: FrameHeader.byteCount) { bytes in
                FrameHeader(type: .ping, flags: FrameFlags.acknowledgement, requestID: frame.header.requestID)
                    .write(to: bytes.baseAddress!)
                return FrameHeader.byteCount
            }
            state.withLock { $0.channel }?.writeAndFlush(answer, promise: nil)
        // These frames belong to a later protocol version, or are only for servers.
        default: break
        }
    }

    private func receivedHello(_ hello: Hello) {
        let introduction: (any Introduction)?
        do throws(RPCError) {
            introduction = try options.welcome(options.via == nil ? node : hello.node, hello)
        } catch { return end(error) }
        isRouted.store(options.via != nil && hello.node != node, ordering: .relaxed)
        notify(self, .reached(hello))
        let (waiting, mustFlush) = state.withLock { state -> ([Call], Bool) in
            guard case .connecting = state.phase else { return ([], false) }
            state.phase = .open(maxPayloadBytes: hello.maxPayloadBytes)
            let waiting = take(&state) { !$1.isAppended }
            authenticate(&state)
            if let introduction { introduce(introduction, &state) }
            return (waiting, state.scheduleFlush())
        }
        hasHello.store(true, ordering: .releasing)
        if mustFlush { flush() }
        let reply = ResponseReader.Frame(header: FrameHeader(type: .hello), payload: ByteBuffer())
        for call in waiting { call.completion(.reply(reply)) }
    }

    /// Presents a changed token. The calls that are pending or follow then outlast the revocation of the old one.
    func authenticateAgain() {
        let mustFlush = state.withLock { state in
            guard state.channel != nil else { return false }
            if case .connecting = state.phase { return false }
            authenticate(&state)
            return state.scheduleFlush()
        }
        if mustFlush { eventLoop.execute { self.flush() } }
    }

    /// Sends the token, if there is one. The response is ignored: if the token is invalid, each later request fails
    /// with an error that its caller sees.
    private func authenticate(_ state: inout State) {
        guard let token = options.reloader?.token ?? options.token else { return }
        sendFirst(AuthenticateRequest(token: token.text), &state, .handler { _ in })
    }

    private func introduce<First: Introduction>(_ introduction: First, _ state: inout State) {
        let completion = Completion.handler { outcome in
            switch outcome.result(of: First.Request.self) {
            case .success(let response):
                if let fault = introduction.fault(in: response) { self.end(fault) }
            case .failure(let error): self.end(RPCError(.unavailable, "refused: \(error.message)", reason: .wrongPeer))
            }
        }
        sendFirst(introduction.request, &state, completion)
    }

    /// Sends a request before all others. The server refuses other requests until it has this one.
    private func sendFirst<Request: RequestMessage>(
        _ request: Request,
        _ state: inout State,
        _ completion: Completion
    ) {
        let payload = request.encoded()
        let deadline = Self.now + options.handshakeMilliseconds
        let call = Call(completion: completion, deadline: deadline, leavesAt: Call.never, position: state.appended)
        guard let number = state.calls.insert(call) else { return }
        let header = FrameHeader(
            type: .request,
            code: Request.method.rawValue,
            requestID: number,
            auxiliary: UInt32(clamping: options.handshakeMilliseconds),
            payloadLength: payload.count
        )
        payload.withUnsafeBytes { state.append(header, $0) }
        state.timerAt = min(state.timerAt, deadline)
        state.isTimerDue = true
    }

    /// Stops accepting calls, and closes the connection once the pending calls are answered.
    func retire(because reason: String? = nil) {
        drain(RPCError(.unavailable, reason ?? "the node is no longer at \(endpoint)", reason: .draining), drops: false)
    }

    /// Stops accepting calls, and ends the connection once no call is pending.
    /// - Parameter drops: whether to fail the requests that have not been sent yet, because the server reads no more.
    private func drain(_ error: RPCError, drops: Bool) {
        let (unsent, hadHello, isDone) = state.withLock { state in
            let hadHello: Bool
            switch state.phase {
            case .draining, .ended: return ([Call](), nil as Bool?, false)
            case .connecting: hadHello = false
            case .open: hadHello = true
            }
            state.phase = .draining(error)
            if drops { state.dropOutput() }
            let unsent = take(&state) { [flushed = state.flushed] in
                !$1.isAppended || (drops && $1.position >= flushed)
            }
            return (unsent, hadHello, isDrained(state))
        }
        guard let hadHello else { return }
        notify(self, .unusable(hadHello: hadHello, error))
        for call in unsent { call.completion(.unsent(error)) }
        if isDone { end(error) }
    }

    private func isDrained(_ state: borrowing State) -> Bool {
        if case .draining = state.phase { state.calls.count == 0 } else { false }
    }

    /// Closes the connection, and fails its calls. Calling it again has no effect.
    func end(_ error: RPCError) {
        let (ended, flushed, channels, isUsable, hadHello) = state.withLock { state in
            var isUsable = true
            var hadHello = true
            switch state.phase {
            case .ended: return (nil as [Call]?, UInt64(0), [any Channel](), false, true)
            case .draining: isUsable = false
            case .connecting: hadHello = false
            case .open: break
            }
            state.phase = .ended(error)
            var channels = state.dials.end(winner: nil)
            if let channel = state.channel.take() { channels.append(channel) }
            state.dropOutput()
            return (take(&state) { _, _ in true }, state.flushed, channels, isUsable, hadHello)
        }
        guard let ended else { return }
        for channel in channels { channel.close(promise: nil) }
        if isUsable { notify(self, .unusable(hadHello: hadHello, error)) }
        notify(self, .ended)
        for call in ended {
            guard call.position < flushed else {
                call.completion(hadHello ? .unsent(error) : .failed(error))
                continue
            }
            var lost = error
            lost.reason = .indeterminate
            lost.message += "; the request may or may not have been executed"
            call.completion(.failed(lost))
        }
    }

    /// Ends a call with CANCELLED, and tells the server. A request that was already appended is still sent.
    func cancel(_ number: UInt32) {
        let (call, mustFlush) = state.withLock { state -> (Call?, Bool) in
            guard let call = state.calls.remove(number) else { return (nil, false) }
            guard case .open = state.phase, call.isAppended else { return (call, false) }
            let header = FrameHeader(type: .cancel, requestID: number)
            state.append(header, UnsafeRawBufferPointer(start: nil, count: 0))
            state.liveness.hasAbandonedCall = true
            return (call, state.scheduleFlush())
        }
        if mustFlush { eventLoop.execute { self.flush() } }
        if let call { call.completion(.failed(Self.cancelled(wasSent: call.isAppended))) }
    }

    /// Sets the timer, and cancels the previous one.
    private func setTimer(at moment: Int64) {
        let time = NIODeadline.uptimeNanoseconds(UInt64(moment) * 1_000_000)
        // This fails only if the event loop is shutting down.
        let timer = try? eventLoop.scheduleCallback(at: time, handler: self)
        let former = state.withLock { state in
            defer { state.timer = timer }
            return state.timer
        }
        former?.cancel()
    }

    /// Fails the calls that have timed out. Also resumes, with `late`, each task whose `leavesAt` has passed; its call
    /// stays pending.
    private func expire() {
        let now = Self.now
        let (expired, left, timerAt, mustFlush, isDone) = state.withLock { state in
            var left: [(task: Completion, call: LateCall)] = []
            var timerAt = Int64.max
            let expired = take(&state) { number, call in
                if call.deadline <= now { return true }
                if call.leavesAt <= now {
                    let late = LateCall(number, of: self)
                    left.append((call.completion, late))
                    call.completion = .late(late)
                    call.leavesAt = Call.never
                }
                timerAt = min(timerAt, call.leavesAt, max(call.deadline, now + Self.timerGrainMilliseconds))
                return false
            }
            state.timerAt = timerAt
            state.isTimerDue = false
            if !expired.isEmpty { state.liveness.hasAbandonedCall = true }
            return (expired, left, timerAt, state.scheduleFlush(), isDrained(state))
        }
        if timerAt != .max { setTimer(at: timerAt) }
        if mustFlush { flush() }
        for call in expired {
            call.completion(.failed(Self.timedOut(wasSent: call.isAppended)))
        }
        for (task, call) in left { task(.late(call)) }
        if isDone { end(Self.closed) }
    }

    private func tooLarge(_ frame: ResponseReader.Frame) -> RPCError {
        let message =
            "answer too large: \(frame.header.payloadLength) bytes (limit \(options.maxResponseBytes))"
        return RPCError(.resourceExhausted, message, reason: .tooLarge)
    }

    private var silent: RPCError { RPCError(.unavailable, "no response for \(options.silenceMilliseconds) ms") }

    static let closed = RPCError(.unavailable, "the connection was closed")
}

extension NodeConnection: NIOScheduledCallbackHandler {
    func handleScheduledCallback(eventLoop: some EventLoop) { expire() }
}

extension NodeConnection {
    /// Removes and returns the calls for which `predicate` holds.
    func take(
        _ state: inout State,
        where predicate: (_ number: UInt32, inout Call) -> Bool
    ) -> [Call] {
        var taken: [Call] = []
        state.calls.removeAll(where: predicate) { taken.append($0) }
        return taken
    }
}
