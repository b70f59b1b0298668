internal import KVClient
internal import KVHistory
internal import KVWire

/// Checks that a failover alone leaves no write of the library's client in doubt. Only a timeout, a shard that has lost
/// its memory, or a refusal may.
struct DoubtChecker {
    private let cluster: SimulatedCluster
    /// When the client's clock may have reached the call's timeout.
    private let timeoutAt: UInt64

    /// Make it when the write begins.
    init(_ cluster: SimulatedCluster, timeoutMilliseconds: UInt64) {
        self.cluster = cluster
        timeoutAt = cluster.now + timeoutMilliseconds * 95 / 100 - 1
    }

    func check(_ failure: CallFailure) {
        guard failure.isIndeterminate, let checkers = cluster.checkers else { return }
        checkers.verdict.count(.failedWrites)
        let errors = failure.replicas.map(\.error)
        // A shard forgets a call that is a few seconds old only with its memory, or if a clock is wrong.
        let mayForget =
            !cluster.losses.isEmpty
            || [.clockJump, .clockSkew, .wrongClockAtBoot].contains {
                checkers.ledger.counts[$0] != nil
            }
        // A node that forwards a write in doubt passes a refusal on as UNKNOWN.
        let shortages: [Fault] = [.writeErrors, .fullDisk, .stalledFlushes, .narrowDisk, .littleMemory]
        let mayLackResources = shortages.contains { checkers.ledger.counts[$0] != nil }
        let isRefused = errors.contains {
            $0.code == .resourceExhausted || $0.reason == .wrongClock || mayLackResources && $0.code == .unknown
        }
        let isForgotten = mayForget && errors.contains { $0.reason == .tooOld || $0.code == .unknown }
        if cluster.now >= timeoutAt || isRefused || isForgotten { return }
        checkers.verdict.report(.needlessDoubt, "a write is in doubt before its timeout: \(failure)")
    }
}
