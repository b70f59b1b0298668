import TestCluster
import Testing

extension ProcessTests {
    /// A simulated history is decided by its seed alone, not by what differs between processes, as the order of
    /// dictionaries does.
    @Suite struct ReplayTests {
        @Test func sameSeedGivesTheSameHistoryInTwoProcesses() async throws {
            var outputs: [String] = []
            for _ in 0..<2 {
                let arguments = ["--seed", "1", "--histories", "8", "--jobs", "1", "--verbose"]
                let simulation = try RunningProcess(arguments, executable: Binary.built("Simulate"))
                // A debug build computes for over a minute, and shares its cores with other tests.
                let result = try await simulation.finish(within: 900)
                #expect(result.exitCode == 0, "\(result.text)")
                outputs.append(result.text)
            }
            #expect(outputs[0] == outputs[1])
            #expect(outputs[0].contains("serving(shard: 1, view: "))
        }
    }
}
