import Foundation
import TestCluster
import Testing

/// The tests of real processes, one after the other: they share two cores, and each is to see its own cluster only.
@Suite(.serialized)
enum ProcessTests {}

extension ProcessTests {
    /// Thousands of commands run in one process of tests.
    @Test static func aCommandLeavesNoFileOpen() async throws {
        let openCount = { try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count }
        let before = try openCount()
        for _ in 0..<100 { #expect(try await RunningProcess([], executable: "false").finish().exitCode == 1) }
        #expect(try openCount() < before + 100)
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
