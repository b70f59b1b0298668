internal import KVClient
internal import KVHistory
internal import KVNode
internal import KVWire

/// Checks that a failover alone leaves no write of the library's client in doubt. Only its timeout may, or a server
/// that has refused a write of its key during the call, for a reason that the faults explain.
final class DoubtChecker {
    /// A write that has begun.
    struct Write {
        fileprivate let key: [UInt8]
        fileprivate let begin: UInt64
        /// When the client's clock may have reached the call's timeout.
        fileprivate let timeoutAt: UInt64
    }

    /// A recovered shard refuses the calls that begin in the next 10 s, and a call may take some seconds more.
    private static let cutoffMilliseconds: UInt64 = 15_000

    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    /// When a write of each key was last refused in a way that ends its call.
    private var refusals: [[UInt8]: UInt64] = [:]

    init(_ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict) {
        self.cluster = cluster
        self.ledger = ledger
        self.verdict = verdict
    }

    func begin(_ request: some MutationRequest, timeoutMilliseconds: UInt64) -> Write {
        Write(key: request.key, begin: cluster.now, timeoutAt: cluster.now + timeoutMilliseconds * 95 / 100 - 1)
    }

    /// A process has answered a write with an error, to a client or to a node that forwards it.
    func note(_ error: RPCError, to request: some RequestMessage) {
        guard let write = ((request as? any EnvelopedRequest)?.original ?? request) as? any MutationRequest else {
            return
        }
        if isExplained(error, in: cluster.shard(of: write.key)) { refusals[write.key] = cluster.now }
    }

    private func isExplained(_ error: RPCError, in shard: Int) -> Bool {
        switch error.reason {
        case .memoryFull: return true
        case .tooOld:
            // A shard forgets a call that is a few seconds old only with its memory, for lack of working memory, or if
            // a clock is wrong.
            return ledger.lacksWorkingMemory || hasInjected([.clockJump, .clockSkew, .wrongClockAtBoot])
                || cluster.losses.contains {
                    $0.shard == shard && $0.span.end / 1000 + Self.cutoffMilliseconds > cluster.now
                }
        default:
            // A damaged log acknowledges no write until its next checkpoint.
            let shortages: [Fault] = [
                .writeErrors, .fullDisk, .stalledFlushes, .narrowDisk, .flippedBit, .littleMemory,
            ]
            return error.code == .resourceExhausted && (ledger.lacksWorkingMemory || hasInjected(shortages))
        }
    }

    private func hasInjected(_ faults: [Fault]) -> Bool { faults.contains { ledger.counts[$0] != nil } }

    func check(_ failure: CallFailure, of write: Write) {
        guard failure.isIndeterminate else { return }
        verdict.count(.failedWrites)
        if cluster.now >= write.timeoutAt || refusals[write.key] ?? 0 >= write.begin { return }
        verdict.report(.needlessDoubt, "a write is in doubt before its timeout: \(failure)")
    }
}
