internal import KVCore
internal import KVTLS

/// The TLS buffers that all connections of an event loop share, and the loop's memory limit for handshakes.
///
/// A handshake *step* is the processing of the bytes of one read from a client whose handshake is unfinished.
final class TLSWorkspace {
    /// The minimum memory limit for unfinished handshakes. It suffices for a thousand clients at once.
    private static let leastHandshakeBytes = 64 << 20
    private static let warningMilliseconds: UInt64 = 60_000

    /// The buffer for incoming ciphertext.
    let input = UnsafeMutableRawBufferPointer.allocate(byteCount: TLSLayer.maxReadBytes, alignment: 64)
    /// The buffer for outgoing ciphertext.
    let output = CipherBuffer()
    private let maxHandshakeBytes: Int
    /// The memory of unfinished handshakes, by their connections, and its sum.
    private var handshakes: [UInt64: Int] = [:]
    private var handshakeBytes = 0
    /// When each kind of failure may be logged again.
    private var warnings: [TLSError: LoopTime] = [:]

    /// - Parameter budgetBytes: the memory budget of all connections. Handshakes get a separate limit of a quarter of
    ///   this, but at least `leastHandshakeBytes`.
    init(budgetBytes: Int, loopCount: Int) {
        maxHandshakeBytes = max(Self.leastHandshakeBytes, budgetBytes / 4) / loopCount
    }

    deinit { input.deallocate() }

    /// Charges the memory of a handshake step.
    /// - Returns: the connections with the oldest handshakes, which must be closed to stay within the memory limit.
    func didStep(_ connection: UInt64, of session: borrowing TLSSession) -> [UInt64] {
        endHandshake(of: connection)
        if session.isEstablished { return [] }
        var ended: [UInt64] = []
        while handshakeBytes + session.handshakeBytes > maxHandshakeBytes, let oldest = handshakes.keys.min() {
            endHandshake(of: oldest)
            ended.append(oldest)
        }
        handshakes[connection] = session.handshakeBytes
        handshakeBytes += session.handshakeBytes
        return ended
    }

    /// Releases the memory charge of a connection's handshake.
    func endHandshake(of connection: UInt64) {
        handshakeBytes -= handshakes.removeValue(forKey: connection) ?? 0
    }

    /// Limits warnings to one a minute for each kind of failure.
    func isWorthWarning(_ error: TLSError, at now: LoopTime) -> Bool {
        if let next = warnings[error], now < next { return false }
        warnings[error] = now + Self.warningMilliseconds
        return true
    }
}
