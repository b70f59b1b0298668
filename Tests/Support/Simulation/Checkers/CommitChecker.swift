internal import KVCore
internal import KVMetadata
internal import KVNode
internal import KVShardMap

/// Checks that an entry is committed soon after enough members have flushed it (S3), also if no other write follows. It
/// needs only a primary that reaches those members, and so applies under more faults than `ProgressChecker` does.
final class CommitChecker {
    private struct Wait {
        let view: UInt64
        let commit: Version
        /// By the time that the machines were awake.
        let since: UInt64
    }

    /// A primary asks for a missing report after 100 ms. The rest is for stalls, and for an AppendEntries request that
    /// times out.
    private static let longestWait: UInt64 = 1200
    private static let period: UInt64 = 50

    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    private var waits: [Int: Wait] = [:]

    init(_ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict) {
        (self.cluster, self.ledger, self.verdict) = (cluster, ledger, verdict)
    }

    func start() {
        cluster.after(Self.period) { [self] in
            for shard in 1...cluster.identity.shardCount { check(shard) }
            start()
        }
    }

    private func check(_ shard: Int) {
        let earlier = waits.removeValue(forKey: shard)
        guard let view = cluster.views[shard], let primary = view.primary,
            let own = replica(of: shard, at: primary, in: view), own.mayCommit
        else { return }
        // The entries of earlier views commit with this view's no-op entry.
        let settled = max(own.commit, Version(view: view.number, count: 0))
        guard own.replicated > settled else { return }
        let wait =
            earlier.flatMap { $0.view == view.number && $0.commit == own.commit ? $0 : nil }
            ?? Wait(view: view.number, commit: own.commit, since: cluster.awake)
        let flushed = view.members.filter { member in
            replica(of: shard, at: member, in: view)?.flushed ?? .none > settled
                && ledger.areConnected(primary.node, member.node, since: wait.since)
        }
        guard flushed.count >= view.flushQuorum else { return }
        waits[shard] = wait
        guard cluster.awake > wait.since + Self.longestWait else { return }
        let text =
            "shard \(shard) commits nothing after \(own.commit.place), though \(flushed.map(\.node)) have flushed"
        verdict.report(.lateCommit, text)
    }

    /// The member's replica, if its process is running and has adopted the view.
    private func replica(of shard: Int, at member: ShardView.Replica, in view: ShardView) -> ObservedReplica? {
        guard let process = cluster.living(member.process), !process.isHung else { return nil }
        let replica = process.node.observedReplica(of: shard)
        return replica.view == view.number ? replica : nil
    }
}
