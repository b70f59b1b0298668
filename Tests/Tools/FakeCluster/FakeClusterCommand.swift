import ArgumentParser
import Foundation
import KVShardMap

@main
struct FakeClusterCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shardkv-fake-cluster",
        abstract: "Play a faulty cluster to a client, and check what the client did.",
        discussion: """
            Starts the nodes that SCENARIO describes on free ports of this machine, runs COMMAND with SHARDKV_SHARDMAP set, \
            feeds it the scenario's commands and compares its replies and requests with what is expected. COMMAND reads \
            commands and prints replies as 'shardkv shell' does. proto/conformance/scenarios/README.md describes the \
            files.

            A busy machine can make a correct client time out. So a failed play is repeated if the player or the \
            client waited \(Scenario.holdUpLimitMilliseconds) ms for a CPU during it, and only then.

            EXAMPLES
              shardkv-fake-cluster proto/conformance/scenarios/hung-replica.txt -- shardkv shell
              shardkv-fake-cluster proto/conformance/scenarios/*.txt -- python3 -m shardkv shell

            EXIT CODE
              0 all as expected · 1 something was not · 2 an error · 3 see --report-hold-up
            """
    )

    @Flag(help: "Show only what is not as expected.")
    var quiet = false

    @Option(
        parsing: .unconditional,
        help: "How often to play each scenario. It passes only if all its plays do."
    )
    var plays = 1

    @Option(
        help: ArgumentHelp(
            "Repeat no play. Exit with 3, whatever the outcome, if the player or the client waited this long for a CPU.",
            valueName: "milliseconds"
        )
    )
    var reportHoldUp: UInt64?

    @Argument(
        parsing: .captureForPassthrough,
        help: ArgumentHelp(
            "The scenarios' files, played one after the other; then --, the client and its arguments.",
            valueName: "scenario… -- command"
        )
    )
    var words: [String] = []

    private var scenarios: [String] { Array(words.prefix { $0 != "--" }) }
    private var command: [String] { Array(words.drop { $0 != "--" }.dropFirst()) }

    func validate() throws {
        // The argument parser does not look at what is passed through.
        if scenarios.contains(where: ["--help", "-h"].contains) { throw CleanExit.helpRequest(self) }
        if let option = scenarios.first(where: { $0.hasPrefix("-") }) {
            throw ValidationError("\(option): options go before the first scenario")
        }
        if plays < 1 { throw ValidationError("--plays must be 1 or more") }
        if scenarios.isEmpty || command.isEmpty {
            throw ValidationError("name scenarios, then -- and the client: shardkv-fake-cluster SCENARIO… -- COMMAND…")
        }
    }

    func run() throws {
        let outcomes: [ScenarioRun.Play]
        do {
            outcomes = try scenarios.map(play)
        } catch {
            FileHandle.standardError.write(Data("error: \(error)\n".utf8))
            throw ExitCode(2)
        }
        if let reportHoldUp, outcomes.contains(where: { $0.holdUpMilliseconds >= reportHoldUp }) { throw ExitCode(3) }
        if outcomes.contains(where: \.hasFailed) { throw ExitCode(1) }
    }

    private func play(_ path: String) throws -> ScenarioRun.Play {
        let scenario = try Scenario(path: path)
        let limit = reportHoldUp == nil ? Scenario.holdUpLimitMilliseconds : .max
        let play = try scenario.play(to: command, times: plays, holdUpLimitMilliseconds: limit)
        if play.repetitions > 0 { print("\(path): held up, and played again") }
        let verdicts = play.verdicts
        let faults = verdicts.filter { $0.fault != nil }
        let outcome = faults.isEmpty ? "ok" : "\(faults.count) of \(verdicts.count) FAILED"
        if !quiet || !faults.isEmpty { print("\(path): \(scenario.title): \(outcome)") }
        for verdict in quiet ? faults : verdicts {
            print("  \(verdict.fault == nil ? "ok    " : "FAILED") line \(verdict.lineNumber): \(verdict.text)")
            if let fault = verdict.fault { print("         \(fault)") }
        }
        if play.hasFailed { print("  the longest wait for a CPU was \(play.holdUpMilliseconds) ms") }
        return play
    }
}

extension Scenario {
    /// Less than half of the time after which a client gives up on an attempt.
    static let holdUpLimitMilliseconds: UInt64 = 100
    private static let mostRepetitions = 4

    init(path: String) throws {
        let content = try FileSnapshot(path: path).content
        do throws(ScenarioError) {
            self = try ScenarioParser.parse(content)
        } catch { throw FakeClusterError("\(path): \(error.message)") }
    }

    /// Returns the first play that fails, or else the last. A failed play that was held up is repeated instead.
    func play(
        to command: [String],
        times plays: Int,
        holdUpLimitMilliseconds: UInt64 = holdUpLimitMilliseconds
    ) throws -> ScenarioRun.Play {
        var template = Array("/tmp/shardkv-fake-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw FakeClusterError("cannot make a directory in /tmp: \(String(cString: strerror(errno)))")
        }
        let directory = template.withUnsafeBufferPointer { String(cString: $0.baseAddress!) }
        defer { rmdir(directory) }
        var (passed, repetitions) = (0, 0)
        while true {
            var run = try ScenarioRun(self, directory: directory)
            var play = try run.play(to: command)
            play.repetitions = repetitions
            if !play.hasFailed {
                passed += 1
                if passed == plays { return play }
            } else if play.holdUpMilliseconds >= holdUpLimitMilliseconds, repetitions < Self.mostRepetitions {
                repetitions += 1
            } else {
                return play
            }
        }
    }
}
