internal import KVHistory
internal import KVShardMap

/// Injects the faults that a scenario has drawn, each at its own rate, until it heals them all.
final class Faults {
    let schedule: FaultSchedule
    let network: NetworkFaults
    let person: SimulatedOperator
    private let processes: ProcessFaults
    private let machines: MachineFaults
    private let intruders: Intruders
    private let cluster: SimulatedCluster
    private let scenario: Scenario
    private var population: SimulatedPopulation?

    /// Make it before the nodes start, because some faults are there from the start.
    init(_ scenario: Scenario, _ cluster: SimulatedCluster, _ checkers: Checkers) {
        (self.scenario, self.cluster) = (scenario, cluster)
        schedule = FaultSchedule(scenario, cluster, checkers.ledger)
        network = NetworkFaults(schedule)
        person = SimulatedOperator(schedule, checkers)
        processes = ProcessFaults(schedule: schedule)
        machines = MachineFaults(schedule: schedule)
        intruders = Intruders(schedule, checkers.verdict)
        if scenario.pauses[.newAddress] != nil { cluster.moves = [:] }
        for fault in scenario.faults where fault.isStanding { injectOnce(fault) }
    }

    func start(_ population: SimulatedPopulation?) {
        self.population = population
        cluster.onMoment = schedule.note
        if let bytes = scenario.thresholds.workingBytes {
            schedule.ledger.noteLackOfWorkingMemory()
            cluster.workingBytes = bytes
        }
        for fault in scenario.faults where !fault.isStanding && fault != .lostHost { plan(fault) }
        if scenario.isFollowed { cluster.steps.once("follow", person.backups.follow) }
    }

    private func plan(_ fault: Fault) {
        let mean = scenario.pauses[fault]!
        let firstPause = 0...min(2 * mean, scenario.milliseconds / (scenario.hasLastingFaults ? 3 : 1))
        let repeats = !scenario.hasLastingFaults && !fault.happensOnce
        let wait: Steps.Wait = { [schedule] number, begin in
            if number == 0 || repeats { schedule.later(number == 0 ? firstPause : mean / 4...2 * mean, begin) }
        }
        cluster.steps.addSeries(fault.rawValue, wait: wait) { [self] done in
            if schedule.isStopped { return }
            // A suspension makes all timers due, so one that came after the next was planned would bring on that one.
            let isAimed = cluster.steps.aside { schedule.random.chance(scenario.aimedShare) }
            if isAimed, fault != .suspension, !fault.happensOnce {
                schedule.aim { self.inject(fault) }
            } else {
                inject(fault)
            }
            done()
        }
    }

    /// Injects a fault that has a fixed place in the history.
    func injectOnce(_ fault: Fault) { cluster.steps.once(fault.rawValue) { inject(fault) } }

    private func inject(_ fault: Fault) {
        cluster.log("FAULT \(fault)")
        schedule.ledger.count(fault)
        switch fault {
        case .crash: processes.crash()
        case .stop: processes.stop(schedule.target())
        case .hang: processes.hang()
        case .killOfAll: processes.killAll()
        case .death: processes.die()
        case .stopsInTurn: processes.stopInTurn()
        case .pausesInTurn: processes.pauseInTurn()
        case .throttling: processes.throttle()
        case .suspension: processes.suspend()
        case .daysPass: processes.skipDays()
        case .returnAfterTurnover: processes.stayAway(whileReplacing: population)
        case .shortStalls: processes.stallBriefly()
        case .costlyRequests: processes.chargeForRequests()
        case .littleMemory: processes.limitMemory()

        case .cutOff: network.cut(sending: true, receiving: true)
        case .sendsNothing: network.cut(sending: true, receiving: false)
        case .receivesNothing: network.cut(sending: false, receiving: true)
        case .cannotDial: network.blockConnections(outgoing: true)
        case .cannotBeDialled: network.blockConnections(outgoing: false)
        case .noNewConnections: network.blockNewConnections()
        case .deadConnections: network.killConnections()
        case .flapping: network.flap()
        case .messageLoss: network.loseMessages()
        case .unanswered: network.holdPackets { packet, node in packet.isAnswer && packet.link.to == node }
        case .wrongMTU: network.holdPackets { packet, node in packet.link.from == node && packet.isLarge }
        case .brokenLink: network.breakLink()
        case .clientCut: network.cutClient()
        case .retransmissions: network.retransmit()
        case .slowLinks: network.slowDown()
        case .partition: network.partition()
        case .badNetwork: network.degradeAll()
        case .slowCopies: network.slowDownCopies()
        case .lateRetries: network.repeatWrites()
        case .lostReports: network.loseReports()
        case .registryOutage: network.disturbRegistry()

        case .powerCut: machines.cutPower()
        case .lostHost: machines.loseHost()
        case .writeErrors: machines.failWrites()
        case .readErrors: machines.failReads()
        case .fullDisk: machines.fillDisk()
        case .slowFlushes: machines.slowFlushes()
        case .stalledFlushes: machines.stallFlushes()
        case .flippedBit: machines.flipBits()
        case .replacedDisk: machines.replaceDisk()
        case .rolledBackDisk: machines.rollBackDisk()
        case .narrowDisk: machines.narrowDisks()
        case .missingVolume: machines.startWithoutVolumes()
        case .clockJump: machines.setClock()
        case .wrongClockAtBoot: machines.bootWithWrongClock()
        case .clockSkew: machines.skewClocks()

        case .restoredRegistry: person.restoreRegistry()
        case .lostRegistry: person.rebuilder.loseRegistry()
        case .mapChange: person.placement.change()
        case .secondProcess: person.startTwice()
        case .hastyRecover: person.giveUpNode()
        case .advisedRecover: person.followAdvice()
        case .maintenance: person.maintain(stop: processes.stop)
        case .backup: person.backups.backUpAndRestore()
        case .newAddress: machines.move(schedule.targets())
        case .stranger: intruders.callAsServer()
        case .hostileToken: intruders.eavesdrop()
        }
    }

