internal import KVWire

/// How a client classifies an error.
extension RPCError {
    /// Whether asking another node is pointless, because the request is invalid, cancelled, or not permitted.
    var endsCall: Bool {
        switch code {
        case .invalidArgument, .cancelled, .permissionDenied, .unauthenticated: true
        default: false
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
    /// Returns the delay that the server asked for, plus up to 25 % of jitter. Otherwise it is an exponential backoff
    /// with full jitter, whose limit doubles from 10 ms to 160 ms.
    static func milliseconds(after error: RPCError? = nil, attempt: Int, _ random: RandomSource) -> UInt64 {
        let fraction = random.fraction
        if let error, error.retryAfterMilliseconds > 0 {
            let wish = Double(error.retryAfterMilliseconds)
            return UInt64(wish + wish * (1 - fraction) / 4)
        }
        return max(1, UInt64(Double(10 << min(attempt, 4)) * fraction))
    }
}
