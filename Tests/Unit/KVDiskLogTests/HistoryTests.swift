import Foundation
import KVDiskLog
import SimulatedDisk
import TestCluster
import TestTiers
import Testing

/// Random lives of a node on a simulated disk. SHARDKV_SIMULATIONS=N makes the tests longer.
@Suite(.slow) struct HistoryTests {
    private static let runs = getenv("SHARDKV_SIMULATIONS").flatMap { UInt64(String(cString: $0)) } ?? 30

    private func violations(_ scenario: LogHistory.Scenario) -> [String] {
        var history = LogHistory(scenario)
        history.run()
        return history.violations
    }

    @Test func eachShardIsAPrefixWithAllThatWasDurable() {
        for seed in 0..<Self.runs {
            for (hasFailures, hasDamage) in [(false, false), (true, false), (true, true)] {
                let scenario = LogHistory.Scenario(seed: seed, hasFailures: hasFailures, hasDamage: hasDamage)
                let violations = violations(scenario)
                #expect(violations.isEmpty, "\(scenario): \(violations)")
            }
        }
    }

    @Test func powerMayFailAtAnyCall() {
        var whole = LogHistory(.init(seed: 1))
        whole.run(lives: 1)
        #expect(whole.disk.callCount > 100)
        for call in 0..<whole.disk.callCount {
            var history = LogHistory(.init(seed: 1, cutAt: call))
            history.run(lives: 1)
            #expect(history.violations.isEmpty, "cut at call \(call)")
        }
    }

    #if ABLATIONS
        /// The tests are tested: a log that breaks a rule is caught.
        @Test(arguments: LogAblation.allCases) func brokenRuleIsFound(rule: LogAblation) {
            let seed = (0..<1000 as Range<UInt64>).first { seed in
                let scenario = LogHistory.Scenario(seed: seed, ablations: [rule], hasFailures: true, hasDamage: true)
                return !violations(scenario).isEmpty
            }
            #expect(seed != nil)
        }
    #endif

    /// A program that uses the log as it must not is caught.
    @Test(arguments: LogHistory.Mistake.allCases) func mistakeIsFound(mistake: LogHistory.Mistake) {
        let seed = (0..<3000 as Range<UInt64>).first { seed in
            !violations(LogHistory.Scenario(seed: seed, mistake: mistake)).isEmpty
        }
        #expect(seed != nil)
    }

    @Test func everyRuleIsDocumented() throws {
        let text = try Repository.text(of: "docs/internals/write-ahead-log.md")
        for rule in LogAblation.allCases { #expect(text.contains("- `\(rule.rawValue)`: ")) }
    }
}
