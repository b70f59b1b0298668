internal import CLinux
internal import Glibc
internal import KVCore
internal import KVMetadata
internal import KVTLS
internal import KVWire

/// Reads the socket, and handles the frames.
extension DialedConnection {
    /// The frame size limit until the peer has authenticated.
    private static let maxGreetingBytes = 64 << 10
    /// A frame of this size counts as a bulk transfer, whose progress postpones timeouts.
    private static let largeFrameBytes = 256 << 10

    func handle(events: UInt32) {
        if case .connecting = phase { return finishConnecting() }
        if events != Epoll.writable { _ = read() }
        if events & Epoll.writable != 0 && interest != Epoll.readable && !isEnded {
            flushedCount = appendedCount
            write()
        }
    }

    /// Reads once, and runs the completion of each complete response.
    /// - Returns: whether bytes have arrived and the connection is still open.
    func read() -> Bool {
        guard let count = receive() else { return false }
        let arrived = UnsafeRawBufferPointer(rebasing: loop.input[..<count])
        if input.isEmpty {
            input.append(UnsafeRawBufferPointer(rebasing: arrived[handleFrames(arrived)...]))
        } else {
            if input.room.count < count { input.reserve(2 * (input.count + count)) }
            input.append(arrived)
            input.consume(handleFrames(input.bytes))
        }
        silentSince = pendingCount > 0 || !isOpen ? Dialer.now : nil
        if input.count > Self.largeFrameBytes { noteTransfer() }
        if isRetired && pendingCount == 0 { resumeOrEnd() }
        return !isEnded
    }

    /// Reads from the socket into the loop's shared buffer.
    /// - Returns: the number of bytes, or nil if nothing has arrived or the connection was closed.
    private func receive() -> Int? {
        let buffer = tls?.readBuffer(in: loop.workspace, for: loop.input.count) ?? loop.input
        var count = linux_receive(socket, buffer.baseAddress, buffer.count)
        guard count > 0 else {
            if count == 0 { end(Self.closed) } else if !ClientSockets.isTemporary(errno) { end(Self.lost(errno)) }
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
    /// - Returns: false if TLS failed, in which case the connection is closed.
    func exchangeTLS(_ step: () throws(TLSError) -> Void) -> Bool {
        var failure: RPCError?
        do throws(TLSError) { try step() } catch {
            failure = RPCError(.unavailable, "TLS with \(address) failed: \(error)", reason: .wrongPeer)
        }
        let answer = loop.workspace.output.bytes
        if !answer.isEmpty && transmit(answer) != answer.count { failure = failure ?? Self.closed }
        loop.workspace.output.clear()
        if let failure { end(failure) }
        return failure == nil
    }

    /// Handles the complete frames in `bytes`, and returns the number of bytes consumed.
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

    /// Handles one frame. If it throws, the caller closes the connection with that error.
    private func handle(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(RPCError) {
        switch (FrameType(rawValue: header.type), phase) {
        case (.response, .open):
            let id = Int(header.requestID)
            guard id < slots.count, slots[id].order >= 0 else {
                throw RPCError(.unavailable, "received a response that matches no request")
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
                throw RPCError(.unavailable, "refused: \(cause.message)", reason: .wrongPeer)
            }
            if let fault = fault(response) { throw fault }
            open()
        case (.goAway, _):
            let cause = RPCError(header: header, payload: payload)
            // Report a refused handshake as `wrongPeer`: a server that expects TLS or another protocol will refuse the
            // next attempt too.
            let reason: Reason = cause.code == .invalidArgument && !isOpen ? .wrongPeer : .draining
            retire(RPCError(.unavailable, "the node closed the connection: \(cause.message)", reason: reason))
        default: break
        }
    }
}
