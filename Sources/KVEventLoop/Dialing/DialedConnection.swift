internal import CLinux
internal import Glibc
internal import KVCore
internal import KVSecurity
internal import KVWire

/// One connection of a loop to another node. It is always read. No request leaves before the node has proved who it
/// is.
final class DialedConnection {
    private enum Phase {
        case resolving
        case connecting
        /// TLS, the preface and HELLO.
        case greeting
        case introducing(fault: (IntroduceResponse) -> RPCError?)
        case open
        case ended
    }

    /// A request that is in `output` or has left. Its index in `slots` is its request id.
    private struct Slot {
        /// Nil = the slot is free, or its request has timed out. Then it stays taken until the answer comes.
        var request: (any DialedRequest)?
        /// How many requests came before it; -1 = the slot is free.
        var order = -1
    }

    /// The precision of timeouts. Many timeouts then need few scans of the slots.
    private static let timeoutGrainMilliseconds: UInt64 = 5
    /// An incomplete frame of this size is a large message.
    private static let largeFrameBytes = 256 << 10
    /// How long a large message may take after its last visible progress: the system's buffers hold some MiB of it.
    private static let transferMilliseconds: UInt64 = 5000
    private static let maxRequests = 1 << 20
    /// The largest frame of a node that has not proved who it is.
    private static let maxGreetingBytes = 64 << 10
    /// How often it reads at most before it judges a timeout.
    private static let maxReadsBeforeTimeout = 256

    let node: String
    let address: Dialer.Address
    let token: UInt64
    private unowned(unsafe) let loop: LoopDialer
    private let lookup: HostLookup
    private let connectDeadline: LoopTime
    @exclusivity(unchecked) private var phase = Phase.resolving
    /// The host's addresses that were not tried yet, and whether all others have refused.
    private var untried: [[UInt8]] = []
    private var isRefused = true
    @exclusivity(unchecked) private var socket: Int32 = -1
    @exclusivity(unchecked) private var interest = Epoll.writable
    @exclusivity(unchecked) private var tls: TLSLayer?
    @exclusivity(unchecked) private var maxPayloadBytes = 0
    /// It takes no more requests, and ends when the last one is answered.
    @exclusivity(unchecked) private var isRetired = false

    /// Requests that wait until the connection is open.
    private var waiting: [any DialedRequest] = []
    @exclusivity(unchecked) private var slots: [Slot] = []
    @exclusivity(unchecked) private var freeSlots: [Int] = []
    /// How many slots have a request.
    @exclusivity(unchecked) private var pendingCount = 0
    /// How many requests were put into `output`, and how many of them may have left.
    @exclusivity(unchecked) private var appendedCount = 0
    @exclusivity(unchecked) private var flushedCount = 0
    private let output = OutputBuffer(capacity: 64 << 10)
    /// The bytes at the start of `output` that the socket has taken.
    @exclusivity(unchecked) private var sentBytes = 0
    /// The start of an incomplete frame.
    @exclusivity(unchecked) private var input = ByteQueue()
    /// Since when an answer is due and no bytes have moved; nil = none is due.
    @exclusivity(unchecked) private var silentSince: LoopTime?
    /// No request times out before this time, because a large message is moving.
    @exclusivity(unchecked) private var transferEndsAt = LoopTime.zero

    init(to node: String, at address: Dialer.Address, token: UInt64, loop: LoopDialer) {
        self.node = node
        self.address = address
        self.token = token
        self.loop = loop
        lookup = HostLookup(address, waking: loop.mailbox)
        connectDeadline = Dialer.now + loop.shared.options.connectTimeoutMilliseconds
        loop.planTimeout(at: connectDeadline)
    }

    deinit { if socket >= 0 { close(socket) } }

    private var isOpen: Bool { if case .open = phase { true } else { false } }
    private var isEnded: Bool { if case .ended = phase { true } else { false } }

    // MARK: Connecting

    /// Begins to connect.
    /// - Returns: false = the host's addresses are not known yet; call again.
    func connect() -> Bool {
        guard case .resolving = phase else { return true }
        guard let addresses = lookup.addresses else { return false }
        phase = .connecting
        untried = addresses
        if addresses.isEmpty { end(unreachable("the host name is not known")) } else { tryNextAddress() }
        return true
    }

