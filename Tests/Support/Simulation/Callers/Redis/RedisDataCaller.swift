internal import KVHistory
internal import KVNode
import KVShard
internal import KVSharding

/// The only caller of one Redis database. It sends pipelines, transactions and scans, and compares each reply with a
/// `RedisModel`. That knows the data exactly, because the caller moves on to new keys after any doubt.
final class RedisDataCaller {
    /// Commands that belong together, and what is wrong with their replies.
    private struct Part {
        let commands: [[String]]
        let fault: ([RedisReply]) -> String?
    }

    private static let database = 1

    private let clients: RedisClients
    private let pool: () -> RedisConnection
    private var model = RedisModel()
    private var steps: RedisSteps
    private var generation = 0
    /// The instant since which the present keys are in use.
    private var since: UInt64 = 0
    /// The keys that were left behind, and have not been deleted yet.
    private var oldKeys: [String] = []

    init(_ clients: RedisClients) {
        self.clients = clients
        pool = clients.makePool(database: Self.database)
        steps = RedisSteps(prefix: "0:", seed: clients.random.next())
    }

    func round(_ done: @escaping () -> Void) {
        steps.random = SeededRandom(seed: clients.random.next())
        if clients.random.chance(0.2), !model.values.isEmpty { return scan(done) }
        var parts = randomParts()
        if clients.random.chance(0.3) { parts.append(audit()) }
        if !oldKeys.isEmpty { parts.append(Part(commands: [["DEL"] + exchange(&oldKeys, with: [])]) { _ in nil }) }
        run(parts, done)
    }

    /// All replicas serve again. Checks all values, and flushes the database. Then no replica may keep a page.
    func finish(_ map: ShardMap) {
        let cluster = clients.cluster
        var isDone = false
        run([audit()]) { isDone = true }
        _ = cluster.run(atMost: 10_000) { isDone }
        let begin = cluster.instant()
        // A shard may still be moving.
        let replies = (1...5).lazy.map { [self] _ in clients.call([["FLUSHDB"], ["KEYS", "*"]], on: pool()) }
            .first { !$0.contains { $0.isInDoubt || $0.isRefusal } }
        guard replies == [.status("OK"), .list([])] else {
            return clients.doubt("FLUSHDB and KEYS give \(replies ?? [])", since: begin)
        }
        let prefix = Array("{db\(Self.database)}!t".utf8)
        let shard = cluster.shard(of: prefix)
        func pageCount() -> Int {
            map.members(of: shard).flatMap { cluster.processes[$0]?.node.observedValues(of: shard) ?? [] }
                .count { $0.key.starts(with: prefix) }
        }
        for _ in 1...200 {
            // DBSIZE counts an expired key until the primary has deleted it.
            if pageCount() == 0, clients.call([["DBSIZE"]], on: pool()) == [.integer(0)] { return }
            cluster.run(milliseconds: 100)
        }
        clients.doubt(
            "DBSIZE is not 0 after FLUSHDB, or \(pageCount()) pages remain",
            since: 0,
            needsOlderRecords: true
        )
    }

    // MARK: Pipelines

    private func randomParts() -> [Part] {
        // Some pipelines are mostly transactions, which then share a Run.
        let share = clients.random.chance(0.2) ? 0.8 : 0.15
        return (1...clients.random.number(1...12)).map { _ in
            clients.random.chance(share) ? transaction() : part(steps.next())
        }
    }

    private func run(_ parts: [Part], _ done: @escaping () -> Void) {
        pool().send(parts.flatMap(\.commands)) { [self] replies in
            defer { done() }
            if replies[0] == .unsent { return }
            for case .error(let text) in replies + replies.flatMap(\.elements)
            where text.firstRange(of: "damaged collection") != nil {
                clients.doubt("a collection lacks pages", since: 0, needsOlderRecords: true)
            }
            var rest = replies[...]
            for part in parts {
                let own = Array(rest.prefix(part.commands.count))
                rest = rest.dropFirst(own.count)
                if own.contains(where: \.isInDoubt) { return startAgain() }
                if let fault = part.fault(own) { return startAgain(because: fault) }
            }
        }
    }

    private func startAgain(because fault: String? = nil) {
        if let fault { clients.doubt(fault, since: since, needsDeadlines: steps.usesDeadlines) }
        oldKeys += steps.keys
        generation += 1
        since = clients.cluster.instant()
        model = RedisModel()
        steps = RedisSteps(prefix: "\(generation):", seed: clients.random.next())
    }

    private func fault(of step: RedisStep, _ reply: RedisReply) -> String? {
        clients.count(.redis)
        let expected = step.apply(&model, reply.words)
        return expected == reply.words ? nil : "\(step.words) gives \(reply), and not \(expected)"
    }

    private func part(_ step: RedisStep) -> Part {
        Part(commands: [step.words]) { [self] in $0[0].isRefusal ? nil : fault(of: step, $0[0]) }
    }

    private func fault(ofTransaction queued: [RedisStep], _ reply: RedisReply) -> String? {
        guard reply.elements.count == queued.count else { return "EXEC of \(queued.map(\.words)) gives \(reply)" }
        for (step, reply) in zip(queued, reply.elements) { if let fault = fault(of: step, reply) { return fault } }
        return nil
    }

