internal import Foundation
internal import KVHistory
internal import KVShardMap
internal import Synchronization
internal import TestCluster

/// Injects the faults of a round: those of one category in their order, and all categories at the same time.
final class Injector: Sendable {
    private let cluster: ChaosCluster
    private let round: Round
    private let isOver = Atomic(false)

    init(_ round: Round, into cluster: ChaosCluster) {
        self.round = round
        self.cluster = cluster
    }

    /// Returns after `end()`, or after the round's incident, when everything is undone.
    func run() async throws {
        let start = ContinuousClock.now
        try await withThrowingTaskGroup { group in
            for faults in Dictionary(grouping: round.faults, by: \.kind.category).values {
                group.addTask {
                    defer { if self.round.isIncident, faults[0].kind.isIncident { self.end() } }
                    for fault in faults { try await self.inject(fault, after: start) }
                }
            }
            try await group.waitForAll()
        }
    }

    func end() { isOver.store(true, ordering: .relaxed) }

    private func inject(_ fault: Fault, after start: ContinuousClock.Instant) async throws {
        let lasts: @Sendable () -> Bool = { !self.isOver.load(ordering: .relaxed) }
        try await wait { lasts() && ContinuousClock.now < start + .milliseconds(fault.start) }
        if fault.kind == .powerCutOfAll {
            if cluster.setup.skipsFlushes { _ = try await cluster.status(waitingFor: 2) }
            // These happen even if the storm is late. They prove most just after writes have returned.
            try await cluster.recorder.waitForWrites()
        } else {
            if fault.kind.category == .processes, cluster.scenario.isCareful {
                while lasts(), try await cluster.status(waitingFor: 1).exitCode != 0 {}
            }
            guard lasts() else { return }
        }
        cluster.recorder.note("begin: \(fault)")
        let end = fault.milliseconds.map { ContinuousClock.now + .milliseconds($0) }
        var injection = Injection(fault, into: cluster) { lasts() && end.map { .now < $0 } != false }
        try await injection.run()
        cluster.recorder.note("end: \(fault)")
        cluster.recorder.count(fault: fault.kind)
    }
}

func wait(while condition: () -> Bool) async throws {
    while condition() { try await Task.sleep(for: .milliseconds(20)) }
}

/// Causes one fault, and undoes it.
private struct Injection {
    private let fault: Fault
    private let cluster: ChaosCluster
    /// Whether the fault is to go on.
    private let lasts: @Sendable () -> Bool
    private var random: SeededRandom

    init(_ fault: Fault, into cluster: ChaosCluster, while lasts: @escaping @Sendable () -> Bool) {
        (self.fault, self.cluster, self.lasts) = (fault, cluster, lasts)
        random = SeededRandom(seed: fault.seed)
    }

    private var server: ServerProcess { cluster.server(fault.node) }
    private var incident: Incident { Incident(fault: fault, cluster: cluster, lasts: lasts) }
    /// The node, or all nodes if the fault is wide.
    private var targets: [String] { fault.isWide ? cluster.runningNodes : [fault.node] }
    private var packets: [Packets] { fault.packets(among: cluster.nodes + [ChaosCluster.spare]) }

    mutating func run() async throws {
        switch fault.kind {
        case .kill: try await keepDown(targets.filter { $0 == fault.node || random.chance(0.5) })
        case .cleanStop: try await keepDown([fault.node], by: SIGTERM)
        case .stopsInTurn: try await stopInTurn()
        case .secondProcess: try await server.startSecondProcess { fault.milliseconds == nil || lasts() }
        case .machineDies:
            try await cluster.hosts?.dropping(packets) { try await keepDown([fault.node], etcd: [fault.node]) }
        case .powerCut: try await cutPower(of: [fault.node])
        case .powerCutOfAll: try await cutPower(of: cluster.runningNodes, etcd: fault.isWide ? cluster.nodes : [])
        case .flippedBits, .readErrors, .replacedDisk, .wrongClockAtBoot: try await bootWithFault()

        case .pause: try await cluster.pause(targets, during: hold)
        case .pausesInTurn:
            for node in inTurn {
                try await cluster.pause([node], during: sleep(300...1500))
                try await sleep(100...700)()
            }
        case .shortStalls: try await stall()
        case .throttled:
            let group = try ControlGroup("\(cluster.scenario.seed)", fault.node)
            try group.limit(cores: 0.01)
            try await hold()
            try group.limit(cores: nil)

        case .cutOff, .sendsNothing, .receivesNothing, .bridge, .oneWayLink, .cannotDial, .cannotBeDialled, .loss,
            .losesLargePackets, .sendsNoLargePackets, .clientCut, .refusal:
            try await cluster.hosts?.dropping(packets, during: hold)
        case .flapping:
            while lasts() {
                try await cluster.hosts?.dropping(packets, during: sleep(300...1500))
                try await sleep(100...700)()
            }
        case .slowLink:
            try await cluster.hosts?.limiting(fault.node, toKilobitsPerSecond: random.number(200...4000), during: hold)

        case .fullDisk: try await set(.isFull, to: 1, on: targets)
        case .slowFlushes: try await set(.flushDelayMilliseconds, to: random.number(20...1000), on: targets)
        case .stalledFlushes: try await set(.flushDelayMilliseconds, to: 3_600_000, on: targets)
        case .clockJump: try await set(.clockOffsetSeconds, to: drawClockError(), on: [fault.node])

        case .mapChange where cluster.scenario.shape.series == nil: try await addAndRemoveSpare()
        case .mapChange: try cluster.publishNextMap()
        case .badMap:
            try cluster.spoilMap(isIncomplete: fault.isWide)
            try await hold()
            try cluster.restoreMap()

        case .etcdCut: try await cutEtcd()
        case .etcdPause:
            cluster.base.etcd?.signal(SIGSTOP)
            try await hold()
            cluster.base.etcd?.signal(SIGCONT)
        case .etcdKill: try await keepDown([], etcd: cluster.nodes)
        case .etcdCompaction: _ = await cluster.base.etcd?.compact()

        case .costlyRequests: try await CostlyCaller(cluster: cluster).run(&random, while: lasts)
        case .hostileToken: try await Intruder(cluster).run(&random, while: lasts)

        case .daysPass: try await incident.skipDays(&random)
        case .clockBreaksTLS: try await incident.invalidateCertificates(&random)
        case .noNewConnections: try await cluster.hosts?.dropping(packets, during: incident.workWithOpenConnections)
        case .deadConnections: try await cluster.hosts?.dropping(packets, during: incident.replaceConnections)
        case .returnAfterTurnover: try await incident.returnAfterTurnover()
        case .newAddress: try await incident.move(&random)
        case .rolledBackDisk: try await incident.rollBackDisk(&random)
        case .betterDiskReturnsLate: try await incident.returnWithBetterDisk(&random)
        case .lostRegistry, .restoredRegistry, .registryLostTwice: try await incident.loseRegistry(&random)
        }
    }