    private func tryNextAddress() {
        let failure = untried.removeFirst().withUnsafeBytes { bytes in
            let target = bytes.baseAddress!.assumingMemoryBound(to: sockaddr.self)
            let type = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
            socket = Glibc.socket(Int32(target.pointee.sa_family), type, 0)
            if socket < 0 { return errno }
            Listener.setConnectionOptions(socket)
            return Glibc.connect(socket, target, socklen_t(bytes.count)) == 0 ? EINPROGRESS : errno
        }
        guard failure == EINPROGRESS else { return connectFailed(failure) }
        loop.mailbox.epoll.add(socket, events: interest, token: token)
    }

    private func connectFailed(_ failure: Int32) {
        closeSocket()
        isRefused = isRefused && failure == ECONNREFUSED
        guard untried.isEmpty else { return tryNextAddress() }
        end(unreachable(String(cString: strerror(failure)), reason: isRefused ? .refused : .none))
    }

    private func finishConnecting() {
        var failure: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(socket, SOL_SOCKET, SO_ERROR, &failure, &length)
        guard failure == 0 else { return connectFailed(failure) }
        // If no process listens, the system can connect a socket to itself.
        guard let peer = BoundAddress(ofPeer: socket) else { return }
        guard peer != BoundAddress(of: socket) else { return connectFailed(ECONNREFUSED) }
        phase = .greeting
        wait(for: Epoll.readable)
        guard let credentials = loop.shared.options.credentials else { return sendPreface() }
        let tls = TLSLayer(credentials.context, expectedName: node)
        self.tls = tls
        _ = exchangeTLS { () throws(TLSError) in try tls.session.start(answer: loop.workspace.output) }
    }

    private func sendPreface() {
        Preface.bytes.withUnsafeBytes { output.append($0) }
        write()
    }

    private func greet(_ hello: Hello) throws(RPCError) {
        maxPayloadBytes = hello.maxPayloadBytes
        guard let introduction = try loop.shared.options.welcome(node, hello) else { return open() }
        phase = .introducing(fault: introduction.fault)
        // Without a timeout, so that a busy node does not shed it.
        _ = appendFrame(.introduce, id: 0, timeoutMilliseconds: 0) { introduction.request.append(to: output) }
        write()
    }

    private func open() {
        phase = .open
        loop.noteAttempt(of: self, failure: nil)
        for request in exchange(&waiting, with: []) { send(request) }
    }

    // MARK: Requests