    /// Some transactions watch a key, which may then change. Others are discarded, or have an unknown command.
    private func transaction() -> Part {
        let queued =
            [steps.change()] + (0..<clients.random.number(0...4)).map { _ in steps.next() }.filter(\.isAllowedInMulti)
        let change = steps.change()
        let (watches, changes) = (clients.random.chance(0.5), clients.random.chance(0.4))
        let ending = [[["DISCARD"]], [["NOSUCH"], ["EXEC"]], [["EXEC"]]][min(2, clients.random.number(0...11))]
        let before = (watches ? [["WATCH", change.words[1]]] : []) + (changes ? [change.words] : [])
        return Part(commands: before + [["MULTI"]] + queued.map(\.words) + ending) { [self] replies in
            let (last, hasChanged) = (replies[replies.count - 1], changes && !replies[before.count - 1].isRefusal)
            if hasChanged, let fault = fault(of: change, replies[before.count - 1]) { return fault }
            var expected = ["+OK"] + queued.map { _ in "+QUEUED" }
            if ending.count == 2 {
                expected += ["-ERR", "-EXECABORT"]
            } else if ending == [["DISCARD"]] {
                expected += ["+OK"]
            } else if last.isRefusal {
                expected += last.words
            } else if watches, hasChanged || replies[0].isRefusal {
                expected += ["_"]
            } else {
                if let fault = fault(ofTransaction: queued, last) { return fault }
                expected += last.words
            }
            let found = replies[before.count...].flatMap(\.words)
            return found == expected ? nil : "a transaction after \(before) gives \(found), and not \(expected)"
        }
    }

    /// Reads all values in one transaction. Even after a loss, the two trees of a sorted set must agree.
    private func audit() -> Part {
        let reads = steps.keys.flatMap { key -> [RedisStep] in
            switch key.dropLast().last {
            case "h": [.unordered(["HGETALL", key], groupSize: 2) { $0[key].fields.flatMap { [$0.key, $0.value] } }]
            case "t": [.unordered(["SMEMBERS", key]) { Array($0[key].scores.keys) }]
            case "l": [.on(["LRANGE", key, "0", "-1"]) { $0.list }]
            case "z", "x":
                [
                    .on(["ZRANGE", key, "0", "-1", "WITHSCORES"]) { $0.ranking.flatMap { [$0.key, $0.value.asWord] } },
                    RedisStep(["ZSCAN", key, "0", "COUNT", "10000"]) { _, reply in reply },
                ]
            default: [.on(["GET", key]) { [$0.string ?? "_"] }]
            }
        }
        return Part(commands: [["MULTI"]] + reads.map(\.words) + [["EXEC"]]) { [self] replies in
            let last = replies[replies.count - 1]
            for index in last.elements.indices where reads[index].words[0] == "ZSCAN" {
                let trees = [last.elements[index - 1].words, Array(last.elements[index].words.dropFirst())]
                    .map { RedisStep.groups(of: 2, in: $0).sorted() }
                if trees[0] == trees[1] { continue }
                clients.doubt("a sorted set is torn: \(trees)", since: since, needsOlderRecords: true)
            }
            return last.isRefusal ? nil : fault(ofTransaction: reads, last)
        }
    }

    // MARK: Scans

    /// Scans the keys, or one collection, in small pages and with changes between them. The scan must return each
    /// item that is there all the time, and each page only items that are there.
    private func scan(_ done: @escaping () -> Void) {
        let key = model.values.keys.sorted().randomElement(using: &clients.random)!
        let command = ["h": "HSCAN", "t": "SSCAN", "z": "ZSCAN", "x": "ZSCAN"][key.dropLast().last!] ?? "SCAN"
        let onlyStrings = command == "SCAN" && clients.random.chance(0.3)
        let options =
            ["COUNT", "\(clients.random.number(1...12))", "MATCH", command == "SCAN" ? steps.prefix + "*" : "[mn]*"]
            + (onlyStrings ? ["TYPE", "string"] : [])
        func items() -> Set<String> {
            switch command {
            case "SCAN": Set(model.values.filter { !onlyStrings || $0.value.string != nil }.keys)
            case "SSCAN": Set(model[key].scores.keys)
            case "HSCAN": Set(model[key].fields.map { "\($0.key)=\($0.value)" })
            default: Set(model[key].scores.map { "\($0.key)=\($0.value.asWord)" })
            }
        }
        var (missing, cursor) = (items(), "0")
        // A transaction could remove an item and add it again unseen, so each change is a single command.
        func page(_ number: Int) {
            var isOver = true
            let words = (command == "SCAN" ? [command] : [command, key]) + [cursor] + options
            let read = Part(commands: [words]) { [self] replies in
                if replies[0].isRefusal { return nil }
                clients.count(.scans)
                let words = replies[0].words
                let found = RedisStep.groups(
                    of: ["SCAN", "SSCAN"].contains(command) ? 1 : 2,
                    in: Array(words.dropFirst())
                )
                guard replies[0].elements.count == 2, items().isSuperset(of: found) else {
                    return "\(command) gives \(replies[0]) of \(items().sorted())"
                }
                missing = missing.intersection(items()).subtracting(found)
                cursor = words[0]
                if cursor == "0" { return missing.isEmpty ? nil : "\(command) of \(key) lacks \(missing.sorted())" }
                isOver = number == 40
                return nil
            }
            let change = number > 1 && clients.random.chance(0.3) ? [part(steps.next())] : []
            run(change + [read]) { isOver ? done() : page(number + 1) }
        }
        page(1)
    }
}
