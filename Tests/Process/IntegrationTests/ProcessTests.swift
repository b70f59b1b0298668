import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

/// The tests of real processes, one after the other: they share two cores, and each is to see its own cluster only.
@Suite(.serialized, .sharedCluster, .requiresEtcd)
enum ProcessTests {}

extension ProcessTests {
    /// Thousands of commands run in one process of tests.
    @Test static func aCommandLeavesNoFileOpen() async throws {
        let openCount = { try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count }
        let before = try openCount()
        for _ in 0..<100 { #expect(try await RunningProcess([], executable: "false").finish().exitCode == 1) }
        #expect(try openCount() < before + 100)
    }

    @Test static func aReadinessTimeoutReportsTheStatusAndTheLogs() async throws {
        let cluster = try await Cluster.unstarted(.mapFile([[1, 2]]))
        try cluster.start("n1")
        try await eventually("n1 logs a line") { cluster.logs.contains("\n") }
        let logs = cluster.logs
        let error = try await #require(throws: HarnessError.self) { try await cluster.waitReady(seconds: 1) }
        #expect(error.description.contains("not answer"))
        #expect(error.description.contains(logs))
    }

    @Test static func slowPollsDoNotProlongAWait() async throws {
        var polls = 0
        await #expect(throws: HarnessError.self) {
            try await eventually("nothing", within: 0.1) {
                polls += 1
                try await Task.sleep(for: .milliseconds(100))
                return false
            }
        }
        #expect(polls <= 2)
    }
}
