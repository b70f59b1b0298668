internal import CLinux
internal import Glibc
internal import KVSecurity
internal import KVServer
internal import KVWire

/// One client: its socket, what that did not take yet, and the protocol's state.
final class Client {
    let socket: Int32
    let http2: HTTP2Connection
    /// In milliseconds of the steady clock.
    let acceptedAt: UInt64
    /// Nil = its bytes are on the socket as they are.
    var tls: TLSLayer?
    private let workspace: TLSWorkspace
    private var unsent = ByteQueue()
    /// Frames wait until the socket has room.
    var hasMore = false
    /// The client broke the protocol: it is closed once it was told.
    var isBroken = false
    /// It was told its last, and is closed once it has left.
    private(set) var isDismissed = false
    /// The epoll events that it is registered for.
    var interest = Epoll.readable
    /// The bytes that came or went since the last look for stalled clients. A new client counts as one that moved.
    private(set) var movedBytes = 1
    /// What the server's budget was charged for it.
    var chargedBytes = 0
    /// The same, as long as it is counted as anonymous; otherwise nil.
    var anonymousBytes: Int?

    /// - Parameter workspace: shared by the clients of a loop.
    init(socket: Int32, http2: HTTP2Connection, tls: TLSLayer?, workspace: TLSWorkspace, acceptedAt: UInt64) {
        self.acceptedAt = acceptedAt
        self.socket = socket
        self.http2 = http2
        self.tls = tls
        self.workspace = workspace
    }

    deinit { close(socket) }

    var hasUnsent: Bool { !unsent.isEmpty }
    var heldBytes: Int { http2.heldBytes + unsent.capacity + (tls?.heldBytes ?? 0) }
    /// What HTTP/2 has to say has to wait.
    var isShakingHands: Bool { tls.map { !$0.session.isEstablished } ?? false }

    /// It leaves its bytes unread, or has yet to say that it speaks HTTP/2, and nothing has moved since the last time.
    func isStalled() -> Bool {
        defer { movedBytes = 0 }
        return isDismissed || movedBytes == 0 && (hasUnsent || !http2.isEstablished)
    }

    /// Returns how many bytes arrived, 0 = none now; nil = the connection has ended.
    func receive(into room: UnsafeMutableRawBufferPointer) -> Int? {
        let count = linux_receive(socket, room.baseAddress, room.count)
        if count > 0 {
            movedBytes += count
            return count
        }
        return count < 0 && Self.isTemporary(errno) ? 0 : nil
    }

    /// Sends `output`, and keeps what the socket does not take. Returns false when the connection has ended.
    func send(_ output: OutputBuffer) -> Bool {
        precondition(unsent.isEmpty, "the bytes before these have yet to leave")
        defer { output.clear() }
        guard let sent = send(output.bytes) else { return false }
        unsent.append(UnsafeRawBufferPointer(rebasing: output.bytes[sent...]))
        return true
    }

    /// Sends what was kept. Returns false when the connection has ended.
    func sendRest() -> Bool {
        guard let sent = send(unsent.bytes) else { return false }
        unsent.consume(sent)
        return true
    }

    private func send(_ bytes: UnsafeRawBufferPointer) -> Int? {
        if bytes.isEmpty { return 0 }
        let count = tls?.send(bytes, by: workspace.output, transmit) ?? transmit(bytes)
        if count > 0 { movedBytes += count }
        return count >= 0 ? count : Self.isTemporary(errno) ? 0 : nil
    }

    /// Sends bytes as they are; as `send` of the system.
    func transmit(_ bytes: UnsafeRawBufferPointer) -> Int {
        linux_send(socket, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
    }

    /// Serves the client no longer. It has time to read these last bytes: a socket that is closed over unread ones is
    /// reset.
    func dismiss(saying bytes: UnsafeRawBufferPointer) {
        isDismissed = true
        hasMore = false
        http2.closeAll()
        _ = transmit(bytes)
        shutdown(socket, Int32(SHUT_WR))
    }

    private static func isTemporary(_ failure: Int32) -> Bool { failure == EAGAIN || failure == EINTR }
}
