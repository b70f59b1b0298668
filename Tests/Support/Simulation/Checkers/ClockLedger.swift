internal import KVHistory
internal import KVMembership
internal import KVMetadata
internal import KVShardMap

/// Decides how late the values of a cluster with disks may expire ("Clocks" in docs/concepts/consistency.md). It goes
/// by the clocks that were set and the heartbeats that were delivered, and asks no server.
///
/// A process is *blind* until a majority of correct clocks has answered it. A blind process cannot tell a long stop
/// from a clock that is ahead, so it must count no time for the stop.
final class ClockLedger {
    private struct Life {
        let node: String
        /// When each node with a correct clock last answered a heartbeat in time.
        var answers: [String: UInt64] = [:]
        /// When a view first named the process, if it was blind then.
        var blindReplicaSince: UInt64?
        var blindUntil: UInt64?
    }

    /// The limits of `ClockVote`, in milliseconds.
    private static let longestRoundTrip: UInt64 = 480
    private static let tolerance: UInt64 = 2500
    /// The error that any machine's clock may have.
    private static let usualError: UInt64 = 20
    private static let unlimited: UInt64 = 1 << 40

    private unowned let cluster: SimulatedCluster
    private var lives: [UInt64: Life] = [:]
    private var nodes: Set<String> = []
    /// The values that were copied from or to a blind process.
    private var copiedBlindly: Set<[UInt8]> = []
    /// The greatest error of a node's clock that is too small to be outvoted.
    private var smallError: UInt64 = 0

    init(_ cluster: SimulatedCluster) { self.cluster = cluster }

    // MARK: What happened

    func noteStart(of process: UInt64, on node: String) {
        nodes.insert(node)
        lives[process] = Life(node: node)
        noteAnswer(of: node, to: process, after: 0)
    }

    func noteAnswer(of node: String, to process: UInt64, after milliseconds: UInt64) {
        if error(of: node) <= Self.tolerance { smallError = max(smallError, error(of: node)) }
        guard var life = lives[process], life.blindUntil == nil, milliseconds <= Self.longestRoundTrip else { return }
        for name in [node, life.node] { life.answers[name] = error(of: name) <= Self.usualError ? cluster.now : nil }
        let recent = life.answers.values.count { cluster.now <= $0 + 2 * cluster.times.lease }
        if 2 * recent > nodes.count { life.blindUntil = cluster.now }
        lives[process] = life
    }

    func note(_ view: ShardView) {
        for process in view.replicas.map(\.process) where isBlind(process) && lives[process]?.blindReplicaSince == nil {
            lives[process]?.blindReplicaSince = cluster.now
        }
    }

    func isBlind(_ process: UInt64) -> Bool { lives[process]?.blindUntil == nil }

    func noteBlindCopy(of value: [UInt8]) { copiedBlindly.insert(value) }

    private func error(of node: String) -> UInt64 { cluster.clocks[node]?.offset.magnitude ?? 0 }

    // MARK: What is allowed

    /// The milliseconds by which any value may be late. Each restart converts its deadline from one agreed time to
    /// another, and beside a wrong clock each of those is known only up to a round trip and the small errors.
    func lateness(by ledger: FaultLedger) -> UInt64 {
        if ledger.wrongClocks.isEmpty { return 0 }
        // A wrong majority is believed.
        guard ledger.hasCorrectClocks else { return Self.unlimited }
        return UInt64(lives.count - nodes.count) * 2 * (Self.longestRoundTrip + smallError)
    }

    /// The milliseconds by which blind replicas may delay the expiry of a written value.
    func lateness(of write: Operation) -> UInt64 {
        guard let value = write.value, write.ttlMilliseconds > 0, write.outcome == .done else { return 0 }
        if copiedBlindly.contains(value) { return Self.unlimited }
        let (begin, end) = (write.span.begin / 1000, write.span.end / 1000)
        // The correction takes a millisecond for each shard, and the process may stall meanwhile.
        let correction = cluster.times.lease + UInt64(cluster.identity.shardCount)
        return lives.reduce(0) { most, entry in
            guard let since = entry.value.blindReplicaSince else { return most }
            let exit = cluster.ends[entry.key].map { $0 / 1000 }
            let until = entry.value.blindUntil ?? exit ?? cluster.now
            if begin > until { return most }
            // No later process can tell at what time a blind one has written the value.
            if end >= since, exit != nil { return Self.unlimited }
            return max(most, (until + correction) - min(until + correction, end + write.ttlMilliseconds))
        }
    }
}
