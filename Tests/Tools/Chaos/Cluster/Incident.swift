internal import Foundation
internal import KVHistory
internal import KVShardMap
internal import ShardKV
internal import TestCluster

/// The steps of an incident: a fault of a cluster that has run for long.
///
/// In a storm it lasts for its time, like any other fault. In a round of its own it also checks what `status` says, and
/// goes on until the cluster is ready again.
struct Incident {
    private static let failingConnections = "cannot open new connections"

    let fault: Fault
    let cluster: ChaosCluster
    /// In a storm: whether the fault is to go on.
    let lasts: @Sendable () -> Bool

    private var hasOwnRound: Bool { fault.milliseconds == nil }
    private var server: ServerProcess { cluster.server(fault.node) }
    private var recorder: Recorder { cluster.recorder }
    private var person: Operator { Operator(cluster) }

    /// Lets the load meet the present state: in a storm for the rest of the fault's time, otherwise for these seconds.
    private func hold(seconds: Int) async throws {
        if hasOwnRound { try await Task.sleep(for: .seconds(seconds)) } else { try await wait(while: lasts) }
    }

    /// The load goes on meanwhile. A storm waits only after its end.
    private func waitUntilReady() async throws {
        guard hasOwnRound else { return }
        try await cluster.waitUntilReady("at the end of \(fault)")
        if fault.suspects != nil { try await person.checkDiagnosis(of: fault) }
    }

    // MARK: Clocks

    func skipDays(_ random: inout SeededRandom) async throws {
        guard hasOwnRound else {
            while lasts() {
                cluster.calendar.skip(seconds: random.number(3600...4 * ClusterCalendar.daySeconds))
                try await Task.sleep(for: .milliseconds(random.number(300...2000)))
            }
            return
        }
        // The history requires that each of these sessions expires on its day. Together the steps outlast the first
        // certificates.
        let client = try cluster.makeClient(seconds: 5)
        let store = RecordingStore(store: client, caller: "visitor\(fault.seed)", recorder: recorder)
        var open: Set<String> = []
        for step in 1...16 {
            let key = "\(store.caller).\(step)"
            try await store.set(key, key, ttl: .seconds(random.number(1...8) * ClusterCalendar.daySeconds))
            open.insert(key)
            cluster.calendar.skip(
                seconds: random.number(2 * ClusterCalendar.daySeconds...4 * ClusterCalendar.daySeconds)
            )
            try await Task.sleep(for: .milliseconds(500))
            for key in open where try await store.get(key) == nil {
                open.remove(key)
                recorder.count("expired sessions")
            }
        }
        await client.close()
        try await waitUntilReady()
    }

    func invalidateCertificates(_ random: inout SeededRandom) async throws {
        try server.set(.clockOffsetSeconds, to: (random.chance(0.5) ? 400 : -400) * ClusterCalendar.daySeconds)
        try await person.expect(Self.failingConnections)
        try await person.checkDiagnosis(of: fault)
        try await hold(seconds: 4)
        try server.set(.clockOffsetSeconds, to: 0)
        try await waitUntilReady()
    }

    // MARK: Connections

    /// Runs while new connections fail. The node that dies is the only one that may leave a shard.
    func workWithOpenConnections() async throws {
        guard hasOwnRound else { return try await wait(while: lasts) }
        try await person.expect(Self.failingConnections)
        if fault.isWide { try await cluster.stop([fault.node]) }
        try await hold(seconds: 6)
        try await person.checkDiagnosis(of: fault)
        if fault.isWide { try cluster.start([fault.node]) }
    }

    /// Runs while the old connections are dead. The cluster must become ready with new ones.
    func replaceConnections() async throws {
        try await hold(seconds: 6)
        try await waitUntilReady()
    }

    func move(_ random: inout SeededRandom) async throws {
        let nodes = fault.isWide ? cluster.runningNodes : [fault.node]
        if fault.isWide {
            try await cluster.switchOff(nodes, &random)
        } else {
            try await cluster.stop(nodes, by: random.chance(0.5) ? SIGKILL : SIGTERM)
        }
        try await hold(seconds: 1)
        for node in nodes { cluster.base.move(node) }
        try cluster.start(nodes)
        try await waitUntilReady()
    }

    // MARK: Old copies

    func returnAfterTurnover() async throws {
        let sessions = Sessions(cluster: cluster)
        let generation = 1 + recorder.record.faults[fault.kind.rawValue, default: 0]
        func turnOver() async throws {
            try await sessions.turnOver(to: generation, at: cluster.nodes.filter { $0 != fault.node })
            // A tombstone stays for a minute, and must have been committed for some seconds when the sweep comes by.
            for _ in 1...3 {
                cluster.calendar.skip(seconds: 1200)
                try await hold(seconds: 2)
            }
        }
        if fault.isWide {
            try await cluster.pause([fault.node], during: turnOver)
        } else {
            try await cluster.stop([fault.node])
            try await turnOver()
            try cluster.start([fault.node])
        }
        recorder.note("\(fault.node) returns")
        try await waitUntilReady()
        try await sessions.check(generation, at: fault.node)
    }