    /// All machines lose their power, and start again. One node stays away until the standstill is over.
    func begin(_ outage: Scenario.Outage) {
        var absent = schedule.target()
        var rollBack = {}
        if scenario.standstill?.hasRollback == true, scenario.pauses[.rolledBackDisk] != nil {
            let intact = scenario.nodes.filter { $0 != scenario.victim }.shuffled(using: &schedule.random)
            absent = intact[0]
            rollBack = takeSnapshot(duringMaintenanceOf: intact[1])
        }
        let others = scenario.nodes.filter { $0 != absent }
        cluster.log("outage: \(absent) \(outage)")
        schedule.hold([.cluster]) {}
        cluster.cutPower(outage == .runsCutOff ? others : scenario.nodes)
        rollBack()
        for name in outage == .restartsCutOff ? scenario.nodes : others { cluster.start(name) }
        if outage == .staysDown { schedule.restartLater(absent) } else { network.separate([absent]) }
    }

    /// One node is away until the standstill is over.
    func begin(_ absence: Scenario.Absence) {
        switch absence {
        case .hang: inject(.hang)
        case .cutOff:
            schedule.ledger.count(.cutOff)
            network.cutOffAndHoldPackets()
        case .blockedPorts:
            schedule.ledger.count(.cannotBeDialled)
            network.blockPorts()
        }
    }

    /// Stops a node or its disk, and lets time pass before and after a snapshot of the victim's disk.
    /// - Returns: the function that restores the snapshot.
    private func takeSnapshot(duringMaintenanceOf name: String) -> () -> Void {
        schedule.ledger.count(.rolledBackDisk)
        schedule.hold([.cluster], for: 5 * schedule.lease) {}
        let lags = scenario.standstill?.hasLaggingMember == true
        if lags { cluster.setFlushes(of: name, isHung: true) } else { cluster.exit(name) }
        cluster.run(milliseconds: UInt64(schedule.random.number(1...(lags ? schedule.lease / 4 : 4 * schedule.lease))))
        let restore = machines.takeSnapshot(of: scenario.victim)
        cluster.run(milliseconds: lags ? scenario.leaseMilliseconds / 2 : scenario.leaseMilliseconds)
        return { [cluster] in
            if lags { cluster.setFlushes(of: name, isHung: false) }
            restore()
        }
    }

    /// Lets the cluster heal, so that it takes deletes, and cuts the power when only one disk has those.
    func healAndCutPower() {
        heal()
        _ = cluster.run(atMost: 12 * scenario.leaseMilliseconds) { cluster.map.map(cluster.isSettled) == true }
        cluster.run(milliseconds: scenario.leaseMilliseconds)
        cluster.steps.prepare("last power cut") {
            population?.refill()
            machines.cutPower { population?.logOut(share: 0.6) }
        }
    }

    /// Ends all faults, except that wrong clocks stay wrong.
    func heal() {
        schedule.stop()
        // Healing restarts some nodes, and no promise of progress covers that.
        schedule.ledger.begin([.cluster])
        cluster.log("all is mended")
        (cluster.onMoment, cluster.onClientWrite, cluster.requestCost) = (nil, nil, nil)
        (cluster.onAnsweredWrite, cluster.pageMilliseconds, cluster.registry.brokenLinks) = (nil, nil, [:])
        cluster.mendAll()
        cluster.registry.heal()
        cluster.repairRegistry()
        if !scenario.keepsMemoryLimit { cluster.liftMemoryLimits() }
        cluster.workingBytes = nil
        cluster.hasSlowUpkeep = false
        machines.heal()
        for name in scenario.nodes {
            cluster.processes[name]?.liftLimitOfWorkingMemory()
            cluster.endTwin(name)
            cluster.resume(name)
            cluster.startIfDown(name)
        }
        person.heal()
        cluster.tellNodes()
    }
}
