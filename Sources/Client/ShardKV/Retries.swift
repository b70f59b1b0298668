/// The exponential backoff with which scans, watches and locks retry failed calls.
struct Retries {
    private var count = 0

    /// Sleeps for a random time, but not beyond `end`. The longest possible sleep doubles with each retry, from 20 ms
    /// to 1.3 s.
    /// - Throws: `error` if it is not temporary, or if `end` has passed; CANCELLED if the task is cancelled.
    mutating func pause(after error: ShardKVError, until end: ContinuousClock.Instant?) async throws(ShardKVError) {
        guard error.isTemporary, end.map({ .now < $0 }) ?? true else { throw error }
        let again = ContinuousClock.now + .milliseconds(20 << min(count, 6)) * Double.random(in: 0...1)
        count += 1
        do { try await Task.sleep(until: min(again, end ?? again)) } catch { throw .cancelled }
    }
}

extension ShardKVError {
    package static var cancelled: ShardKVError { ShardKVError(.cancelled, "the call was cancelled") }

    /// Whether no node of the client's cluster has answered, while at least one address led to the wrong server.
    private var isClusterReplaced: Bool {
        replicaFailures.contains(where: \.isWrongPeer)
            && replicaFailures.allSatisfy { $0.code == .unavailable && !$0.isTransient }
    }

    /// Whether a retry may succeed without an operator's intervention.
    var isTemporary: Bool {
        switch code {
        case .unavailable: !isClusterReplaced
        case .deadlineExceeded, .aborted, .notFound, .unknown: true
        case .resourceExhausted: isRetryBudgetExhausted || replicaFailures.last?.isTransient == true
        default: false
        }
    }
}