    func rollBackDisk(_ random: inout SeededRandom) async throws {
        guard server.isUp else { return }
        try await cluster.pause([fault.node], during: server.machine.takeSnapshot)
        // If the node restarts after the snapshot, the registry knows that the disk is too old.
        if random.chance(0.5) {
            try await cluster.stop([fault.node])
            try cluster.start([fault.node])
            try await waitUntilReady()
        }
        try await hold(seconds: 2)
        // A skip would keep the better disks away for over 30 s, which is the fault `betterDiskReturnsLate`.
        cluster.calendar.isHeld = true
        let nodes = fault.isWide ? cluster.runningNodes : [fault.node]
        try await cluster.switchOff(nodes, &random)
        try server.machine.restoreSnapshot()
        try cluster.start(nodes)
        try await waitUntilReady()
    }

    /// Only one of the last two members returns, with a snapshot of its disk. The shards must wait for the other.
    func returnWithBetterDisk(_ random: inout SeededRandom) async throws {
        let better = fault.other
        let third = cluster.nodes.filter { $0 != fault.node && $0 != better }
        try await cluster.stop(third, by: SIGTERM)
        try await eventually("\(third) has left", within: 120) { third.allSatisfy(cluster.views.hasDropped) }
        try await hold(seconds: 3)
        try await cluster.pause([fault.node], during: server.machine.takeSnapshot)
        let client = try cluster.makeClient(seconds: 20)
        let witness = "\(Observer.ignoredPrefix)witness\(fault.seed)"
        try await client.set(witness, "paid")
        try await hold(seconds: 2)

        try await cluster.switchOff([fault.node, better], &random)
        try server.machine.restoreSnapshot()
        try cluster.start([fault.node] + third)
        if try await isMissing(witness, client) { recorder.report(.durability, "the shards resume without \(witness)") }
        try cluster.start([better])
        try await eventually("\(better) is a member again", within: 120) { server.isUp && cluster.views.isWhole }
        try await waitUntilReady()
        if try await client.get(witness) == nil { recorder.report(.durability, "\(witness) has not come back") }
        recorder.count(checked: .durability)
        await client.close()
    }

    /// Whether the key's shard resumes without it. A recovery without a silent node takes up to 50 s.
    private func isMissing(_ key: String, _ client: ShardKVClient) async throws -> Bool {
        let deadline = ContinuousClock.now + .seconds(60)
        while ContinuousClock.now < deadline {
            if let isMissing = try? await client.get(key) == nil { return isMissing }
            try await Task.sleep(for: .seconds(1))
        }
        return false
    }

    // MARK: The registry

    func loseRegistry(_ random: inout SeededRandom) async throws {
        let restores: [Bool] =
            switch fault.kind {
            case .lostRegistry: [false]
            case .restoredRegistry: [true]
            default: [false, true].shuffled(using: &random)
            }
        let rebuildsEachTime = random.chance(0.7)
        if restores.contains(true) { try await takeSnapshotOfEtcd() }
        for (index, isRestored) in restores.enumerated() {
            await cluster.views.stop()
            try await replaceEtcd(bySnapshot: isRestored, &random)
            if hasOwnRound { try await person.expect(Operator.rebuildAdvice) }
            guard rebuildsEachTime || index == restores.count - 1 else { continue }
            try await person.repairRegistry()
            try cluster.views.start()
            try await waitUntilReady()
        }
    }

    private func takeSnapshotOfEtcd() async throws {
        try await cluster.stop([], etcd: cluster.nodes)
        for path in etcdPaths {
            try? FileManager.default.removeItem(atPath: "\(path).snapshot")
            try await copyDirectory(path, to: "\(path).snapshot")
        }
        try cluster.start([], etcd: cluster.nodes)
        // The snapshot must lack some writes. In a storm the other faults cause them.
        guard hasOwnRound else { return try await wait(while: lasts) }
        _ = try await cluster.base.etcd?.leader()
        try await cluster.stop([fault.node])
        try cluster.start([fault.node])
        try await waitUntilReady()
    }

    /// A storm has its own power cuts and moves, so there a wide fault adds none.
    private func replaceEtcd(bySnapshot: Bool, _ random: inout SeededRandom) async throws {
        let nodes = fault.isWide && hasOwnRound ? cluster.nodes : []
        try await cluster.switchOff(nodes, etcd: cluster.nodes, &random)
        for path in etcdPaths {
            try FileManager.default.removeItem(atPath: path)
            if bySnapshot {
                try FileManager.default.moveItem(atPath: "\(path).snapshot", toPath: path)
            } else {
                try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
            }
        }
        recorder.note(bySnapshot ? "etcd is restored from its snapshot" : "etcd is emptied")
        if cluster.scenario.shape.allows(.newAddress) { for node in nodes { cluster.base.move(node) } }
        try cluster.start(nodes, etcd: cluster.nodes)
        if hasOwnRound { _ = try await cluster.base.etcd?.leader() }
    }

    /// The data directories of the members.
    private var etcdPaths: [String] {
        guard let etcd = cluster.base.etcd else { return [] }
        return etcd.names.map(etcd.dataPath)
    }
}
