import Simulation
import Testing

/// The shrinker, with made-up failures in the place of histories.
@Suite struct ShrinkerTests {
    /// Three kinds of faults and two callers, with 40 steps each.
    private func longTrace() throws -> Trace {
        let steps = (0..<40).flatMap { number in
            ["crash", "hang", "cutOff", "c1.1", "lock.1"].map { "\($0):\(number)@\(100 * number)" }
        }
        return try Trace("seed=7 until=4000 clocks lock redis " + steps.joined(separator: " "))
    }

    private func shrink(maxRuns: Int = .max, fails: @escaping (Trace) -> Bool) throws -> Shrinker {
        var shrinker = Shrinker(try longTrace(), mayContinue: { $0 < maxRuns }, replay: { fails($0) ? $0 : nil })
        shrinker.run()
        return shrinker
    }

    @Test func itKeepsOnlyWhatTheFailureNeeds() throws {
        let shrinker = try shrink {
            $0.has("crash:3", "hang:9", "lock.1:5", "lock.1:7") && $0.features.contains("lock")
        }
        #expect(shrinker.best.steps.map(\.label) == ["crash:3", "lock.1:5", "lock.1:7", "hang:9"])
        #expect(shrinker.best.otherFeatures == ["lock"])
        #expect(900...1100 ~= shrinker.best.end)
        #expect(!shrinker.isInterrupted && shrinker.runCount < 150)
    }

    @Test func aFaultGoesIfAnotherTimingReplacesIt() throws {
        let shrinker = try shrink { $0.has("crash:3") && ($0.has("hang:1") || $0.timing == 2) }
        #expect(shrinker.best.steps.map(\.label) == ["crash:3"] && shrinker.best.timing == 2)
    }

    @Test func anInterruptedSearchHasATraceThatFails() throws {
        let shrinker = try shrink(maxRuns: 10) { $0.has("crash:3", "c1.1:5") }
        #expect(shrinker.isInterrupted && shrinker.runCount == 10)
        #expect(shrinker.best.has("crash:3", "c1.1:5") && shrinker.best.faults.count < 40)
    }

    @Test func aTraceIsReadAsItWasWritten() throws {
        var trace = try longTrace()
        trace.timing = 2
        trace.plannedNodes = 5
        #expect(try Trace(trace.description) == trace)
        #expect(trace.lines.allSatisfy { $0.count <= 100 })
        #expect(trace.faults.count == 120 && trace.features.contains("crash"))
        for word in ["crash:1", "crash:x@2", "seeds=1", "until="] {
            #expect(throws: Trace.Malformed.self) { try Trace(word) }
        }
    }

    @Test func aTraceHasNoFeatureThatItDoesNotList() throws {
        for seed in 1...100 {
            let scenario = Scenario(try Trace("seed=\(seed) lock crash:0@1"))
            #expect(scenario.faults == [.crash] && scenario.work == [.lock])
            #expect(scenario.standstill == nil && scenario.clocks.isEmpty && !scenario.usesRedis)
        }
    }
}

extension Trace {
    fileprivate func has(_ labels: String...) -> Bool { Set(steps.map(\.label)).isSuperset(of: labels) }
}
