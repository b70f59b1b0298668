import Simulation
import TestTiers
import Testing

/// Random histories with fixed seeds. `scripts/test.sh simulate` runs many more.
@Suite(.slow) struct RandomHistoryTests {
    @Test(arguments: 1...8 as ClosedRange<UInt64>) func aHistoryKeepsThePromises(seed: UInt64) {
        let violations = SimulatedHistory(Scenario(seed: seed)).run().findings
        #expect(violations.isEmpty, "\(violations)")
    }

    /// The shard has too few members to commit its deletes for over four leases, and refuses a write right afterwards.
    @Test func uncommittedDeletesNeedNotFreeMemory() {
        let violations = SimulatedHistory(Scenario(seed: 2_260_918_678)).run().findings
        #expect(violations.isEmpty, "\(violations)")
    }

    @Test func aLargerPlannedClusterKeepsThePromises() {
        let violations = SimulatedHistory(Scenario(seed: 5, plannedNodes: 5)).run().findings
        #expect(violations.isEmpty, "\(violations)")
    }

    @Test(arguments: [
        Fault.sendsNothing, .receivesNothing, .unanswered, .brokenLink, .cannotDial, .cannotBeDialled, .messageLoss,
        .flapping, .pausesInTurn, .throttling, .clientCut, .retransmissions, .wrongMTU, .slowFlushes, .stalledFlushes,
        .noNewConnections,
    ])
    func theHealthyNodesStayMembersAndAnswer(fault: Fault) {
        var scenario = Scenario(seed: 1, plannedNodes: 3)
        scenario.keepOnly(fault)
        (scenario.load.clients, scenario.load.callersPerClient, scenario.work) = (1, 1, [])
        let report = SimulatedHistory(scenario).run()
        #expect(report.findings.isEmpty, "\(report.findings)")
        #expect(report.faults[fault] == 1 && report.checks[.progress] != nil)
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func aRepairChangesOnlyWhatWasLost(seed: UInt64) {
        let report = SimulatedHistory(Scenario(seed: seed)).runRepairs()
        #expect(report.findings.isEmpty && report.checks[.repairs] ?? 0 > 0, "\(report.findings)")
    }

    /// A suspension makes the timers of all planned steps fire early.
    @Test func aSeedDecidesTheWholeHistoryAndItsTraceReplaysIt() throws {
        let scenarios = (1...3000).lazy.map { Scenario(seed: $0) }
        let scenario = try #require(
            scenarios.first { $0.faults.contains(.suspension) && $0.standstill == nil && $0.shardCount <= 4 }
        )
        let original = SimulatedHistory(scenario, isLogging: true).run()
        let trace = try Trace(original.trace.description)
        let isRepeated = SimulatedHistory(Scenario(trace), isLogging: true).run().events == original.events
        #expect(isRepeated)
        #expect(original.faults[.suspension] != nil && !trace.calls.isEmpty)
    }

    @Test func mostHistoriesHaveLocksWatchesCountersAndRedis() {
        let scenarios = (1...3000).map { Scenario(seed: $0) }
        for work in [Scenario.Work.lock, .watch, .counter] {
            #expect(scenarios.count { $0.work.contains(work) } > scenarios.count / 2, "\(work)")
        }
        #expect(scenarios.count(where: \.usesRedis) > scenarios.count / 2)
    }

    @Test func faultsCombineFreelyAndMostHistoriesAreOfTheReferenceCluster() {
        // The rarest pairs of faults meet in one of about 1,000 scenarios.
        let scenarios = (1...15_000).map { Scenario(seed: $0) }
        let reference = scenarios.filter { $0.planning != nil && $0.hasDisks }
        #expect(reference.count { $0.reach < .everything } > scenarios.count / 2)
        #expect(reference.contains { $0.shardCount == 256 })
        for fault in Fault.allCases {
            let companions = Set(scenarios.filter { $0.pauses[fault] != nil }.flatMap(\.pauses.keys))
            #expect(companions == Set(Fault.allCases), "\(fault)")
        }
    }
}
