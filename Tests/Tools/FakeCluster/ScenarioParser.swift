import KVWire

/// Reads a scenario, line by line; the first fault ends it.
struct ScenarioParser {
    private var scenario = Scenario()

    static func parse(_ file: [UInt8]) throws(ScenarioError) -> Scenario {
        var parser = ScenarioParser()
        for (index, text) in file.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).enumerated() {
            if var line = try ScenarioLine(number: index + 1, text: Array(text)) {
                try parser.read(&line, raw: Array(text))
                try line.finish()
            }
        }
        guard !parser.scenario.shards.isEmpty else { throw ScenarioError(message: "the scenario has no shard") }
        return parser.scenario
    }

    private mutating func read(_ line: inout ScenarioLine, raw: [UInt8]) throws(ScenarioError) {
        let word = try line.word("a word")
        switch word {
        case "title": scenario.title = line.rest().joined(separator: " ")
        case "nodes": scenario.nodes += line.rest()
        case "unlisted":
            let names = line.rest()
            scenario.nodes += names
            scenario.unlisted.formUnion(names)
        case "down": scenario.down.formUnion(try nodes(&line))
        case "shard": scenario.shards.append(try nodes(&line))
        case "clock": scenario.clockOffsetMilliseconds = try line.number("the clock's offset")
        case "on": scenario.entries.append(.rule(try rule(&line)))
        case "forget": scenario.entries.append(.forget)
        case "restart": scenario.entries.append(.restart)
        case "put":
            let key = try line.bytes("a key")
            scenario.entries.append(.put(key: key, value: try line.bytes("a value")))
        case "remap":
            let shard = try shard(&line)
            scenario.entries.append(.remap(shard: shard, members: try nodes(&line)))
        case "serve": scenario.entries.append(.serve(try view(&line)))
        case "pause": scenario.entries.append(.pause(milliseconds: try line.number("how long")))
        case "do":
            let command = raw.drop { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") }.dropFirst("do".utf8.count)
            _ = line.rest()
            scenario.entries.append(
                .command(Scenario.ClientCommand(lineNumber: line.number, line: Array(command.drop { $0 == 0x20 })))
            )
        default:
            guard case .command(var command) = scenario.entries.last else {
                throw line.error("unknown word '\(word)', or an expectation without a 'do' before it")
            }
            let check = try ClientExpectation.Check(word, &line)
            command.expectations.append(ClientExpectation(lineNumber: line.number, text: line.text, check: check))
            scenario.entries[scenario.entries.count - 1] = .command(command)
        }
    }

    /// The rest of the line, names of nodes.
    private func nodes(_ line: inout ScenarioLine) throws(ScenarioError) -> [String] {
        let names = line.rest()
        for name in names where !scenario.nodes.contains(name) { throw line.error("there is no node '\(name)'") }
        return names
    }

    private func shard(_ line: inout ScenarioLine) throws(ScenarioError) -> Int {
        let shard: Int = try line.number("the shard")
        guard scenario.shards.indices.contains(shard - 1) else { throw line.error("there is no shard \(shard)") }
        return shard
    }

    /// `on NODES EVENTS [xN] ACTION`
    private func rule(_ line: inout ScenarioLine) throws(ScenarioError) -> FaultRule {
        let selector = NodeSelector(try line.word("a node"))
        if case .named(let name) = selector, !scenario.nodes.contains(name) {
            throw line.error("there is no node '\(name)'")
        }
        let events = try line.events()
        var times = Int.max
        var action = FaultAction(kind: .honest)
        while true {
            let word = try line.word("an action")
            if word.first == "x", let count = Int(word.dropFirst()) {
                times = count
            } else if word == "after" {
                action.delayMilliseconds = try line.number("a delay")
            } else if word == "noisy" {
                action.isNoisy = true
            } else if word == "dripping" {
                action.isDripping = true
            } else {
                action.kind = try kind(word, &line)
                return FaultRule(nodes: selector, events: events, times: times, action: action)
            }
        }
    }

    private func kind(_ word: String, _ line: inout ScenarioLine) throws(ScenarioError) -> FaultAction.Kind {
        switch word {
        case "answer": return .honest
        case "value": return .value(try line.bytes("a value"))
        case "missing": return .value(nil)
        case "receipt": return .receipt(entry: try line.number("the entry's number"))
        case "hang": return .hang
        case "dead": return .dead
        case "half": return .half
        case "cut": return .cut(executes: line.take("executed"), restarts: line.take("restart"))
        case "serve": return .serve(try view(&line))
        case "error": return try error(&line)
        case "goaway":
            let answers = line.take("answering")
            guard case .error(let error, _) = try error(&line) else { throw line.error("a status is missing") }
            return .goAway(error, answers: answers)
        case "wrong-peer":
            let name = try line.word("the name of the other node")
            return .wrongPeer(name, cluster: line.isAtEnd ? nil : try line.word("the other cluster"))
        default: throw line.error("unknown action '\(word)'")
        }
    }

    /// `CODE [REASON] [retry-after MS] [view [SHARD NUMBER NODE…]]`
    private func error(_ line: inout ScenarioLine) throws(ScenarioError) -> FaultAction.Kind {
        let name = try line.word("a status code")
        guard let code = StatusCode.allCases.first(where: { $0.name == name }), code != .ok else {
            throw line.error("unknown status code '\(name)'")
        }
        var error = RPCError(code, "the scenario says \(name)")
        var told: View?
        while !line.isAtEnd {
            let word = try line.word("a word")
            switch word {
            case "retry-after": error.retryAfterMilliseconds = try line.number("the wait")
            case "view": told = line.isAtEnd ? View(0, number: 0, []) : try view(&line)
            default:
                guard let reason = Reason.allCases.first(where: { "\($0)" == word }) else {
                    throw line.error("unknown reason '\(word)'")
                }
                error.reason = reason
            }
        }
        return .error(error, view: told)
    }

    /// `SHARD NUMBER NODE…`, to the line's end.
    private func view(_ line: inout ScenarioLine) throws(ScenarioError) -> View {
        let shard = try shard(&line)
        let number: UInt64 = try line.number("the view's number")
        let members = try nodes(&line)
        if members.isEmpty { throw line.error("the view has no members") }
        return View(shard, number: number, members)
    }
}

