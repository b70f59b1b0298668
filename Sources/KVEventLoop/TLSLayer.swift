internal import Glibc
internal import KVSecurity
internal import KVWire

/// TLS between a connection's bytes and its socket. One thread owns it.
final class TLSLayer {
    /// Room that a read needs beyond what is asked for: records arrive whole.
    static let slackBytes = 2 * TLSSession.recordBytes
    /// How far a read goes beyond the end of the current record. What follows may be many tiny records.
    private static let aheadBytes = 4096
    static let maxReadBytes = TLSSession.recordBytes + aheadBytes
    /// After so many records a turn reads no more.
    private static let maxRecords = 128
    /// How much is encrypted before the socket has taken it: a client that does not read holds no more.
    private static let chunkBytes = 256 << 10

    @exclusivity(unchecked) var session: TLSSession
    /// Ciphertext that the socket has not taken.
    @exclusivity(unchecked) private var unsent = ByteQueue()
    /// The size of the plaintext of `unsent`. The caller still has those bytes, and passes them again.
    private var unconfirmedBytes = 0

    private let acceptsPlain: Bool
    /// Whether a client with this first byte speaks no TLS.
    private let isPlainStart: (UInt8) -> Bool

    /// - Parameter port: the protocol inside of TLS, or without it; nil for ShardKV's own.
    init(_ context: TLSContext, acceptsPlain: Bool = false, port: (any Port)? = nil) {
        session = TLSSession(context, isHTTP2: port?.isHTTP2 == true)
        self.acceptsPlain = acceptsPlain
        // A TLS record begins with its type, 20 to 23.
        isPlainStart = port == nil ? { $0 == Preface.bytes.first } : { !(20...23).contains($0) }
    }

    /// For the side that dials.
    /// - Parameter expectedName: the name that the server's certificate must be for.
    init(_ context: TLSContext, expectedName: String) {
        session = TLSSession(context, expectedName: expectedName)
        acceptsPlain = false
        isPlainStart = { _ in false }
    }

    enum Greeting {
        /// The bytes are TLS, or an unknown protocol.
        case secure
        case plain(isAccepted: Bool)
    }

    /// What a client speaks, by the first bytes that have arrived.
    func greeting(_ arrived: UnsafeRawBufferPointer) -> Greeting {
        if session.isEstablished || session.heldBytes > 0 || arrived.first.map(isPlainStart) != true { return .secure }
        return .plain(isAccepted: acceptsPlain)
    }

    /// Where the next ciphertext is read, if `roomBytes` are free for what it holds. Empty = the room is too small.
    func readBuffer(in workspace: TLSWorkspace, for roomBytes: Int) -> UnsafeMutableRawBufferPointer {
        let count = min(session.missingBytes + Self.aheadBytes, roomBytes - session.heldBytes, workspace.input.count)
        return UnsafeMutableRawBufferPointer(rebasing: workspace.input[..<max(0, count)])
    }

    /// Decrypts what has arrived in `readBuffer`. Reads on while the socket has more, until a turn's work is done.
    /// What TLS itself has to say is in the workspace's output afterwards.
    /// - Parameter isFull: the read has filled its buffer.
    /// - Parameter receive: as `recv` of the system. A failure shows again in the next turn.
    /// - Returns: how many bytes are in `room` now.
    func decrypt(
        _ arrived: UnsafeRawBufferPointer,
        isFull: Bool,
        into room: UnsafeMutableRawBufferPointer,
        _ workspace: TLSWorkspace,
        _ receive: (UnsafeMutableRawBufferPointer) -> Int
    ) throws(TLSError) -> Int {
        var count = try session.decrypt(arrived, into: room, answer: workspace.output)
        var (hasMore, work) = (isFull, session.work)
        while hasMore && work < Self.maxRecords && session.isEstablished && !session.isClosed {
            let buffer = readBuffer(in: workspace, for: room.count - count)
            let received = buffer.count < Self.aheadBytes ? 0 : receive(buffer)
            guard received > 0 else { break }
            let more = UnsafeRawBufferPointer(rebasing: buffer[..<received])
            count += try session.decrypt(more, into: .init(rebasing: room[count...]), answer: workspace.output)
            (hasMore, work) = (received == buffer.count, work + session.work)
        }
        return count
    }

    /// The memory of what waits here, in bytes.
    var heldBytes: Int { unsent.capacity }

    /// Encrypts and sends, as `send` of the system would without TLS.
    /// - Parameter bytes: begin where the last call's ended.
    /// - Parameter send: sends to the socket; negative = it takes nothing now, or is broken.
    /// - Returns: how many of the bytes are done with, which is all of them or too few; negative as `send`.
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
                // Do not confirm the last byte yet, so that the caller calls again.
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
