internal import KVHistory
internal import KVNode
import KVReplica
internal import KVShardMap

/// The only caller of one Redis database. It sends pipelines, transactions, scripts and scans, and compares each reply
/// with a `RedisModel`. That knows the data exactly, because the caller moves on to new keys after any doubt.
final class RedisDataCaller {
    /// Commands that belong together, and what is wrong with their replies.
    private struct Part {
        let commands: [[String]]
        let fault: ([RedisReply]) -> String?
    }

    static let database = 1
    private static var select: RedisStep { .constant(["SELECT", "\(database)"], "+OK") }

    private let clients: RedisClients
    private let pool: () -> RedisConnection
    private let scripts: RedisScripts
    private var model = RedisModel()
    private var steps: RedisSteps
    private var generation = 0
    /// The instant since which the present keys are in use.
    private var since: UInt64 = 0
    /// The keys that were left behind, and have not been deleted yet.
    private var oldKeys: [String] = []

    init(_ clients: RedisClients) {
        self.clients = clients
        pool = clients.makePool(database: Self.database, usesBothPorts: true)
        steps = RedisSteps(prefix: "0:", seed: clients.random.next())
        scripts = RedisScripts(clients)
        model.isComplete = true
    }

    func round(_ done: @escaping () -> Void) {
        steps.random = SeededRandom(seed: clients.random.next())
        if clients.random.chance(0.2), !model.values.isEmpty { return scan(done) }
        if scripts.isTimeToFlush() { return scripts.flush(on: pool(), done) }
        var parts = randomParts()
        if clients.random.chance(0.3) { parts += audits() }
        if !oldKeys.isEmpty { parts.append(Part(commands: [["DEL"] + exchange(&oldKeys, with: [])]) { _ in nil }) }
        run(parts, done)
    }

