internal import Glibc
internal import KVServerProtocol
internal import Synchronization

/// Asks the kernel whether a FIN or RST has arrived, regardless of any unread bytes that precede it.
final class SocketProbe: ConnectionProbe {
    /// `POLLRDHUP`, which Glibc does not export to Swift. Errors and resets are reported without being requested.
    private static var peerClosedEvent: Int16 { 0x2000 }

    /// Nil once the connection is known to be closed.
    private let socket: Mutex<Int32?>

    init(socket: Int32) { self.socket = Mutex(socket) }

    var isClosed: Bool {
        socket.withLock { socket in
            guard let socket else { return true }
            var request = pollfd(fd: socket, events: Self.peerClosedEvent, revents: 0)
            return poll(&request, 1, 0) > 0
        }
    }

    /// Stops using the socket. Call it before closing the descriptor, which another connection may then reuse.
    @inline(never)
    func markClosed() { socket.withLock { $0 = nil } }
}
