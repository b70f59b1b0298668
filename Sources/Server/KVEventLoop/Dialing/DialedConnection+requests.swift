internal import CLinux
internal import Glibc
internal import KVCore
internal import KVWire

/// Encodes requests, and writes them to the socket.
extension DialedConnection {
    private static let maxRequests = 1 << 20

    func send(_ request: any DialedRequest) {
        loop.planTimeout(at: request.deadline)
        guard isOpen else { return waitUntilOpen(request) }
        let now = Dialer.now
        guard now < request.deadline else { return loop.fail(request, Self.notReached) }
        let queuedBytes = output.count - sentBytes
        guard queuedBytes <= loop.shared.options.maxQueuedBytes, !freeSlots.isEmpty || slots.count < Self.maxRequests
        else {
            let message =
                "\(queuedBytes) bytes are waiting to be sent, and \(pendingCount) requests are waiting for responses"
            return loop.fail(request, RPCError(.resourceExhausted, message, reason: .overloaded))
        }
        if freeSlots.isEmpty {
            freeSlots.append(slots.count)
            slots.append(Slot())
        }
        let start = output.count
        let id = freeSlots.removeLast()
        let payloadBytes = appendFrame(
            request.method,
            id: id,
            timeoutMilliseconds: request.deadline.milliseconds(since: now)
        ) {
            request.moveMessage(to: output)
        }
        guard payloadBytes <= maxPayloadBytes else {
            output.truncate(to: start)
            freeSlots.append(id)
            let message = "request too large: \(payloadBytes) bytes (limit \(maxPayloadBytes))"
            return loop.fail(request, RPCError(.invalidArgument, message))
        }
        slots[id] = Slot(request: request, order: appendedCount)
        if appendedCount == flushedCount { loop.planFlush(of: self) }
        appendedCount += 1
        pendingCount += 1
        usedAt = now
        if silentSince == nil { silentSince = now }
        loop.planTimeout(at: now + loop.shared.options.lossMilliseconds)
    }

    /// Sends a cheap request, and ignores its response. This does not keep an unused connection open.
    func pingIfIdle() {
        guard isOpen, !isRetired, isIdle else { return }
        let lastUse = usedAt
        let deadline = Dialer.now + loop.shared.options.silenceMilliseconds
        send(TypedRequest(GetViewRequest(shard: 1), to: node, deadline: deadline) { _ in })
        usedAt = lastUse
    }

    @inline(never)
    private func waitUntilOpen(_ request: any DialedRequest) {
        waiting.append(request)
        divertWaiting(now: Dialer.now)
    }

    /// Sends the requests that have waited long enough for the connection by another way, if they have one.
    func divertWaiting(now: LoopTime) {
        guard now >= detourAt else { return loop.planTimeout(at: detourAt) }
        // All have the same traffic class, so the others have a way if the first has one.
        guard let first = waiting.first, loop.hasDetour(for: first) else { return }
        for request in exchange(&waiting, with: []) { loop.divert(request, orFail: Self.notReached) }
    }

    /// Appends a request frame to `output`, and returns the size of the payload that `payload` wrote.
    func appendFrame(_ method: Method, id: Int, timeoutMilliseconds: UInt64, payload: () -> Void) -> Int {
        let start = output.count
        _ = output.reserve(FrameHeader.byteCount)
        output.commit(FrameHeader.byteCount)
        payload()
        let payloadBytes = output.count - start - FrameHeader.byteCount
        FrameHeader(
            type: .request,
            code: method.rawValue,
            requestID: UInt32(id),
            auxiliary: UInt32(clamping: timeoutMilliseconds),
            payloadLength: payloadBytes
        ).write(to: output.base + start)
        return payloadBytes
    }

    /// Writes the requests queued in this iteration of the event loop, unless the socket is known to be full.
    func flush() {
        flushedCount = appendedCount
        if isOpen && interest == Epoll.readable { write() }
    }

    func write() {
        let bytes = UnsafeRawBufferPointer(rebasing: output.bytes[sentBytes...])
        let sent = tls?.send(bytes, by: loop.workspace.output, transmit) ?? transmit(bytes)
        if sent < 0 && !ClientSockets.isTemporary(errno) { return end(Self.lost(errno)) }
        // A socket that was full accepts bytes only after the peer has read some, so the peer is alive.
        if sent > 0 && interest != Epoll.readable {
            silentSince = Dialer.now
            noteTransfer()
        }
        sentBytes += max(0, sent)
        let rest = output.count - sentBytes
        if rest == 0 {
            output.clear()
            sentBytes = 0
        } else if sentBytes >= rest {
            output.base.copyMemory(from: output.base + sentBytes, byteCount: rest)
            output.truncate(to: rest)
            sentBytes = 0
        }
        wait(for: rest == 0 ? Epoll.readable : Epoll.readable | Epoll.writable)
    }

    func transmit(_ bytes: UnsafeRawBufferPointer) -> Int {
        linux_send(socket, bytes.baseAddress, bytes.count)
    }

    func wait(for events: UInt32) {
        if events == interest { return }
        interest = events
        loop.mailbox.epoll.modify(socket, events: events, token: token)
    }
}
