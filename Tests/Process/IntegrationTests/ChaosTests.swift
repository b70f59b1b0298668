import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Short runs of chaos on real processes; scripts/test.sh chaos makes long ones.
    @Suite(.serialized)
    struct ChaosTests {
        @Test(.long)
        func theReferenceClusterKeepsItsPromises() async throws {
            let result = try await chaos("--seconds", "10", "--sieges", "1", "--seed", "5")
            #expect(result.exitCode == 0, "\(result.text) \(result.errors)")
            #expect(result.text.contains("power-cut-of-all 2"), "\(result.text)")
        }

        /// Such a node answers heartbeats and takes new connections, so only its AppendEntries requests show the fault.
        @Test(.long)
        func aNodeThatSendsNoLargePacketsIsDropped() async throws {
            let fault = ["--fault", "sends-no-large-packets"]
            let result = try await chaos(fault + ["--seconds", "0", "--sieges", "3", "--seed", "1"])
            #expect(result.exitCode == 0, "\(result.text) \(result.errors)")
        }

        /// Each list happens to one cluster, in turn.
        @Test(
            .long,
            arguments: [
                ["days-pass", "clock-breaks-tls", "no-new-connections", "dead-connections", "return-after-turnover"],
                ["new-address", "rolled-back-disk", "lost-registry"],
                ["better-disk-returns-late", "restored-registry", "registry-lost-twice"],
            ]
        )
        func theReferenceClusterOutlivesIncidents(kinds: [String]) async throws {
            let faults = kinds.flatMap { ["--fault", $0] }
            let result = try await chaos(faults + ["--seconds", "0", "--sieges", "\(kinds.count)", "--seed", "1"])
            #expect(result.exitCode == 0, "\(result.text) \(result.errors)")
        }

        @Test(.long)
        func otherClustersAreLinearizable() async throws {
            let result = try await chaos("--varied", "--seconds", "6", "--sieges", "0", "--seed", "4", "--runs", "2")
            #expect(result.exitCode == 0, "\(result.text) \(result.errors)")
        }

        @Test(.long)
        func powerCutsLoseWritesThatAreNotFlushed() async throws {
            let result = try await chaos("--no-flush", "--fault", "power-cut-of-all", "--seed", "1")
            #expect(result.exitCode == 1, "\(result.text) \(result.errors)")
            #expect(result.text.contains("VIOLATION of linearizability: no order explains"), "\(result.text)")
        }

        /// The checker is checked: servers that break a rule are caught. The simulation does the same for each rule.
        @Test(.long, arguments: ["hold-write", "hold-read"])
        func aRuleThatIsLeftOutIsNoticed(rule: String) async throws {
            // A run shows it only with luck. The binary must have the switches, as a debug build has.
            let faults = ["kill", "pause", "power-cut-of-all", "slow-flushes"].flatMap { ["--fault", $0] }
            let runs = ["--sieges", "0", "--pause", "5", "--seed", "7", "--runs", "8"]
            let result = try await chaos(runs + faults + ["--unsafe-off", rule, "--stop-at-violation"])
            #expect(result.exitCode == 1, "\(result.text) \(result.errors)")
            #expect(result.text.contains("VIOLATION of linearizability: no order explains"), "\(result.text)")
        }

        @Test(.slow) func aSeedGivesTheSameSchedule() async throws {
            var schedules: [String] = []
            for seed in [1, 1, 2] { schedules.append(try await chaos("--seed", "\(seed)", "--show-schedule").text) }
            #expect(schedules[0] == schedules[1] && schedules[0] != schedules[2])
            for part in [" ms: ", " 97 %", " 103 %"] { #expect(schedules[0].contains(part), "\(schedules[0])") }
        }

        @Test(.slow) func thirtyRunsHaveEveryFaultOfTheReferenceCluster() async throws {
            let advice = try await chaos("--fault", "none").errors
            let kinds = Set(advice.matches(of: /\n  - ([a-z-]+)/).map { String($0.1) })
            let schedule = try await chaos("--runs", "30", "--seed", "1", "--show-schedule").text
            let drawn = schedule.split(whereSeparator: \.isWhitespace).map(String.init)
            // Only a cluster that follows a map file can have a bad one.
            #expect(kinds.subtracting(drawn) == ["bad-map"], "\(advice)")
        }

        private func chaos(_ arguments: String...) async throws -> Finished { try await chaos(arguments) }

        private func chaos(_ arguments: [String]) async throws -> Finished {
            let output = FileManager.default.temporaryDirectory.appendingPathComponent("shardkv-\(UUID().uuidString)")
            defer { try? FileManager.default.removeItem(at: output) }
            return try await RunningProcess(
                ["--binary", Binary.path, "--output", output.path] + arguments,
                executable: Binary.built("Chaos")
            ).finish(within: 600)
        }
    }
}
