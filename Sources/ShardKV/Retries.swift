/// The pauses of a scan, a watch or a lock, which go on after a call has failed.
struct Retries {
    private var count = 0

    /// Waits for a random part of 20 ms, 40 ms … up to 1.3 s, and not beyond `end`.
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

    /// No node of the client's cluster has answered, but a server that the client refuses has.
    private var isClusterReplaced: Bool {
        replicaFailures.contains(where: \.isWrongPeer)
            && replicaFailures.allSatisfy { $0.code == .unavailable && !$0.isTransient }
    }

    /// The same call may succeed later, without anybody's help.
    var isTemporary: Bool {
        switch code {
        case .unavailable: !isClusterReplaced
        case .deadlineExceeded, .aborted, .notFound, .unknown: true
        case .resourceExhausted: isRetryBudgetExhausted || replicaFailures.last?.isTransient == true
        default: false
        }
    }
}