    // MARK: Time

    private func hold() async throws { try await wait(while: lasts) }

    /// Returns a function that sleeps for a random number of milliseconds.
    private mutating func sleep(_ range: ClosedRange<Int>) -> () async throws -> Void {
        { [milliseconds = random.number(range)] in try await Task.sleep(for: .milliseconds(milliseconds)) }
    }

    /// The nodes, again and again while the fault lasts.
    private var inTurn: some Sequence<String> {
        let (nodes, lasts) = (cluster.nodes, lasts)
        return (nodes.firstIndex(of: fault.node)!...).lazy.prefix { _ in lasts() }.map { nodes[$0 % nodes.count] }
    }

    // MARK: Processes

    private func keepDown(_ nodes: [String], etcd members: [String] = [], by signal: Int32 = SIGKILL) async throws {
        try await cluster.stop(nodes, etcd: members, by: signal)
        try await hold()
        try cluster.start(nodes, etcd: members)
    }

    private func stopInTurn() async throws {
        for node in inTurn {
            try await cluster.stop([node], by: SIGTERM)
            try cluster.start([node])
            while lasts(), try await cluster.status(waitingFor: 1).exitCode != 0 || !cluster.views.isWhole {}
        }
    }

    private mutating func cutPower(of nodes: [String], etcd members: [String] = []) async throws {
        try await cluster.switchOff(nodes, etcd: members, &random)
        try await hold()
        try cluster.start(nodes, etcd: members)
    }

    private mutating func bootWithFault() async throws {
        let nodes = targets
        try await cluster.switchOff(nodes, &random)
        switch fault.kind {
        case .flippedBits: try server.machine.flipBits(&random)
        case .replacedDisk: try server.machine.replaceDisk()
        case .readErrors: try server.set(.unreadablePage, to: random.number(1...40))
        default: try server.set(.clockOffsetSeconds, to: drawClockError())
        }
        try cluster.start(nodes)
        // The node must meet the fault, even if it is slow to start.
        let deadline = ContinuousClock.now + .seconds(5)
        try await wait { lasts() || !server.isUp && .now < deadline }
        try server.set(fault.kind == .readErrors ? .unreadablePage : .clockOffsetSeconds, to: 0)
    }

    private mutating func stall() async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for node in cluster.nodes {
                group.addTask { [self, seed = random.next()] in
                    var random = SeededRandom(seed: seed)
                    while lasts() {
                        let milliseconds = random.number(20...200)
                        try await cluster.pause([node]) { try await Task.sleep(for: .milliseconds(milliseconds)) }
                        try await Task.sleep(for: .milliseconds(random.number(2 * milliseconds...3 * milliseconds)))
                    }
                }
            }
        }
    }

    // MARK: Disks and clocks

    private func set(_ setting: Machine.Setting, to value: Int, on nodes: [String]) async throws {
        for node in nodes { try cluster.server(node).set(setting, to: value) }
        try await hold()
        for node in nodes { try cluster.server(node).set(setting, to: 0) }
    }

    /// In seconds.
    private mutating func drawClockError() -> Int {
        [2, 90, 3600, 400 * 86_400].randomElement(using: &random)! * (random.chance(0.5) ? 1 : -1)
    }

    // MARK: The map and the registry

    /// `Operator` completes the removal after the storm, which may prevent either command.
    private func addAndRemoveSpare() async throws {
        try cluster.startSpare()
        try await cluster.run(["node", "add", ChaosCluster.spare])
        try await hold()
        try await cluster.run(["node", "remove", ChaosCluster.spare, "--wait", "0"])
    }

    /// No shard can change its members meanwhile, so only the calls that begin five leases later must succeed.
    private mutating func cutEtcd() async throws {
        func packets(of nodes: [String]) -> [Packets] {
            [
                Packets(from: nodes, to: cluster.nodes, condition: "tcp dport \(Etcd.standardPort)"),
                Packets(from: cluster.nodes, to: nodes, condition: "tcp sport \(Etcd.standardPort)"),
            ]
        }
        let (first, others) = (packets(of: [fault.node]), packets(of: cluster.nodes.filter { $0 != fault.node }))
        let headStart = sleep(0...900)
        cluster.recorder.excuseCalls(begunBefore: .max)
        try await cluster.hosts?.dropping(others) {
            try await cluster.hosts?.dropping(first, during: hold)
            try await headStart()
        }
        cluster.recorder.excuseCalls(begunBefore: cluster.recorder.now + 5_000_000)
    }
}
