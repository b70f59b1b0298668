internal import Glibc
package import KVSecurity
internal import KVWire

/// TLS between a connection's bytes and its socket. One thread owns it.
package final class TLSLayer {
    /// Room that a read needs beyond what is asked for: records arrive whole.
    static let slackBytes = 2 * TLSSession.recordBytes
    /// How much is encrypted before the socket has taken it: a client that does not read holds no more.
    private static let chunkBytes = 256 << 10

    @exclusivity(unchecked) package var session: TLSSession
    /// Ciphertext that the socket has not taken.
    @exclusivity(unchecked) private var unsent = ByteQueue()
    /// The bytes for which it stands. Their sender still has them, and shows them again.
    private var unconfirmedBytes = 0

    private let acceptsPlain: Bool
    /// The first byte of a client that speaks no TLS.
    private let plainStart: UInt8?

    /// - Parameter isHTTP2: what is spoken inside of TLS, or without it, is HTTP/2 and not ShardKV's own protocol.
    init(_ context: TLSContext, acceptsPlain: Bool = false, isHTTP2: Bool = false) {
        session = TLSSession(context, isHTTP2: isHTTP2)
        self.acceptsPlain = acceptsPlain
        plainStart = isHTTP2 ? UInt8(ascii: "P") : Preface.bytes.first
    }

    package enum Greeting {
        /// Of TLS, or of nothing that is known.
        case secure
        case plain(isAccepted: Bool)
    }

    /// What a client speaks, by the first bytes that have arrived.
    package func greeting(_ arrived: UnsafeRawBufferPointer) -> Greeting {
        if session.isEstablished || session.heldBytes > 0 || arrived.first != plainStart { return .secure }
        return .plain(isAccepted: acceptsPlain)
    }

    /// The memory of what waits here, in bytes.
    package var heldBytes: Int { unsent.capacity }

    /// Encrypts and sends, as `send` of the system would without TLS.
    /// - Parameter bytes: begin where the last call's ended.
    /// - Parameter send: sends to the socket; negative = it takes nothing now, or is broken.
    /// - Returns: how many of the bytes are done with, which is all of them or too few; negative as `send`.
    package func send(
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
                // The last byte is held back, so that the sender comes again.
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

/// What all encrypted connections of a loop share.
package final class TLSWorkspace {
    /// The most steps of handshakes in a millisecond: each takes about a third of one.
    private static let maxSteps = 2
    private static let warningMilliseconds: UInt64 = 60_000

    /// Where ciphertext is read.
    package let input = UnsafeMutableRawBufferPointer.allocate(byteCount: ServerLoop.bufferBytes, alignment: 64)
    /// Where it is written.
    package let output = CipherBuffer()
    private var millisecond: UInt64 = 0
    private var stepCount = 0
    /// When each failure may be told again.
    private var warnings: [TLSError: UInt64] = [:]

    package init() {}

    deinit { input.deallocate() }

    /// Whether there is time for a step of a handshake; if not, there is in the next millisecond.
    package func takeStep(at now: UInt64) -> Bool {
        if now != millisecond { (millisecond, stepCount) = (now, 0) }
        stepCount += 1
        return stepCount <= Self.maxSteps
    }

    /// Once a minute for each kind of failure.
    package func isWorthWarning(_ error: TLSError, at now: UInt64) -> Bool {
        if let next = warnings[error], now < next { return false }
        warnings[error] = now + Self.warningMilliseconds
        return true
    }
}
