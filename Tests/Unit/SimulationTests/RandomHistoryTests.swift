import Simulation
import Testing

/// Random histories with fixed seeds. `scripts/test.sh simulate` runs many more.
@Suite struct RandomHistoryTests {
    @Test(arguments: 1...8 as ClosedRange<UInt64>) func aHistoryKeepsThePromises(seed: UInt64) {
        let violations = SimulatedHistory(Scenario(seed: seed)).run().findings
        #expect(violations.isEmpty, "\(violations)")
    }

    @Test func aLargerPlannedClusterKeepsThePromises() {
        let violations = SimulatedHistory(Scenario(seed: 5, plannedNodes: 5)).run().findings
        #expect(violations.isEmpty, "\(violations)")
    }

    @Test(arguments: [
        Fault.sendsNothing, .receivesNothing, .unanswered, .brokenLink, .cannotDial, .cannotBeDialled, .messageLoss,
        .flapping, .pausesInTurn, .throttling, .clientCut, .retransmissions, .wrongMTU, .slowFlushes, .stalledFlushes,
    ])
    func theHealthyNodesStayMembersAndAnswer(fault: Fault) {
        var scenario = Scenario(seed: 1, plannedNodes: 3)
        scenario.keepOnly(fault)
        (scenario.load.clients, scenario.load.callersPerClient, scenario.work) = (1, 1, [])
        let report = SimulatedHistory(scenario).run()
        #expect(report.findings.isEmpty, "\(report.findings)")
        #expect(report.faults[fault] == 1 && report.checks[.progress] != nil)
    }

    /// In this history, calls once waited for new connections.
    @Test func theOpenConnectionsAreEnough() {
        var scenario = Scenario(seed: 2041)
        scenario.pauses = scenario.pauses.filter { $0.key == .noNewConnections }
        let report = SimulatedHistory(scenario).run()
        #expect(report.findings.isEmpty, "\(report.findings)")
        #expect(report.faults[.noNewConnections] != nil && report.checks[.progress] != nil)
    }

    /// A node joins after a cut, evicts its copy, and restarts. It took the later commits that it had seen for a proof
    /// that the entry on its disk was committed (R16).
    @Test func commitsAfterACutReportNoLoss() {
        let report = SimulatedHistory(Scenario(seed: 4_026_925_624)).run()
        #expect(report.findings.isEmpty, "\(report.findings)")
        #expect(report.faults[.littleMemory] != nil && report.faults[.powerCut] != nil)
    }

    @Test func aSeedDecidesTheWholeHistory() {
        let history = SimulatedHistory(Scenario(seed: 2), isLogging: true)
        let isRepeated = history.run().events == history.run().events
        #expect(isRepeated)
    }

    @Test func mostHistoriesHaveLocksWatchesCountersAndRedis() {
        let scenarios = (1...3000).map { Scenario(seed: $0) }
        for work in [Scenario.Work.lock, .watch, .counter] {
            #expect(scenarios.count { $0.work.contains(work) } > scenarios.count / 2, "\(work)")
        }
        #expect(scenarios.count(where: \.usesRedis) > scenarios.count / 2)
    }

    @Test func faultsCombineFreelyAndMostHistoriesAreOfTheReferenceCluster() {
        let scenarios = (1...3000).map { Scenario(seed: $0) }
        let reference = scenarios.filter { $0.planning != nil && $0.hasDisks && $0.isDurable }
        #expect(reference.count { $0.reach < .everything } > scenarios.count / 2)
        #expect(reference.contains { $0.shardCount == 256 })
        for fault in Fault.allCases {
            let companions = Set(scenarios.filter { $0.pauses[fault] != nil }.flatMap(\.pauses.keys))
            #expect(companions == Set(Fault.allCases), "\(fault)")
        }
    }
}
