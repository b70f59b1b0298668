internal import KVAdmin
internal import KVHistory
internal import KVNode
internal import KVRegistry
internal import KVShardMap
internal import KVWire

/// Loses the registry, and then runs `shardkv registry rebuild` until that succeeds. All other faults go on meanwhile.
final class SimulatedRebuilder {
    private let schedule: FaultSchedule
    private let console: SimulatedConsole
    private(set) var isBusy = false
    /// When it last found the registry in need of a rebuild.
    private(set) var lastBusy: UInt64 = 0
    private var attempt: SimulatedTask?
    /// The nodes of which a refusal has said that they lack their disks.
    private var nodesWithoutDisk: Set<String> = []

    private var cluster: SimulatedCluster { schedule.cluster }
    private var lease: UInt64 { schedule.scenario.leaseMilliseconds }

    init(_ schedule: FaultSchedule, _ console: SimulatedConsole) {
        self.schedule = schedule
        self.console = console
    }

    func loseRegistry() {
        let remains = schedule.random.chance(0.5) ? RegistryTable() : cluster.registry.table
        schedule.later(1...4 * schedule.lease) { [self] in
            // If a backup has been restored, it is now all that is left.
            if cluster.registry.lost != nil { return lose(leaving: cluster.registry.table) }
            lose(leaving: remains, isOldOneReachable: !isBusy && schedule.random.chance(0.4))
        }
    }

    /// The registry may be lost again before, during or just after its rebuild.
    func lose(leaving remains: RegistryTable, isOldOneReachable: Bool = false) {
        cluster.loseRegistry(leaving: remains, isOldOneReachable: isOldOneReachable)
        if schedule.scenario.pauses[.newAddress] != nil, schedule.random.chance(0.5) {
            MachineFaults(schedule: schedule).move(schedule.targets())
        }
        lastBusy = cluster.now
        if exchange(&isBusy, with: true) { return }
        schedule.ledger.begin([.cluster])
        cluster.after(UInt64(schedule.duration() / 2), poll)
    }

    private func poll() {
        if attempt?.isFinished != false {
            guard cluster.needsRebuild else { return finish() }
            rebuild()
        }
        lastBusy = cluster.now
        cluster.after(lease / 2, poll)
    }

    private func rebuild() {
        let awake = cluster.allProcesses.filter { !$0.isHung }
        let informed = awake.filter(\.registryCopy.knowsCluster)
        if informed.isEmpty, schedule.isStopped, awake.count(where: \.hasReadDisk) == schedule.scenario.nodes.count {
            return startOver()
        }
        // If no node that is left can tell that the backup is stale (R12), the operator empties the registry.
        let entries = cluster.registry.foundEntries
        let noticing = informed.filter { $0.hasNode && $0.registryCopy.standing(of: entries) == .stale }
        guard let process = noticing.max(by: { $0.node.mapEpoch < $1.node.mapEpoch }) else {
            if cluster.registry.wreck != nil { cluster.loseRegistry() }
            return
        }
        // A volume that is only not mounted will come back.
        let lost = nodesWithoutDisk.filter { cluster.unmounted[$0] == nil && !cluster.isDown($0) }
        let without = lost.union(giveUpNodes()).sorted()
        cluster.nodesNamedInRebuilds.formUnion(without)
        let (node, previews) = (schedule.random.chance(0.5) ? process.name : nil, schedule.random.chance(0.3))
        attempt = console.run("registry rebuild --without \(without)", node: node) { [self] _, nodes in
            do throws(AdminFailure) {
                let rebuild = try await RegistryRebuild(without: without, nodes)
                if previews { _ = try await nodes.preview(rebuild.preview) }
                _ = try await rebuild.run()
                nodesWithoutDisk = []
            } catch {
                let words = error.message.split { !$0.isLetter && !$0.isNumber }.map(String.init)
                let named = schedule.scenario.nodes.filter { words.contains(["without", $0]) }
                let silent = schedule.scenario.nodes.filter { words.contains($0) && waitsWithEmptyDisk($0) }
                let lost =
                    error.message.contains("abandon that disk")
                    ? named : error.message.contains("gets no response") ? silent : []
                nodesWithoutDisk = lost.isEmpty ? [] : nodesWithoutDisk.union(lost)
                throw error
            }
        }
    }

    /// Such a node opens no port before the rebuild, and says so in its log.
    private func waitsWithEmptyDisk(_ name: String) -> Bool {
        cluster.starting[name]?.remembered.knowsCluster == false
    }

    /// Returns the nodes that are gone, or down without a usable disk. Now and then it destroys the disk of one more.
    private func giveUpNodes() -> [String] {
        let (ledger, known) = (schedule.ledger, cluster.registry.table.entries(since: 0).map(\.key))
        let down = schedule.scenario.nodes.filter { cluster.isDown($0) && known.contains("node/\($0)") }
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