    func send(_ request: any DialedRequest) {
        loop.planTimeout(at: request.deadline)
        guard isOpen else { return waiting.append(request) }
        let now = Dialer.now
        guard now < request.deadline else { return loop.fail(request, Self.notReached) }
        let queuedBytes = output.count - sentBytes
        guard queuedBytes <= loop.shared.options.maxQueuedBytes, !freeSlots.isEmpty || slots.count < Self.maxRequests
        else {
            let message = "\(queuedBytes) bytes wait to be sent, and \(pendingCount) requests for their answers"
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
        if silentSince == nil { silentSince = now }
    }

    /// - Returns: the size of the payload.
    private func appendFrame(_ method: Method, id: Int, timeoutMilliseconds: UInt64, payload: () -> Void) -> Int {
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

    /// Writes the requests of this pass, unless the socket is known to be full.
    func flush() {
        flushedCount = appendedCount
        if isOpen && interest == Epoll.readable { write() }
    }

    private func write() {
        let bytes = UnsafeRawBufferPointer(rebasing: output.bytes[sentBytes...])
        let sent = tls?.send(bytes, by: loop.workspace.output, transmit) ?? transmit(bytes)
        if sent < 0 && !ServerLoop.isTemporary(errno) { return end(Self.lost(errno)) }
        // A full socket takes more only when the node has read some.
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

    private func transmit(_ bytes: UnsafeRawBufferPointer) -> Int {
        linux_send(socket, bytes.baseAddress, bytes.count)
    }

    private func wait(for events: UInt32) {
        if events == interest { return }
        interest = events
        loop.mailbox.epoll.modify(socket, events: events, token: token)
    }

    // MARK: Answers

    func handle(events: UInt32) {
        if case .connecting = phase { return finishConnecting() }
        if events != Epoll.writable { _ = read() }
        if events & Epoll.writable != 0 && interest != Epoll.readable && !isEnded {
            flushedCount = appendedCount
            write()
        }
    }

    /// Reads once, and runs the completions of the answers that are whole.
    /// - Returns: whether bytes have arrived, and the connection goes on.
    private func read() -> Bool {
        guard let count = receive() else { return false }
        let arrived = UnsafeRawBufferPointer(rebasing: loop.input[..<count])
        if input.isEmpty {
            input.append(UnsafeRawBufferPointer(rebasing: arrived[handleFrames(arrived)...]))
        } else {
            if input.room.count < count { input.reserve(2 * (input.count + count)) }
            input.append(arrived)
            input.consume(handleFrames(input.bytes))
        }
        silentSince = pendingCount > 0 ? Dialer.now : nil
        if input.count > Self.largeFrameBytes { noteTransfer() }
        if isRetired && pendingCount == 0 { end(Self.closed) }
        return !isEnded
    }

    /// Puts what has arrived into the loop's buffer.
    /// - Returns: how many bytes are there; nil = nothing has arrived, or the connection has ended.
    private func receive() -> Int? {
        let buffer = tls?.readBuffer(in: loop.workspace, for: loop.input.count) ?? loop.input
        var count = linux_receive(socket, buffer.baseAddress, buffer.count)
        guard count > 0 else {
            if count == 0 { end(Self.closed) } else if !ServerLoop.isTemporary(errno) { end(Self.lost(errno)) }
            return nil
        }
        guard let tls else { return count }
        let wasEstablished = tls.session.isEstablished
        let arrived = UnsafeRawBufferPointer(rebasing: buffer[..<count])
        let isDecrypted = exchangeTLS { () throws(TLSError) in
            count = try tls.decrypt(arrived, isFull: arrived.count == buffer.count, into: loop.input, loop.workspace) {
                linux_receive(socket, $0.baseAddress, $0.count)
            }
        }
        guard isDecrypted else { return nil }
        if !wasEstablished && tls.session.isEstablished { sendPreface() }
        if count == 0 && tls.session.isClosed { end(Self.closed) }
        return isEnded ? nil : count
    }

    /// Runs `step`, and sends the TLS handshake messages or alerts that it made.
    /// - Returns: false = the connection has ended.
    private func exchangeTLS(_ step: () throws(TLSError) -> Void) -> Bool {
        var failure: RPCError?
        do throws(TLSError) { try step() } catch {
            failure = RPCError(.unavailable, "no TLS with \(address): \(error)", reason: .stranger)
        }
        let answer = loop.workspace.output.bytes
        if !answer.isEmpty && transmit(answer) != answer.count { failure = failure ?? Self.closed }
        loop.workspace.output.clear()
        if let failure { end(failure) }
        return failure == nil
    }

    /// - Returns: the number of bytes consumed.
    private func handleFrames(_ bytes: UnsafeRawBufferPointer) -> Int {
        var consumed = 0
        while !isEnded {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[consumed...])
            switch FrameParser.next(rest, maxPayloadBytes: isOpen ? .max : Self.maxGreetingBytes) {
            case .incomplete: return consumed
            case .tooLarge: end(RPCError(.unavailable, "no valid HELLO from \(address)"))
            case .frame(let header, let payload):
                consumed += FrameHeader.byteCount + payload.count
                do throws(RPCError) { try handle(header, payload) } catch { end(error) }
            }
        }
        return bytes.count
    }

    /// - Throws: an `RPCError` that ends the connection.
    private func handle(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(RPCError) {
        switch (FrameType(rawValue: header.type), phase) {
        case (.response, .open):
            let id = Int(header.requestID)
            guard id < slots.count, slots[id].order >= 0 else {
                throw RPCError(.unavailable, "an answer to no request")
            }
            let request = exchange(&slots[id], with: Slot()).request
            freeSlots.append(id)
            guard let request else { return }
            pendingCount -= 1
            request.complete(
                header.code == 0 ? .success(payload) : .failure(RPCError(header: header, payload: payload))
            )
        case (.hello, .greeting):
            guard let hello = try? Hello(decoding: payload) else {
                throw RPCError(.unavailable, "no valid HELLO from \(address)")
            }
            try greet(hello)
        case (.response, .introducing(let fault)):
            guard header.code == 0, let response = try? IntroduceResponse(decoding: payload) else {
                let cause = RPCError(header: header, payload: payload)
                throw RPCError(.unavailable, "refused: \(cause.message)", reason: .stranger)
            }
            if let fault = fault(response) { throw fault }
            open()
        case (.goAway, _):
            let cause = RPCError(header: header, payload: payload)
            // A server that speaks TLS or another protocol will refuse the next attempt too.
            let reason: Reason = cause.code == .invalidArgument && !isOpen ? .stranger : .draining
            retire(RPCError(.unavailable, "the node ends the connection: \(cause.message)", reason: reason))
        default: break
        }
    }

    // MARK: Timeouts, and the end

    /// Fails the requests that have timed out. It reads first, because this process may have stalled, and not the peer.
    func expire(now: LoopTime) {
        guard nextDeadline <= now else { return loop.planTimeout(at: nextDeadline) }
        if case .connecting = phase { finishConnecting() }
        switch phase {
        case .resolving, .connecting, .ended: break
        case .greeting, .introducing, .open: _ = (0..<Self.maxReadsBeforeTimeout).allSatisfy { _ in read() }
        }
        if isEnded { return }
        if !isOpen && connectDeadline <= now {
            let timeout = loop.shared.options.connectTimeoutMilliseconds
            return end(RPCError(.unavailable, "no HELLO from \(address) in \(timeout) ms"))
        }
        for request in waiting where request.deadline <= now { loop.fail(request, Self.notReached) }
        waiting.removeAll { $0.deadline <= now }
        let expired = takeRequests { max($0.deadline, transferEndsAt) <= now }
        for (request, _) in expired {
            loop.fail(request, RPCError(.deadlineExceeded, "no answer in time", reason: .indeterminate))
        }
        let silence = loop.shared.options.silenceMilliseconds
        if !expired.isEmpty, let silentSince, silentSince + silence <= now {
            return end(RPCError(.unavailable, "silent for \(silence) ms"))
        }
        if isRetired && pendingCount == 0 { return end(Self.closed) }
        loop.planTimeout(at: max(nextDeadline, now + Self.timeoutGrainMilliseconds))
    }

    /// A large message is on its way, and all requests wait behind it. That is progress, not silence (R8).
    private func noteTransfer() { transferEndsAt = Dialer.now + Self.transferMilliseconds }

    private var nextDeadline: LoopTime {
        guard isOpen else { return waiting.reduce(connectDeadline) { min($0, $1.deadline) } }
        return pendingCount == 0
            ? .max : max(transferEndsAt, slots.reduce(.max) { min($0, $1.request?.deadline ?? .max) })
    }

    /// Takes requests out of their slots, in the order in which they were sent.
    private func takeRequests(where isTaken: (any DialedRequest) -> Bool) -> [(request: any DialedRequest, order: Int)]
    {
        var taken: [(request: any DialedRequest, order: Int)] = []
        for id in slots.indices {
            guard let request = slots[id].request, isTaken(request) else { continue }
            slots[id].request = nil
            taken.append((request, slots[id].order))
        }
        pendingCount -= taken.count
        return taken.sorted { $0.order < $1.order }
    }

    /// Takes no more requests, and ends when those that it has are answered.
    func retire(_ error: RPCError) {
        isRetired = true
        loop.stopUsing(self)
        if pendingCount == 0 { end(error) }
    }

    /// Closes the socket, and fails all requests.
    private func end(_ error: RPCError) {
        if isEnded { return }
        if !isOpen { loop.noteAttempt(of: self, failure: error) }
        phase = .ended
        closeSocket()
        var lost = error
        lost.reason = .indeterminate
        lost.message += "; the request may or may not have been executed"
        for (request, order) in takeRequests(where: { _ in true }) {
            loop.fail(request, order < flushedCount ? lost : error)
        }
        for request in exchange(&waiting, with: []) { loop.fail(request, error) }
        loop.forget(self)
    }

    private func closeSocket() {
        guard socket >= 0 else { return }
        loop.mailbox.epoll.remove(socket)
        close(exchange(&socket, with: -1))
    }

    private func unreachable(_ why: String, reason: Reason = .none) -> RPCError {
        RPCError(.unavailable, "\(address) cannot be reached: \(why)", reason: reason)
    }

    private static func lost(_ failure: Int32) -> RPCError {
        RPCError(.unavailable, "the connection was lost: \(String(cString: strerror(failure)))")
    }

    private static let closed = RPCError(.unavailable, "the connection was closed")
    private static let notReached = RPCError(.deadlineExceeded, "not reached in time")
}
