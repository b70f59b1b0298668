internal import KVCore
internal import KVSecurity

/// What all encrypted connections of a loop share: buffers, and the time and the memory for handshakes.
final class TLSWorkspace {
    /// How much earlier than a new handshake one that has begun may go on, so that it ends soon.
    private static let headStartNanoseconds: UInt64 = 1_000_000
    /// A step that seems longer was interrupted.
    private static let longestStepNanoseconds: UInt64 = 50_000_000
    /// What unfinished handshakes may take, however small the budget: enough for a thousand clients at once.
    private static let leastHandshakeBytes = 64 << 20
    private static let warningMilliseconds: UInt64 = 60_000

    /// Where ciphertext is read.
    let input = UnsafeMutableRawBufferPointer.allocate(byteCount: TLSLayer.maxReadBytes, alignment: 64)
    /// Where it is written.
    let output = CipherBuffer()
    /// When the last step of a handshake began, and when the next one may.
    private var stepBegan = StopwatchTime.zero
    private var nextStep = StopwatchTime.zero
    private let maxHandshakeBytes: Int
    /// The memory of unfinished handshakes, by their connections, and its sum.
    private var handshakes: [UInt64: Int] = [:]
    private var handshakeBytes = 0
    /// When each kind of failure may be logged again.
    private var warnings: [TLSError: LoopTime] = [:]

    /// - Parameter budgetBytes: what the connections of all loops may hold. Handshakes may take a quarter as much.
    init(budgetBytes: Int, loopCount: Int) {
        maxHandshakeBytes = max(Self.leastHandshakeBytes, budgetBytes / 4) / loopCount
    }

    deinit { input.deallocate() }

    /// Whether there is time for a step of a handshake. Handshakes take two thirds of the loop's time at most. They are
    /// timed, not counted, because some key exchanges take twenty times as long as others.
    func mayStep(_ connection: UInt64, at now: StopwatchTime = SteadyClock.stopwatch) -> Bool {
        stepBegan = now
        return now.later(byNanoseconds: handshakes[connection] == nil ? 0 : Self.headStartNanoseconds) >= nextStep
    }

    /// Books a step of a handshake.
    /// - Returns: the connections that have to end, so that the handshakes fit: the oldest others.
    func didStep(_ connection: UInt64, of session: borrowing TLSSession) -> [UInt64] {
        endStep(of: connection)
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

    /// Books the time of a step, and forgets its handshake.
    func endStep(of connection: UInt64, at now: StopwatchTime = SteadyClock.stopwatch) {
        let duration = min(now.nanoseconds(since: stepBegan), Self.longestStepNanoseconds)
        nextStep = max(nextStep, stepBegan).later(byNanoseconds: duration * 3 / 2)
        endHandshake(of: connection)
    }

    /// The connection is gone.
    func endHandshake(of connection: UInt64) {
        handshakeBytes -= handshakes.removeValue(forKey: connection) ?? 0
    }

    /// Once a minute for each kind of failure.
    func isWorthWarning(_ error: TLSError, at now: LoopTime) -> Bool {
        if let next = warnings[error], now < next { return false }
        warnings[error] = now + Self.warningMilliseconds
        return true
    }
}
