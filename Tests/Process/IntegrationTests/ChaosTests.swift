import Foundation
import TestCluster
import Testing

extension ProcessTests {
    /// Short runs of chaos on real processes; scripts/chaos.sh makes long ones. SHARDKV_CHAOS=1 turns them on: they
    /// take minutes.
    @Suite(.serialized)
    struct ChaosTests {
        static let isOn = ProcessInfo.processInfo.environment["SHARDKV_CHAOS"] == "1"

        @Test(.enabled(if: isOn, "SHARDKV_CHAOS is not 1"), arguments: 1...3)
        func everyHistoryIsLinearizable(seed: Int) async throws {
            let result = try await chaos("--seconds", "8", "--seed", "\(seed)")
            #expect(result.exitCode == 0, "\(result.text) \(result.errors)")
        }

        @Test(.enabled(if: isOn, "SHARDKV_CHAOS is not 1"))
        func faultsOfEtcdDoNoHarm() async throws {
            let result = try await chaos("--etcd", "--seconds", "8", "--seed", "3")
            #expect(result.exitCode == 0, "\(result.text) \(result.errors)")
        }

        @Test(.enabled(if: isOn, "SHARDKV_CHAOS is not 1"))
        func powerCutsLoseNoDurableWrite() async throws {
            let result = try await chaos("--disks", "--seconds", "8", "--seed", "1")
            #expect(result.exitCode == 0, "\(result.text) \(result.errors)")
            #expect(result.text.contains("power cut of all 2"), "\(result.text)")
        }

        @Test(.enabled(if: isOn, "SHARDKV_CHAOS is not 1"), arguments: ["--not-durable", "--no-flush"])
        func powerCutsLoseWritesThatAreNotFlushed(option: String) async throws {
            let result = try await chaos("--disks", option, "--seconds", "12", "--seed", "1")
            #expect(result.exitCode == 1, "\(result.text) \(result.errors)")
            #expect(result.text.contains("VIOLATION no order explains"), "\(result.text)")
        }

        /// The checker is checked: servers that break a rule are caught. The simulation does the same for each rule.
        @Test(.enabled(if: isOn, "SHARDKV_CHAOS is not 1"), arguments: ["hold-write", "hold-read"])
        func aRuleThatIsLeftOutIsNoticed(rule: String) async throws {
            // A history shows it only with luck. The binary must have the switches, as a debug build has.
            let histories = ["--seconds", "8", "--pause", "5", "--seed", "7", "--histories", "12"]
            let result = try await chaos(histories + ["--unsafe-off", rule, "--stop-at-violation"])
            #expect(result.exitCode == 1, "\(result.text) \(result.errors)")
            #expect(result.text.contains("VIOLATION no order explains"), "\(result.text)")
        }

        @Test func aSeedGivesTheSameSchedule() async throws {
            var schedules: [String] = []
            for seed in [1, 1, 2] {
                schedules.append(
                    try await chaos("--seconds", "60", "--seed", "\(seed)", "--show-schedule").text
                )
            }
            #expect(schedules[0] == schedules[1] && schedules[0] != schedules[2])
            #expect(schedules[0].contains(" ms: "), "\(schedules[0])")
        }

        /// The runs themselves need root: scripts/chaos.sh --network.
        @Test func aHundredRunsHaveEachFaultOfTheNetworkSeveralTimes() async throws {
            let lines = try await chaos("--network", "--runs", "100", "--show-schedule").text.split(separator: "\n")
            let faults = lines.filter { !$0.hasPrefix("seed") && !$0.hasSuffix("lost for good") }
            let kinds = Dictionary(grouping: faults) { $0.prefix { $0 != " " } }
            #expect(faults.count == 100 && kinds.count == 15, "\(lines)")
            for runs in kinds.values {
                let outages = runs.count { $0.hasSuffix("without etcd") }
                #expect(outages >= 3 && runs.count - outages >= 3, "\(runs)")
            }
            #expect((12...13).contains(lines.count { $0.contains("TLS") }))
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