    /// All replicas serve again. Checks all values, and flushes the database. Then no replica may keep a page.
    /// - Returns: whether the database is empty.
    func finish(_ map: ShardMap) -> Bool {
        let cluster = clients.cluster
        var isDone = false
        run(audits() + [part(scripts.inventory())]) { isDone = true }
        _ = cluster.run(atMost: 10_000) { isDone }
        let begin = cluster.instant()
        // A shard may still be moving.
        let replies = (1...5).lazy.map { [self] _ in clients.call([["FLUSHDB"], ["KEYS", "*"]], on: pool()) }
            .first { !$0.contains { $0.isInDoubt || $0.isRefusal } }
        guard replies == [.status("OK"), .list([])] else {
            clients.doubt("FLUSHDB and KEYS give \(replies ?? [])", since: begin)
            return false
        }
        let start = Array("{db\(Self.database)\(clients.isSharded ? "." : "}")".utf8)
        let shards = clients.isSharded ? Array(map.shards) : [cluster.shard(of: start)]
        func pageCount() -> Int {
            shards.flatMap { shard in
                map.members(of: shard).flatMap { cluster.processes[$0]?.node.observedValues(of: shard) ?? [] }
            }.count { $0.key.starts(with: start) && $0.key.firstRange(of: "}!t".utf8) != nil }
        }
        for _ in 1...200 {
            // DBSIZE counts an expired key until the primary has deleted it.
            if pageCount() == 0, clients.call([["DBSIZE"]], on: pool()) == [.integer(0)] { return true }
            cluster.run(milliseconds: 100)
        }
        clients.doubt(
            "DBSIZE is not 0 after FLUSHDB, or \(pageCount()) pages remain",
            since: 0,
            needsOlderRecords: true
        )
        return false
    }

    // MARK: Pipelines

    private func randomParts() -> [Part] {
        // Some pipelines are mostly transactions, which then share a Run.
        let share = clients.random.chance(0.2) ? 0.8 : 0.15
        var parts = (1...clients.random.number(1...12)).map { _ in
            clients.random.chance(share) ? transaction() : part(nextStep())
        }
        // These need several Runs.
        if clients.random.chance(0.01) {
            parts += (1...clients.random.number(120...140)).map { _ in part(steps.count()) }
        }
        return parts
    }

    private func nextStep() -> RedisStep {
        if clients.random.chance(0.03) { return Self.select }
        return clients.random.chance(scripts.share) ? scripts.next(from: &steps) : steps.next()
    }

    private func run(_ parts: [Part], _ done: @escaping () -> Void) {
        let connection = pool()
        connection.send(parts.flatMap(\.commands)) { [self, isForCluster = connection.isForCluster] replies in
            defer { done() }
            model.isAtClusterPort = isForCluster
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
        model.now = clients.hasRightClocks ? Int(clients.cluster.now) : nil
        let isRefused =
            spansSlots(steps.keys(in: step.words)) && !["MGET", "DEL", "UNLINK", "EXISTS"].contains(step.words[0])
        let expected = isRefused ? ["-CROSSSLOT"] : step.apply(&model, reply.words)
        return expected == reply.words ? nil : "\(step.words) gives \(reply), and not \(expected)"
    }

    private func spansSlots(_ keys: @autoclosure () -> [String]) -> Bool {
        clients.isSharded && Set(keys().map(RedisSteps.tag)).count > 1
    }

    private func part(_ step: RedisStep) -> Part {
        Part(commands: [step.words]) { [self] in $0[0].isRefusal ? nil : fault(of: step, $0[0]) }
    }

    private func fault(ofTransaction queued: [RedisStep], _ reply: RedisReply) -> String? {
        guard reply.elements.count == queued.count else { return "EXEC of \(queued.map(\.words)) gives \(reply)" }
        for (step, reply) in zip(queued, reply.elements) { if let fault = fault(of: step, reply) { return fault } }
        return nil
    }

    /// Some transactions watch keys, of which one may then change. Others are discarded, or have an unknown command.
    private func transaction() -> Part {
        var queued = [steps.change()] + (0..<clients.random.number(0...4)).map { _ in nextStep() }
        queued = (clients.random.chance(0.1) ? [Self.select] : []) + queued.filter(\.isAllowedInMulti)
        let before = prelude()
        let ending = [[["DISCARD"]], [["NOSUCH"], ["EXEC"]], [["EXEC"]]][min(2, clients.random.number(0...11))]
        let (calm, recoveries) = (clients.cluster.checkers?.calmPeriod, recoveryCount)
        return Part(commands: before.map(\.words) + [["MULTI"]] + queued.map(\.words) + ending) { [self] replies in
            var watch = RedisWatch()
            for (step, reply) in zip(before, replies) {
                if !reply.isRefusal, let fault = fault(of: step, reply) { return fault }
                watch.note(step.words, reply)
            }
            let last = replies[replies.count - 1]
            // The command table names only the destination of these two as a key.
            let keys = queued.flatMap {
                ["ZUNIONSTORE", "ZINTERSTORE"].contains($0.words[0]) ? [$0.words[1]] : steps.keys(in: $0.words)
            }
            var expected = ["+OK"] + queued.map { _ in "+QUEUED" }
            if ending.count == 2 {
                expected += ["-ERR", "-EXECABORT"]
            } else if ending == [["DISCARD"]] {
                expected += ["+OK"]
            } else if last.isRefusal {
                expected += last.words
            } else if !watch.hasFailed, spansSlots(keys + watch.keys) {
                expected += ["-CROSSSLOT"]
            } else if watch.aborts {
                expected += ["_"]
            } else if last == .null, watch.hasAbsentKey(in: model), !keepsTombstones(since: calm) {
                // The shard may have removed a newer tombstone, and cannot tell whose it was.
                expected += ["_"]
            } else if last == .null, !watch.keys.isEmpty, recoveryCount > recoveries {
                // The shard was recovered during this pipeline, and cannot tell whether that has undone a change.
                expected += ["_"]
            } else if queued.contains(where: \.exceedsLimit) {
                expected += ["-LIMIT"]
            } else {
                if let fault = fault(ofTransaction: queued, last) { return fault }
                expected += last.words
            }
            let found = replies[before.count...].flatMap(\.words)
            return found == expected ? nil : "\(queued.map(\.words)) after \(before.map(\.words)) give \(found)"
        }
    }

    /// How often the shards of this database have lost all their members.
    private var recoveryCount: Int {
        let shard = clients.cluster.shard(of: Array("{db\(Self.database)}".utf8))
        return clients.cluster.losses.count { clients.isSharded || $0.shard == shard }
    }

    /// The commands before a MULTI.
    private func prelude() -> [RedisStep] {
        let change = steps.change()
        let key = change.words[1]
        // This key is in the same hash slot, and never has a value.
        let other = "\(key.dropLast())9"
        let keys = [[key], [key], [key, other], [other, key]].randomElement(using: &clients.random)!
        let watch = RedisStep.constant(["WATCH"] + keys, "+OK")
        let delete = RedisStep.on(["DEL", key]) { exchange(&$0, with: RedisModel.Value()).exists.asReply }
        switch clients.random.number(1...12) {
        case 1...2: return [watch]
        case 3: return [watch, change]
        case 4: return [watch, change, clients.random.chance(0.5) ? watch : .constant(["UNWATCH"], "+OK")]
        case 5: return [watch, change, delete]
        case 6...7: return [change]
        default: return []
        }
    }

    /// Whether the primary must still know of a key that was deleted in this calm period.
    private func keepsTombstones(since calm: Int?) -> Bool {
        calm != nil && calm == clients.cluster.checkers?.calmPeriod && !clients.mayLackMemory
    }

    private func audits() -> [Part] {
        guard clients.isSharded else { return [audit(steps.keys)] }
        return Dictionary(grouping: steps.keys, by: RedisSteps.tag).sorted { $0.key < $1.key }.map { audit($0.value) }
    }

    /// Reads the values and deadlines in one transaction. Even after a loss, the two trees of a sorted set must agree.
    private func audit(_ keys: [String]) -> Part {
        let values = keys.flatMap { key -> [RedisStep] in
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
        let reads = values + (steps.usesDeadlines ? keys.map { steps.deadlineQuery($0) } : [])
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
        let start = command == "SCAN" ? steps.prefix : ""
        let narrowStart = clients.random.chance(0.3) ? start + (command == "SCAN" ? "{a}" : "m1") : start
        let options =
            ["COUNT", "\(clients.random.number(1...12))", "MATCH", narrowStart + "*"]
            + (onlyStrings ? ["TYPE", "string"] : [])
        func items() -> Set<String> { allItems().filter { $0.hasPrefix(narrowStart) } }
        func allItems() -> Set<String> {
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
