/// Decides whether the server at the other end of a connection is still there. It does no I/O.
///
/// Only the server's activity proves that: bytes that it sends, or room that it makes in a full socket. Silence is
/// counted in checks and not in time, because this process may have been suspended, and have read nothing meanwhile.
struct Liveness {
    enum Step {
        /// No answer is due. The checks end until `sent` asks for them again.
        case rest
        case wait
        case ping
        /// The answer to the PING is late.
        case suspect
        /// The server has not answered the PING in time.
        case giveUp
    }

    /// The number of checks without a sign of life after which the server counts as gone.
    static let maxSilentChecks = 6
    private static let pingCheck = 2

    /// Whether a call has timed out or was cancelled since the last sign of life.
    var hasAbandonedCall = false
    private(set) var isAnswerDue = false
    private var isChecking = false
    private var silentChecks = 0
    /// The number of bytes that the socket had taken at the last check, if it was full then.
    private var blockedAt: UInt64?

    /// Notes that bytes were passed to the socket. Returns whether the caller must begin the periodic checks.
    mutating func sent() -> Bool {
        isAnswerDue = true
        return !exchange(&isChecking, with: true)
    }

    mutating func heard(isAnswerDue: Bool) {
        self.isAnswerDue = isAnswerDue
        hasAbandonedCall = false
        silentChecks = 0
    }

    /// - Parameters:
    ///   - written: the number of bytes that the socket has taken so far.
    ///   - isBlocked: whether the socket is too full for the rest.
    mutating func check(written: UInt64, isBlocked: Bool) -> Step {
        if let blockedAt, written > blockedAt { heard(isAnswerDue: true) }
        blockedAt = isBlocked ? written : nil
        guard isAnswerDue else {
            isChecking = false
            blockedAt = nil
            return .rest
        }
        silentChecks += 1
        return switch silentChecks {
        case Self.pingCheck: .ping
        case Self.pingCheck + 1: .suspect
        case Self.maxSilentChecks...: .giveUp
        default: .wait
        }
    }
}
