internal import Foundation
internal import KVMembership
internal import Simulation

/// Shrinks a failing history, and prints the result. Each attempt is a process of its own.
struct Shrinking {
    private struct Failure {
        /// Shrinking keeps it: a symptom, a crash with its signal and place, or a hang.
        let kind: String
        let text: String
        /// What has happened until then.
        let trace: Trace
        let log: [String]
    }

    private static let linesPerStep = 6
    /// Of more calls than this, the list shows none.
    private static let mostListedCalls = 20

    let rules: [Ablation]
    let seconds: Double
    /// See `Worker`.
    let hangSeconds: Double

    private var ruleArguments: [String] { rules.flatMap { ["--unsafe-off", $0.rawValue] } }

    /// - Parameter history: the arguments that choose it.
    /// - Returns: false if the history does not fail.
    func run(_ history: [String]) -> Bool {
        let start = ContinuousClock.now
        guard var failure = attempt(history, wanted: nil) else { return false }
        func elapsed() -> Int { Int((ContinuousClock.now - start) / .seconds(1)) }
        tell("\nShrinking seed \(failure.trace.seed) for at most \(Int(seconds)) s. It fails with: \(failure.kind)")
        tell("  \(elapsed()) s: \(Self.size(of: failure.trace))")
        var shrinker = Shrinker(
            failure.trace,
            mayContinue: { _ in ContinuousClock.now < start + .seconds(seconds) },
            replay: { [kind = failure.kind] in attempt(["--replay"] + $0.lines, wanted: kind)?.trace }
        )
        shrinker.run { tell("  \(elapsed()) s: \(Self.size(of: $0))") }
        let best = shrinker.best
        if let replayed = attempt(["--verbose", "--replay"] + best.lines, wanted: failure.kind) {
            failure = replayed
        } else {
            tell("The replay has not failed. Something in this history does not follow from its seed.")
        }
        tell("\nFor Tests/Unit/SimulationTests/ShrunkHistoryTests.swift:\n\(test(of: best, failure))")
        let options = (ruleArguments + ["--verbose --replay"]).joined(separator: " ")
        tell("\nscripts/test.sh simulate \(options) '\(best)'")
        // The list comes last, because a CI service may show only the end of a log.
        let ending = shrinker.isInterrupted ? "the time is over; the best so far has" : "it needs"
        tell("\nAfter \(shrinker.runCount) runs in \(elapsed()) s, \(ending) \(Self.size(of: best)):")
        tell((list(failure.log, of: best) + ["  \(failure.text)"]).joined(separator: "\n"))
        return true
    }

    /// Runs a history until it fails in the wanted way, or in any way if that is nil.
    private func attempt(_ history: [String], wanted: String?) -> Failure? {
        var words = ""
        var log: [String] = []
        var found: (kind: String, text: String)?
        let worker = Worker(arguments: ruleArguments + history, detail: .steps, hangSeconds: hangSeconds)
        let (end, message) = worker.run { entry in
            switch entry.kind {
            case .trace: words += " \(entry.text)"
            case .log: log.append(entry.text)
            case .finding:
                let symptom = String(entry.text.prefix { $0 != " " })
                if symptom == wanted ?? symptom { found = (symptom, String(entry.text.dropFirst(symptom.count + 1))) }
            case .end: break
            }
            return found == nil
        }
        switch end {
        case .exit, .stopped: break
        case .hang: found = ("a hang", "the process hangs")
        case .crash(let signal):
            // Only the file and the line: the message may have numbers.
            let place = message.map { " at \($0.prefix { $0 != " " }.dropLast())" } ?? ""
            found = ("signal \(signal)\(place)", message ?? "the process crashes with signal \(signal)")
        }
        guard let found, found.kind == wanted ?? found.kind, let trace = try? Trace(words) else { return nil }
        return Failure(kind: found.kind, text: found.text, trace: trace, log: log)
    }

    // MARK: The result

    private static func size(of trace: Trace) -> String {
        func count(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }
        return "\(count(trace.faults.count, "fault")), \(count(trace.calls.count, "call")), "
            + "\(count(trace.otherFeatures.count, "feature")), \(trace.end) ms"
    }

    /// The first few things that each step does, in the order of their times.
    private func list(_ log: [String], of trace: Trace) -> [String] {
        let steps = trace.calls.count > Self.mostListedCalls ? trace.faults : trace.steps
        let width = steps.map(\.label.count).max() ?? 0
        var left = Dictionary(steps.map { ($0.label, Self.linesPerStep) }) { $1 }
        let lines = log.compactMap { line -> String? in
            let parts = line.split(separator: " ", maxSplits: 2).map { String($0) }
            guard parts.count == 3, let count = left[parts[0]], count > 0 else { return nil }
            left[parts[0]] = count - 1
            let time = String(repeating: " ", count: max(0, 7 - parts[1].count)) + parts[1]
            let label = parts[0] + String(repeating: " ", count: width - parts[0].count)
            return "\(time) ms  \(label)  \(parts[2].prefix(200))\(parts[2].count > 200 ? "…" : "")"
        }
        return ["  \(Scenario(trace).lines[0])"] + lines
    }

    private func test(of trace: Trace, _ failure: Failure) -> String {
        var lines = ["@Test func seed\(trace.seed)() throws {", "    let trace = \"\"\""]
        lines += (trace.lines + ["\"\"\""]).map { "        \($0)" }
        lines.append("    #expect(try replay(trace) == [])")
        if !rules.isEmpty, Finding.Symptom(rawValue: failure.kind) != nil {
            let switches = rules.map { ".\($0)" }.joined(separator: ", ")
            lines.append("    #expect(try replay(trace, without: \(switches)).contains(.\(failure.kind)))")
        }
        return (lines + ["}"]).map { "    \($0)" }.joined(separator: "\n")
    }
}

/// Prints without a buffer, so that a long run shows the text at once.
func tell(_ text: String) { FileHandle.standardOutput.write(Data("\(text)\n".utf8)) }
