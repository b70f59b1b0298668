internal import KVCore
internal import KVMembership
internal import KVMetadata
internal import KVNode
internal import KVShardMap

/// Checks that a shard waits at most three leases for replicas that may still answer reads. `LeaseChecker` checks that
/// it waits long enough.
/// - A lone member begins its view within that time after it has adopted it, so that others can join (P3).
/// - A shard whose members have all restarted is recovered within that time, if nothing else is missing (P5).
final class WaitChecker {
    private struct Wait {
        let view: UInt64
        /// The processes that it depends on.
        let processes: [UInt64]
        /// By the time that the machines were awake.
        let since: UInt64
        var isCounted = false
    }

    private static let period: UInt64 = 50

    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    private var waits: [Int: Wait] = [:]

    private var lease: UInt64 { cluster.times.lease }
    /// For the drift of clocks, a stall, some ticks of the timers, and a view's way to the registry.
    private var slack: UInt64 { lease / 2 + 3 * ReplicationTimes.tick }

    init(_ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict) {
        self.cluster = cluster
        self.ledger = ledger
        self.verdict = verdict
    }

    func start() {
        cluster.after(Self.period) { [self] in
            for shard in 1...cluster.identity.shardCount { check(shard) }
            start()
        }
    }

    private func check(_ shard: Int) {
        let earlier = waits.removeValue(forKey: shard)
        guard let view = cluster.views[shard], !view.members.isEmpty else { return }
        let isRecovery = view.members.allSatisfy { cluster.living($0.process) == nil }
        guard let processes = isRecovery ? recoverers(of: shard, in: view) : waitingMember(of: shard, in: view) else {
            return
        }
        let numbers = processes.map(\.number)
        var wait =
            earlier.flatMap { $0.view == view.number && $0.processes == numbers ? $0 : nil }
            ?? Wait(view: view.number, processes: numbers, since: cluster.awake)
        guard areConnected(processes, since: wait.since) else { return }
        let symptom: Finding.Symptom = isRecovery ? .longRecoveryWait : .longLoneWait
        let waited = cluster.awake - wait.since
        if waited > lease, !exchange(&wait.isCounted, with: true) { verdict.count(symptom.promise) }
        waits[shard] = wait
        // The winner of a recovery may also have to outwait a lease from the registry (R7).
        let leases: UInt64 = !isRecovery && view.needsPause ? 6 : 3
        guard waited > leases * lease + slack else { return }
        verdict.report(symptom, "shard \(shard) has waited for \(waited) ms in view \(view.number)")
    }

    /// Returns the view's replicas, if they run, and the only member has adopted the view but not made its no-op entry.
    /// A member that takes over also needs the entries of the joining replicas (S7).
    private func waitingMember(of shard: Int, in view: ShardView) -> [SimulatedProcess]? {
        let processes = view.replicas.compactMap { replica in
            cluster.processes[replica.node].flatMap { $0.number == replica.process && !$0.isHung ? $0 : nil }
        }
        guard view.members.count == 1, processes.count == view.replicas.count else { return nil }
        let replica = processes[0].node.observedReplica(of: shard)
        return replica.view == view.number && replica.last <= Version(view: view.number, count: 0) ? processes : nil
    }

    /// Returns the processes that a recovery may need, or nil if it may be waiting for anything but a lease.
    private func recoverers(of shard: Int, in view: ShardView) -> [SimulatedProcess]? {
        guard cluster.twins.isEmpty, !cluster.hasDisks || haveGoodDisks(shard, view) else { return nil }
        let names = Set(view.replicas.map(\.node) + view.formerNodes + (cluster.map?.members(of: shard) ?? []))
        let processes = names.sorted().compactMap { cluster.processes[$0] }.filter { $0.isRegistered && !$0.isHung }
        let registry = cluster.registry
        guard processes.count == names.count, !names.contains(where: registry.isUnreachable), registry.lost == nil,
            registry.lossProbability == 0, !cluster.needsRebuild,
            max(registry.delayMilliseconds.upperBound, cluster.network.conditions.delayMilliseconds.upperBound) <= 5
        else { return nil }
        return processes
    }

    private func haveGoodDisks(_ shard: Int, _ view: ShardView) -> Bool {
        (ledger.harmedDisks.isEmpty || cluster.checkers?[shard].mustRecover == true) && !ledger.mayLackDisks(in: view)
            && ledger.counts[.slowFlushes] == nil && ledger.counts[.readErrors] == nil
    }

    private func areConnected(_ processes: [SimulatedProcess], since: UInt64) -> Bool {
        processes.allSatisfy { one in
            processes.allSatisfy { one === $0 || ledger.areConnected(one.name, $0.name, since: since) }
        }
    }
}
