internal import KVWire

/// How a client classifies an error.
extension RPCError {
    /// Whether asking another node is pointless, because the request is invalid, cancelled, or not permitted, or names
    /// the wrong layout of a Redis database.
    var endsCall: Bool {
        switch code {
        case .invalidArgument, .cancelled, .permissionDenied, .unauthenticated: true
        default: reason.isWrongLayout
        }
    }

    /// Whether another node serves the shard, or soon will. Following a redirect does not count as a retry.
    var isRedirect: Bool {
        switch reason {
        case .notReady, .notHosted, .wrongView: true
        default: false
        }
    }

    /// Whether the node reported a temporary failure.
    package var isTransient: Bool {
        isRedirect || reason == .draining || reason == .overloaded || retryAfterMilliseconds > 0
    }

    /// Whether the node failed to answer, as when it is hung, dead, or cut off.
    package var isSilence: Bool { (code == .deadlineExceeded || code == .unavailable) && !isTransient }

    /// Whether the node is to blame, as opposed to the request or the routing.
    var isFaultOfNode: Bool { isSilence || code == .internal || code == .unknown || reason == .overloaded }

    /// Whether the node may have executed the request despite the error.
    var mayHaveExecuted: Bool { reason == .indeterminate }

    /// Whether the request is known not to have been sent, so that a retry adds no load.
    var isUnsent: Bool { code == .unavailable && !mayHaveExecuted && reason != .overloaded }

    static let noAnswer = RPCError(.deadlineExceeded, "no answer in time")
    static let cancelled = RPCError(.cancelled, "the call was cancelled")
}

/// The backoff before a retry.
enum RetryWait {
    /// The longest backoff after a server's hint, and so the most that the backoff adds to the pause of a failover.
    private static let maxHintedMilliseconds = 100.0

    /// Returns an exponential backoff, whose limit doubles from 10 ms.
    ///
    /// Without a hint from the server, it has full jitter and a limit of 160 ms. With a hint, it is in the upper half
    /// of a limit of 100 ms, and no shorter than the hint plus up to 25 % of jitter.
    static func milliseconds(after error: RPCError? = nil, attempt: Int, _ random: RandomSource) -> UInt64 {
        let fraction = random.fraction
        let limit = Double(10 << min(attempt, 4))
        guard let error, error.retryAfterMilliseconds > 0 else { return max(1, UInt64(limit * fraction)) }
        let hint = Double(error.retryAfterMilliseconds)
        let jitter = 1 - fraction
        let backoff = min(limit, maxHintedMilliseconds) * (1 + jitter) / 2
        return UInt64(max(hint + hint * jitter / 4, backoff))
    }
}