extension ScenarioLine {
    /// `get`, `write`, `any`, …
    mutating func events() throws(ScenarioError) -> Set<NodeEvent> {
        let word = try word("get, set, delete, write, any, replicate, view or connect")
        switch word {
        case "write": return [.set, .delete]
        case "any": return [.get, .set, .delete]
        default:
            guard let event = NodeEvent(rawValue: word) else { throw error("unknown kind of request '\(word)'") }
            return [event]
        }
    }
}

extension ClientExpectation.Check {
    init(_ word: String, _ line: inout ScenarioLine) throws(ScenarioError) {
        switch word {
        case "reply": self = .reply(try line.bytes("the reply"))
        case "fails": self = .fails(codes: line.rest())
        case "asked":
            let selector = NodeSelector(try line.word("a node"))
            self = .asked(selector, try line.events(), try line.range("how often"))
        case "each-once": self = .eachOnce(try line.events())
        case "calls": self = .calls(try line.range("how many"))
        case "waited":
            let selector = NodeSelector(try line.word("a node"))
            self = .waited(selector, try line.events(), milliseconds: try line.number("how long"))
        case "timeout": self = .timeout(try line.events(), maxMilliseconds: try line.number("the most"))
        case "stored":
            let key = try line.bytes("a key")
            self = .stored(key: key, value: line.take("nothing") ? nil : try line.bytes("a value"))
        default: throw line.error("unknown word '\(word)'")
        }
    }
}
