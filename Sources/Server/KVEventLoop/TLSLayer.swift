internal import Glibc
internal import KVTLS
internal import KVWire

/// TLS between a connection's bytes and its socket. One thread owns it.
final class TLSLayer {
    /// The extra buffer space that a read needs, because TLS records are decrypted whole.
    static let slackBytes = 2 * TLSSession.recordBytes
    /// How many bytes a read may go beyond the current TLS record. It is small, because those bytes may hold many tiny
    /// records, each of which costs time to decrypt.
    private static let aheadBytes = 4096
    static let maxReadBytes = TLSSession.recordBytes + aheadBytes
    /// The most TLS records that are read from one connection before the others get their turn.
    private static let maxRecords = 128
    /// The most plaintext that is encrypted ahead of the socket. This bounds the memory of a client that does not read.
    private static let chunkBytes = 256 << 10
    /// The first byte of a TLS record that carries handshake messages.
    private static let handshakeRecord: UInt8 = 22

    var session: TLSSession
    /// Ciphertext that the socket has not taken.
    private var unsent = ByteQueue()
    /// The size of the plaintext of `unsent`. The caller still has those bytes, and passes them again.
    private var unconfirmedBytes = 0

    /// Where a server notes its clients' certificates, and this connection's entry there.
    private var clients: ClientCertificates?
    private var certificateUse: ClientCertificates.Use?

    /// Whether the last `decrypt` may have left bytes in the socket.
    private(set) var mayHaveMore = false

    private var hasGreeted = false
    private let acceptsPlain: Bool
    /// Whether this first byte from a client indicates plaintext.
    private let isPlainStart: (UInt8) -> Bool

    /// - Parameter port: the listener's application protocol, or nil for ShardKV's own.
    init(
        _ context: TLSContext,
        acceptsPlain: Bool = false,
        port: (any Port)? = nil,
        clients: ClientCertificates? = nil
    ) {
        self.clients = clients
        session = TLSSession(context, isHTTP2: port?.isHTTP2 == true)
        self.acceptsPlain = acceptsPlain
        // A TLS record begins with its type, 20 to 23.
        isPlainStart = port == nil ? { $0 == Preface.bytes.first } : { !(20...23).contains($0) }
    }

    /// Creates the client side of a connection.
    /// - Parameter expectedName: the name that the server's certificate must have.
    init(_ context: TLSContext, expectedName: String) {
        session = TLSSession(context, expectedName: expectedName)
        acceptsPlain = false
        isPlainStart = { _ in false }
    }

    /// Notes the client's certificate. Call it when the handshake has ended, whether it has succeeded or not.
    func noteCertificate() { certificateUse = session.clientCertificate.flatMap { clients?.note($0) } }

    enum Greeting {
        /// The bytes are the connection's first, and begin a TLS handshake.
        case hello
        /// The bytes continue TLS, or are an unknown protocol.
        case secure
        case plain(isAccepted: Bool)
    }

    /// Tells from a client's first bytes whether it speaks TLS.
    func greeting(_ arrived: UnsafeRawBufferPointer) -> Greeting {
        if session.isEstablished { return .secure }
        if !exchange(&hasGreeted, with: true), arrived.first == Self.handshakeRecord { return .hello }
        if session.heldBytes > 0 || arrived.first.map(isPlainStart) != true { return .secure }
        return .plain(isAccepted: acceptsPlain)
    }

    /// Returns a buffer for reading ciphertext, sized so that the plaintext fits into `roomBytes`. The buffer is empty
    /// if no more plaintext fits.
    func readBuffer(in workspace: TLSWorkspace, for roomBytes: Int) -> UnsafeMutableRawBufferPointer {
        let count = min(session.missingBytes + Self.aheadBytes, roomBytes - session.heldBytes, workspace.input.count)
        return UnsafeMutableRawBufferPointer(rebasing: workspace.input[..<max(0, count)])
    }

    /// Decrypts the bytes in `readBuffer`, and keeps reading while the socket has more, up to `maxRecords`. Handshake
    /// messages and alerts for the peer are left in the workspace's output.
    /// - Parameter isFull: whether the read filled its buffer.
    /// - Parameter receive: behaves like `recv`. Its errors are left for the next read to report.
    /// - Returns: the number of plaintext bytes in `room`.
    func decrypt(
        _ arrived: UnsafeRawBufferPointer,
        isFull: Bool,
        into room: UnsafeMutableRawBufferPointer,
        _ workspace: TLSWorkspace,
        _ receive: (UnsafeMutableRawBufferPointer) -> Int
    ) throws(TLSError) -> Int {
        var count = try session.decrypt(arrived, into: room, answer: workspace.output)
        var hasMore = isFull
        var work = session.work
        while hasMore && work < Self.maxRecords && session.isEstablished && !session.isClosed {
            let buffer = readBuffer(in: workspace, for: room.count - count)
            let received = buffer.count < Self.aheadBytes ? 0 : receive(buffer)
            guard received > 0 else { break }
            let more = UnsafeRawBufferPointer(rebasing: buffer[..<received])
            count += try session.decrypt(more, into: .init(rebasing: room[count...]), answer: workspace.output)
            hasMore = received == buffer.count
            work += session.work
        }
        mayHaveMore = hasMore
        return count
    }

    /// The memory of the unsent ciphertext, in bytes.
    var heldBytes: Int { unsent.capacity }

    /// Encrypts and sends, with the semantics of the system's `send`.
    /// - Parameter bytes: must begin with the first byte that the previous call did not confirm.
    /// - Parameter send: writes to the socket, and returns a negative number if that is full or broken.
    /// - Returns: the number of plaintext bytes that are confirmed as sent, or a negative number like `send`.
    func send(
        _ bytes: UnsafeRawBufferPointer,
        by buffer: CipherBuffer,
        _ send: (UnsafeRawBufferPointer) -> Int
    ) -> Int {
        defer { buffer.clear() }
        var done = 0
        while true {
            if !unsent.isEmpty {
                let sent = send(unsent.bytes)
                guard sent >= 0 else { return done > 0 ? done : sent }
                unsent.consume(sent)
                // While ciphertext remains, report at least one byte as unsent, so that the caller calls again.
                let confirmed = unsent.isEmpty ? unconfirmedBytes : min(sent, unconfirmedBytes - 1)
                unconfirmedBytes -= confirmed
                done += confirmed
                if !unsent.isEmpty { return done }
            }
            if done == bytes.count { return done }
            let chunk = bytes[done..<min(bytes.count, done + Self.chunkBytes)]
            buffer.clear()
            do throws(TLSError) { try session.encrypt(UnsafeRawBufferPointer(rebasing: chunk), to: buffer) } catch {
                errno = EPROTO
                return -1
            }
            let sent = send(buffer.bytes)
            if sent == buffer.count {
                done += chunk.count
                continue
            }
            let failure = errno
            unsent.append(UnsafeRawBufferPointer(rebasing: buffer.bytes[max(0, sent)...]))
            unconfirmedBytes = chunk.count
            errno = failure
            return done > 0 || sent >= 0 ? done : sent
        }
    }
}
