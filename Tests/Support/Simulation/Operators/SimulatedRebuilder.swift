internal import KVHistory
internal import KVNode
internal import KVRegistry
internal import KVSharding
internal import KVWire

/// Loses the registry, and then runs `shardkv registry rebuild` until that succeeds. All other faults go on meanwhile.
final class SimulatedRebuilder {
    private let schedule: FaultSchedule
    private(set) var isBusy = false
    /// When it last found the registry in need of a rebuild.
    private(set) var lastBusy: UInt64 = 0
    /// The process that runs a rebuild, and when the command gives up on it.
    private var attempt: (process: UInt64, end: UInt64)?
    /// The nodes of which a refusal has said that they lack their disks.
    private var nodesWithoutDisk: Set<String> = []

    private var cluster: SimulatedCluster { schedule.cluster }
    private var lease: UInt64 { schedule.scenario.leaseMilliseconds }

    init(_ schedule: FaultSchedule) { self.schedule = schedule }

    func loseRegistry() {
        let remains = schedule.random.chance(0.5) ? RegistryTable() : cluster.registry.table
        schedule.later(1...4 * schedule.lease) { [self] in
            guard !isBusy, cluster.registry.lost == nil else { return }
            cluster.loseRegistry(leaving: remains, isOldOneReachable: schedule.random.chance(0.4))
            isBusy = true
            schedule.ledger.begin([.cluster])
            lastBusy = cluster.now
            cluster.after(UInt64(schedule.duration() / 2), poll)
        }
    }

    private func poll() {
        if let attempt, cluster.living(attempt.process) == nil || cluster.now > attempt.end { self.attempt = nil }
        if attempt == nil {
            guard cluster.needsRebuild else { return finish() }
            rebuild()
        }
        lastBusy = cluster.now
        cluster.after(lease / 2, poll)
    }

    private func rebuild() {
        let awake = cluster.processes.sorted { $0.key < $1.key }.map(\.value).filter { !$0.isHung }
        let informed = awake.filter(\.node.registryCopy.knowsCluster)
        if informed.isEmpty, schedule.isStopped, awake.count == schedule.scenario.nodes.count { return startOver() }
        // If no node that is left can tell that the backup is stale (R12), the operator empties the registry.
        let entries = cluster.registry.foundEntries
        let noticing = informed.filter { $0.node.registryCopy.standing(of: entries) == .stale }
        guard let process = noticing.max(by: { $0.node.mapEpoch < $1.node.mapEpoch }) else {
            if cluster.registry.wreck != nil { cluster.loseRegistry() }
            return
        }
        attempt = (process.number, cluster.now + 12 * lease)
        // A volume that is only not mounted will come back.
        let lost = nodesWithoutDisk.filter { cluster.unmounted[$0] == nil && cluster.processes[$0] != nil }
        cluster.rebuildRegistry(at: process.name, without: lost.union(giveUpNodes()).sorted()) { [self] result in
            attempt = nil
            guard case .failure(let error) = result, error.message.contains("give that disk up") else {
                return nodesWithoutDisk.removeAll()
            }
            nodesWithoutDisk.formUnion(schedule.scenario.nodes.filter { error.message.contains("--without \($0)") })
        }
    }

    /// Returns the nodes that are gone, or down without a usable disk. Now and then it destroys the disk of one more.
    private func giveUpNodes() -> [String] {
        let (ledger, known) = (schedule.ledger, cluster.registry.table.entries(since: 0).map(\.key))
        let down = schedule.scenario.nodes.filter { cluster.processes[$0] == nil && known.contains("node/\($0)") }
        if let name = down.first, schedule.scenario.reach == .everything || ledger.harmedDisks.isEmpty,
            !schedule.isStopped, schedule.random.chance(0.3)
        {
            cluster.log("the disk of \(name) is lost")
            ledger.noteHarm(toDiskOf: name)
            cluster.replaceDisk(name)
        }
        return down.filter { cluster.disks[$0] == nil || $0 == cluster.lostHost }
    }

    /// No disk is left, so the operator starts a new cluster with the same registry.
    private func startOver() {
        cluster.registry.wreck = nil
        for name in schedule.scenario.nodes { cluster.refuse(name) }
    }

    private func finish() {
        isBusy = false
        schedule.ledger.end([.cluster], aftermath: 3 * lease)
    }
}
