import KVWire
import Testing

@testable import FakeCluster

@Suite struct ScenarioParserTests {
    private func parse(_ lines: String...) throws(ScenarioError) -> Scenario {
        try ScenarioParser.parse(Array(lines.joined(separator: "\n").utf8))
    }

    @Test func aWholeScenario() throws {
        let scenario = try parse(
            "# a comment",
            "title two words",
            "nodes n1 n2",
            "unlisted n3",
            "down n2",
            "shard n1 n2",
            "shard n2",
            "clock -5",
            "",
            "put k \"a b\"",
            "on n1 write x2 after 30 noisy error UNAVAILABLE notReady retry-after 40 view 2 5 n2",
            "on * set serve 2 8 n1 n3",
            "do set k \"v w\"  1",
            "    reply OK",
            "    asked first set 1..2",
            "forget",
            "serve 2 9 n3",
            "remap 1 n1",
            "do get k",
            "fails NOT_FOUND UNKNOWN"
        )
        #expect(scenario.title == "two words")
        #expect(scenario.nodes == ["n1", "n2", "n3"] && scenario.unlisted == ["n3"] && scenario.down == ["n2"])
        #expect(scenario.shards == [["n1", "n2"], ["n2"]])
        #expect(scenario.clockOffsetMilliseconds == -5)
        try #require(scenario.entries.count == 8)
        guard case .rule(let rule) = scenario.entries[1], case .error(let error, let told?) = rule.action.kind else {
            Issue.record("\(scenario.entries[1])")
            return
        }
        #expect(rule.nodes == .named("n1") && rule.events == [.set, .delete] && rule.times == 2)
        #expect(rule.action.delayMilliseconds == 30 && rule.action.isNoisy && !rule.action.isDripping)
        #expect(error.code == .unavailable && error.reason == .notReady && error.retryAfterMilliseconds == 40)
        #expect(told.shard == 2 && told.number == 5 && told.members.map(\.node) == ["n2"])
        guard case .rule(let rule) = scenario.entries[2], case .serve(let view) = rule.action.kind else {
            Issue.record("\(scenario.entries[2])")
            return
        }
        #expect(view.shard == 2 && view.number == 8 && view.members.map(\.node) == ["n1", "n3"])
        guard case .command(let command) = scenario.entries[3] else {
            Issue.record("\(scenario.entries[3])")
            return
        }
        #expect(command.line == Array("set k \"v w\"  1".utf8), "as it stands in the file")
        #expect(command.expectations.map(\.lineNumber) == [14, 15])
    }

    @Test(arguments: [
        ("bogus", "unknown word 'bogus'"), ("reply OK", "without a 'do'"), ("on n9 get hang", "no node 'n9'"),
        ("on n1 put hang", "'put'"), ("on n1 get explode", "unknown action 'explode'"),
        ("on n1 get", "an action is missing"),
        ("on n1 get error NICE", "'NICE'"), ("on n1 get error OK", "'OK'"), ("on n1 get error INTERNAL why", "'why'"),
        ("on n1 get hang now", "too many words"), ("remap 2 n1", "no shard 2"), ("serve 1 2 n8", "'n8'"),
        ("serve 2 2 n1", "no shard 2"), ("on n1 set serve 1", "the view's number is missing"),
        ("serve 1 2", "no members"),
        ("clock soon", "'soon'"), ("put k", "a value is missing"), ("title \"open", "a quote is not closed"),
    ])
    func faultsNameTheirLine(_ line: String, _ words: String) throws {
        let error = #expect(throws: ScenarioError.self) { try parse("nodes n1", "shard n1", line) }
        #expect(
            error?.message.hasPrefix("line 3: ") == true && error?.message.contains(words) == true,
            "\(error as Any)"
        )
    }

    @Test(arguments: [
        "asked n1 get", "asked n1 get 3..1", "asked n1 get many", "stored k v n1", "each-once reads", "maybe",
    ])
    func faultsOfExpectations(_ line: String) throws {
        #expect(throws: ScenarioError.self) { try parse("nodes n1", "shard n1", "do get k", line) }
    }
}
