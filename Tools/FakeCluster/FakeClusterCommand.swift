import ArgumentParser
import Foundation
import KVSharding

@main
struct FakeClusterCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shardkv-fake-cluster",
        abstract: "Play a faulty cluster to a client, and judge what the client did.",
        discussion: """
            Starts the nodes that SCENARIO describes on free ports of this machine, runs COMMAND with SHARDKV_SHARDMAP set, \
            feeds it the scenario's commands and compares its replies and requests with what is expected. COMMAND reads \
            commands and prints replies as 'shardkv shell' does. proto/conformance/scenarios/README.md describes the \
            files.

            EXAMPLES
              shardkv-fake-cluster proto/conformance/scenarios/hung-replica.txt -- shardkv shell
              shardkv-fake-cluster proto/conformance/scenarios/*.txt -- python3 -m shardkv shell

            EXIT CODE
              0 all as expected · 1 something was not · 2 and above an error
            """
    )

    @Flag(help: "Show only what is not as expected.")
    var quiet = false

    @Option(
        parsing: .unconditional,
        help: "How often to play each scenario. It passes only if all its plays do."
    )
    var plays = 1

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
        var faultCount = 0
        do {
            for path in scenarios { faultCount += try play(path) }
        } catch {
            FileHandle.standardError.write(Data("error: \(error)\n".utf8))
            throw ExitCode(2)
        }
        if faultCount > 0 { throw ExitCode(1) }
    }

    /// - Returns: how many expectations were not met.
    private func play(_ path: String) throws -> Int {
        let scenario = try Scenario(path: path)
        let verdicts = try scenario.play(to: command, times: plays)
        let faults = verdicts.filter { $0.fault != nil }
        let outcome = faults.isEmpty ? "ok" : "\(faults.count) of \(verdicts.count) FAILED"
        if !quiet || !faults.isEmpty { print("\(path): \(scenario.title): \(outcome)") }
        for verdict in quiet ? faults : verdicts {
            print("  \(verdict.fault == nil ? "ok    " : "FAILED") line \(verdict.lineNumber): \(verdict.text)")
            if let fault = verdict.fault { print("         \(fault)") }
        }
        return faults.count
    }
}

extension Scenario {
    init(path: String) throws {
        let content = try FileSnapshot(path: path).content
        do throws(ScenarioError) {
            self = try ScenarioParser.parse(content)
        } catch { throw FakeClusterError("\(path): \(error.message)") }
    }

    /// The verdicts of the first play in which something is not as expected, or else of the last.
    func play(to command: [String], times plays: Int) throws -> [ScenarioRun.Verdict] {
        var template = Array("/tmp/shardkv-fake-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw FakeClusterError("cannot make a directory in /tmp: \(String(cString: strerror(errno)))")
        }
        let directory = template.withUnsafeBufferPointer { String(cString: $0.baseAddress!) }
        defer { rmdir(directory) }
        var verdicts: [ScenarioRun.Verdict] = []
        for _ in 0..<plays {
            var run = try ScenarioRun(self, directory: directory)
            verdicts = try run.play(to: command)
            if verdicts.contains(where: { $0.fault != nil }) { break }
        }
        return verdicts
    }
}
