internal import KVHistory
internal import KVRedisCommands
internal import KVShardMap

/// Draws calls of the scripts that `SimulatedScriptRunner` knows, and tracks which of those a database must have. A
/// script that EVAL or SCRIPT LOAD has stored must stay until SCRIPT FLUSH, also if days pass.
final class RedisScripts {
    /// The share of a caller's commands that are about scripts.
    let share: Double
    private let flushShare: Double
    private unowned let clients: RedisClients
    private var stored: Set<String> = []
    /// It is part of each source, because the nodes of a sharded database may still run a flushed script.
    private var flushCount = 0
    /// A SCRIPT FLUSH is in doubt, and may still delete any script.
    private var mayLoseScripts = false

    init(_ clients: RedisClients) {
        self.clients = clients
        share = [0, 0.1, 0.1, 0.4].randomElement(using: &clients.random)!
        flushShare = clients.random.chance(0.25) ? 0.1 : 0
    }

    func next(from steps: inout RedisSteps) -> RedisStep {
        let source = "\(clients.random.chance(0.3) ? SimulatedScriptRunner.Script.slow : .run) \(flushCount)"
        switch clients.random.number(1...20) {
        case 1:
            return RedisStep(["SCRIPT", "LOAD", source]) { [self] _, _ in
                stored.insert(source)
                return [Self.digest(of: source)]
            }
        case 2: return .beyondLimit(["EVAL", "\(SimulatedScriptRunner.Script.killed)", "0"])
        case 3: return clients.random.chance(0.5) ? .beyondLimit(["EVAL", "run", "0", "KEYS", "*"]) : inventory()
        default:
            var last = steps.next()
            while CommandInfo(of: last.words)?.isAllowedInScripts != true || !last.isAllowedInMulti || last.exceedsLimit
            {
                last = steps.next()
            }
            let body = (0..<clients.random.number(0...2)).map { _ in steps.change() } + [last]
            return call(source, body, keys: body.flatMap { steps.keys(in: $0.words) })
        }
    }

    /// Asks for all scripts that must be there.
    func inventory() -> RedisStep {
        let sources = stored.sorted()
        return RedisStep(["SCRIPT", "EXISTS"] + (sources + ["never stored"]).map(Self.digest)) { [self] _, reply in
            for (source, word) in zip(sources, reply) where word != ":1" { noteMissing(source) }
            return reply.prefix(sources.count) + [":0"]
        }
    }

    private func call(_ source: String, _ body: [RedisStep], keys: [String]) -> RedisStep {
        let isReadOnly = body.allSatisfy { CommandInfo(of: $0.words)?.writes == false } && clients.random.chance(0.5)
        let isByDigest = clients.random.chance(stored.contains(source) ? 0.7 : 0.1)
        let name = (isByDigest ? "EVALSHA" : "EVAL") + (isReadOnly ? "_RO" : "")
        let start = [name, isByDigest ? Self.digest(of: source) : source, "\(keys.count)"]
        return RedisStep(start + keys + body.map(\.words).joined(separator: [";"])) { [self] model, reply in
            if isByDigest, reply == ["-NOSCRIPT"] {
                noteMissing(source)
                return reply
            }
            if name == "EVAL" { stored.insert(source) }
            for step in body.dropLast() { _ = step.apply(&model, []) }
            return body[body.count - 1].apply(&model, reply)
        }
    }

    private func noteMissing(_ source: String) {
        guard stored.remove(source) != nil, !mayLoseScripts else { return }
        clients.doubt("the script '\(source)' has vanished", since: 0, needsDeadlines: true)
    }

    func isTimeToFlush() -> Bool { clients.random.chance(flushShare) }

    /// Loads a script, and must not find it after a flush.
    func flush(on connection: RedisConnection, _ done: @escaping () -> Void) {
        stored = []
        flushCount += 1
        let source = "run before flush \(flushCount)"
        let digest = Self.digest(of: source)
        let begin = clients.cluster.instant()
        let commands = [["SCRIPT", "LOAD", source], ["SCRIPT", "FLUSH"], ["SCRIPT", "EXISTS", digest]]
        connection.send(commands) { [self] replies in
            defer { done() }
            if replies[1].isInDoubt { mayLoseScripts = true }
            if replies.contains(where: { $0.isInDoubt || $0.isRefusal }) { return }
            if replies.flatMap(\.words) != [digest, "+OK", ":0"] {
                clients.doubt("\(commands) give \(replies)", since: begin)
            }
        }
    }

    private static func digest(of source: String) -> String {
        String(decoding: source.latin1.withUnsafeBytes(\.sha1Hex), as: UTF8.self)
    }
}
