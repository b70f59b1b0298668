internal import KVHistory
internal import KVSharding

/// Draws Redis commands for a few keys, each with its meaning. The letter of a key tells its type. The nodes have tiny
/// pages, so most collections are trees of several levels.
struct RedisSteps {
    private typealias Value = RedisModel.Value

    private static let ok = ["+OK"]
    private static let types: [(letter: String, name: String)] = [
        ("s", "string"), ("n", "string"), ("h", "hash"), ("t", "set"), ("l", "list"), ("z", "zset"), ("x", "zset"),
    ]
    /// Deadlines that no history reaches, by the option that states them: three years, and the year 2150.
    private static let deadlines: [(option: String, command: String, amount: String)] = [
        ("EX", "EXPIRE", "100000000"), ("PX", "PEXPIRE", "100000000000"),
        ("EXAT", "EXPIREAT", "5680000000"), ("PXAT", "PEXPIREAT", "5680000000000"),
    ]

    /// What all keys begin with.
    let prefix: String
    let usesDeadlines: Bool
    var random: SeededRandom
    /// The letters of the types in use. With few types, the collections grow larger.
    private var letters: [String] = []

    init(prefix: String, seed: UInt64) {
        self.prefix = prefix
        random = SeededRandom(seed: seed)
        usesDeadlines = random.chance(0.3)
        letters = Self.types.map(\.letter).shuffled(using: &random).suffix(random.number(1...4))
    }

    var keys: [String] { letters.flatMap { letter in (0...2).map { "\(prefix)\(letter)\($0)" } } }

    mutating func next() -> RedisStep {
        let letter = pick(letters)
        if random.chance(0.12) { return keyStep(letter) }
        if random.chance(0.05) { return serverStep() }
        switch letter {
        case "s": return stringStep()
        case "n": return numberStep()
        case "h": return hashStep()
        case "t": return setStep()
        case "l": return listStep()
        case "z": return sortedSetStep()
        default: return lexicalStep()
        }
    }

    /// A command that certainly changes its key.
    mutating func change() -> RedisStep {
        let (letter, name) = (pick(letters), "new\(random.next() >> 32)")
        let key = key(letter)
        switch letter {
        case "s", "n": return .on(["SET", key, "7"]) { Self.replace(&$0, with: "7") }
        case "h": return hashSet(key, [(name, "1")])
        case "t": return setAdd(key, [name])
        case "l": return push(key, [name], "RPUSH")
        default: return sortedAdd(key, [(name, 0)], options: [])
        }
    }

    // MARK: Arguments

    private mutating func pick<Element>(_ elements: [Element]) -> Element { elements.randomElement(using: &random)! }

    /// Mostly the first key of the type.
    mutating func key(_ letter: String) -> String { "\(prefix)\(letter)\(pick([0, 0, 0, 0, 1, 1, 2]))" }

    private mutating func name() -> String {
        let number = random.number(0...29)
        return "m\(number)" + String(repeating: ".", count: number == 29 ? 70 : number % 4)
    }

    private mutating func names() -> [String] { (1...pick([1, 2, 3, 8, 16])).map { _ in name() } }
    private mutating func half() -> Double { Double(random.number(-6...12)) / 2 }
    private mutating func index() -> Int { random.chance(0.3) ? pick([0, -1]) : random.number(-12...12) }

    /// The positions between two indices, which count from the end if they are negative.
    private static func range(_ start: Int, _ stop: Int, of count: Int) -> Range<Int> {
        let first = max(0, start < 0 ? count + start : start)
        let last = min(count - 1, stop < 0 ? count + stop : stop)
        return first > last ? 0..<0 : first..<last + 1
    }

    private static func replace(_ value: inout Value, with string: String, hasDeadline: Bool = false) -> [String] {
        value = Value(string: string, hasDeadline: hasDeadline)
        return ok
    }

    // MARK: Keys and the server

    private mutating func keyStep(_ letter: String) -> RedisStep {
        let (key, other, all) = (key(letter), key(letter), keys)
        switch random.number(usesDeadlines ? 1...13 : 1...7) {
        case 1:
            return RedisStep([pick(["DEL", "UNLINK"]), key, other]) { model, _ in
                defer { for name in [key, other] { model[name] = Value() } }
                return Set([key, other]).count { model[$0].exists }.asReply
            }
        case 2: return RedisStep([pick(["EXISTS", "TOUCH"])] + all) { model, _ in model.values.count.asReply }
        case 3:
            let type = Self.types.first { $0.letter == letter }!.name
            return .on(["TYPE", key]) { [$0.exists ? "+" + type : "+none"] }
        case 4:
            let overwrites = random.chance(0.5)
            return RedisStep([overwrites ? "RENAME" : "RENAMENX", key, other]) { model, _ in
                guard model[key].exists else { return ["-ERR"] }
                if !overwrites, model[other].exists { return 0.asReply }
                let value = exchange(&model[key], with: Value())
                model[other] = value
                return overwrites ? Self.ok : 1.asReply
            }
        case 5: return .on([letter == "l" ? "HLEN" : "LLEN", key]) { $0.exists ? ["-WRONGTYPE"] : 0.asReply }
        case 6: return .unordered(["KEYS", prefix + pick(["*", "?[0-2]", "[^0-9]*", "*?"])]) { Array($0.values.keys) }
        case 7:
            // Keys of earlier generations may be left.
            return RedisStep(["DBSIZE"]) { model, reply in
                Int(reply.joined().dropFirst()) ?? -1 >= model.values.count ? reply : model.values.count.asReply
            }
        case 8:
            return .on(["PERSIST", key]) { exchange(&$0.hasDeadline, with: false).asReply }
        case 9:
            return RedisStep([pick(["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"]), key]) { model, reply in
                guard model[key].hasDeadline else { return (model[key].exists ? -1 : -2).asReply }
                return Int(reply.joined().dropFirst()) ?? 0 > 1_000_000 ? reply : ["a distant deadline"]
            }
        case 10: return .on(["PEXPIRE", key, "-1"]) { exchange(&$0, with: Value()).exists.asReply }
        default:
            let (deadline, option) = (pick(Self.deadlines), pick([[], ["NX"], ["XX"]]))
            return .on([deadline.command, key, deadline.amount] + option) { value in
                guard value.exists, option != [value.hasDeadline ? "NX" : "XX"] else { return 0.asReply }
                value.hasDeadline = true
                return 1.asReply
            }
        }
    }

    /// A command that does not depend on the data, with a text that its reply must have.
    private mutating func serverStep() -> RedisStep {
        let (port, digest) = ("\(SimulatedRedisHost.port)", String(repeating: "0", count: 40))
        let commands: [(String, String)] = [
            ("PING", "+PONG"), ("PING hello", "hello"), ("ECHO hello", "hello"), ("ROLE", "master"),
            ("READONLY", "+OK"), ("HELLO", "standalone"), ("HELLO 4", "-NOPROTO"), ("SELECT 16", "-ERR"),
            ("CLIENT SETNAME other", "+OK"), ("CLIENT ID", ":"), ("CLIENT KILL", "-ERR"), ("WAIT 1 0", ":"),
            // The other sections of INFO describe the real process and its host, so a seed would not decide them.
            ("INFO clients stats replication keyspace", "role:master"), ("INFO persistence", "loading:0"),
            ("CONFIG GET data*", "databases 16"),
            ("CONFIG SET notify-keyspace-events Ex", "+OK"), ("COMMAND INFO get", "get :2 +readonly"),
            ("COMMAND GETKEYS mset a 1 b 2", "a b"), ("COMMAND LIST", "zscan"), ("CLUSTER KEYSLOT a", ":15495"),
            ("CLUSTER SLOTS", port), ("CLUSTER SHARDS", port), ("CLUSTER NODES", "myself"),
            ("CLUSTER INFO", "cluster_state:ok"), ("SENTINEL GET-MASTER-ADDR-BY-NAME db1", port),
            ("SENTINEL MASTER cache", port), ("SENTINEL MASTERS", "mymaster"), ("SCRIPT EXISTS \(digest)", ":0"),
            ("EVALSHA \(digest) 0", "-NOSCRIPT"), ("SCRIPT FLUSH", "+OK"),
        ]
        let (line, part) = pick(commands)
        return RedisStep(line.split(separator: " ").map(String.init)) { _, reply in
            // A node that has not read the registry yet knows no address.
            let isStarting = reply == ["-LOADING"] && (line.hasPrefix("CLUSTER") || line.hasPrefix("SENTINEL"))
            return isStarting || reply.joined(separator: " ").firstRange(of: part) != nil ? reply : [part]
        }
    }

    // MARK: Strings

    private mutating func stringStep() -> RedisStep {
        let (key, other, text) = (key("s"), key("s"), name())
        switch random.number(usesDeadlines ? 1...12 : 1...10) {
        case 1, 2:
            let (condition, returnsOld) = (pick([[], ["NX"], ["XX"]]), random.chance(0.3))
            let deadline = pick(Self.deadlines)
            let expiry = usesDeadlines ? pick([[], ["KEEPTTL"], [deadline.option, deadline.amount]]) : []
            let options: [String] = condition + expiry + (returnsOld ? ["GET"] : [])
            return .on(["SET", key, text] + options) { value in
                let (old, isRefused) = (value, condition == [value.exists ? "NX" : "XX"])
                let hasDeadline = expiry == ["KEEPTTL"] ? old.hasDeadline : !expiry.isEmpty
                let reply = isRefused ? ["_"] : Self.replace(&value, with: text, hasDeadline: hasDeadline)
                return returnsOld ? [old.string ?? "_"] : reply
            }
        case 3: return RedisStep(["MGET", key, other]) { model, _ in [key, other].map { model[$0].string ?? "_" } }
        case 4:
            let overwrites = random.chance(0.5)
            return RedisStep([overwrites ? "MSET" : "MSETNX", key, text, other, "b"]) { model, _ in
                if !overwrites, model[key].exists || model[other].exists { return 0.asReply }
                model[key] = Value(string: text)
                model[other] = Value(string: "b")
                return overwrites ? Self.ok : 1.asReply
            }
        case 5: return .on(["GETSET", key, text]) { [exchange(&$0, with: Value(string: text)).string ?? "_"] }
        case 6: return .on(["GETDEL", key]) { [exchange(&$0, with: Value()).string ?? "_"] }
        case 7:
            return .on(["APPEND", key, text]) { value in
                value.string = (value.string ?? "") + text
                return value.string!.count.asReply
            }
        case 8:
            let offset = random.number(0...6)
            return .on(["SETRANGE", key, "\(offset)", text]) { value in
                var old = value.string ?? ""
                while old.count < offset { old += "\0" }
                value.string = "\(old.prefix(offset))\(text)\(old.dropFirst(offset + text.count))"
                return value.string!.count.asReply
            }
        case 9:
            let (start, stop) = (random.number(0...4), random.number(0...8))
            return .on(["GETRANGE", key, "\(start)", "\(stop)"]) {
                [String(($0.string ?? "").prefix(stop + 1).dropFirst(start))]
            }
        case 10: return .on(["STRLEN", key]) { ($0.string?.count ?? 0).asReply }
        case 11: return .on(["SETEX", key, "100000000", text]) { Self.replace(&$0, with: text, hasDeadline: true) }
        default:
            let persists = random.chance(0.5)
            return .on(["GETEX", key] + (persists ? ["PERSIST"] : ["EX", "100000000"])) { value in
                value.hasDeadline = !persists
                return [value.string ?? "_"]
            }
        }
    }

    private mutating func numberStep() -> RedisStep {
        let (key, amount, fraction) = (key("n"), random.number(1...99), half())
        if random.chance(0.2) { return .on(["GET", key]) { [$0.string ?? "_"] } }
        if random.chance(0.1) {
            return .on(["INCRBYFLOAT", key, fraction.asWord]) { Self.add(fraction, to: &$0.string) }
        }
        let (words, change) = pick([
            (["INCR", key], 1), (["DECR", key], -1), (["INCRBY", key, "\(amount)"], amount),
            (["DECRBY", key, "\(amount)"], -amount),
        ])
        return .on(words) { Self.add(change, to: &$0.string) }
    }

    private static func add(_ amount: Int, to text: inout String?) -> [String] {
        guard let old = Int(text ?? "0") else { return ["-ERR"] }
        text = "\(old + amount)"
        return (old + amount).asReply
    }

    private static func add(_ amount: Double, to text: inout String?) -> [String] {
        guard let old = Double(text ?? "0") else { return ["-ERR"] }
        text = (old + amount).asWord
        return [(old + amount).asWord]
    }

    // MARK: Hashes

    private func hashSet(_ key: String, _ pairs: [(String, String)]) -> RedisStep {
        .on(["HSET", key] + pairs.flatMap { [$0, $1] }) { value in
            pairs.count { value.fields.updateValue($1, forKey: $0) == nil }.asReply
        }
    }

    private mutating func hashStep() -> RedisStep {
        let (key, field, fields) = (key("h"), name(), names())
        let (amount, fraction) = (random.number(-9...9), half())
        switch random.number(1...15) {
        case 1: return .on(["HGET", key, field]) { [$0.fields[field] ?? "_"] }
        case 2: return .on(["HMGET", key] + fields) { value in fields.map { value.fields[$0] ?? "_" } }
        case 3: return .unordered(["HGETALL", key], groupSize: 2) { $0[key].fields.flatMap { [$0.key, $0.value] } }
        case 4:
            return random.chance(0.5)
                ? .unordered(["HKEYS", key]) { Array($0[key].fields.keys) }
                : .unordered(["HVALS", key]) { Array($0[key].fields.values) }
        case 5: return .on(["HLEN", key]) { $0.fields.count.asReply }
        case 6:
            return random.chance(0.5)
                ? .on(["HEXISTS", key, field]) { ($0.fields[field] != nil).asReply }
                : .on(["HSTRLEN", key, field]) { ($0.fields[field]?.count ?? 0).asReply }
        case 7:
            return .on(["HSETNX", key, field, "1"]) { value in
                defer { value.fields[field] = value.fields[field] ?? "1" }
                return (value.fields[field] == nil).asReply
            }
        case 8: return .on(["HINCRBY", key, field, "\(amount)"]) { Self.add(amount, to: &$0.fields[field]) }
        case 9: return .on(["HINCRBYFLOAT", key, field, fraction.asWord]) { Self.add(fraction, to: &$0.fields[field]) }
        case 10, 11:
            return .on(["HDEL", key] + fields) { value in
                fields.count { value.fields.removeValue(forKey: $0) != nil }.asReply
            }
        default: return hashSet(key, fields.map { ($0, random.chance(0.7) ? "\(random.number(0...99))" : name()) })
        }
    }

    // MARK: Sets

    private func setAdd(_ key: String, _ members: [String]) -> RedisStep {
        .on(["SADD", key] + members) { value in
            members.count { value.scores.updateValue(1, forKey: $0) == nil }.asReply
        }
    }

    private func remove(_ command: String, _ key: String, _ members: [String]) -> RedisStep {
        .on([command, key] + members) { value in members.count { value.scores.removeValue(forKey: $0) != nil }.asReply }
    }

    private mutating func setStep() -> RedisStep {
        let (key, other, member, members) = (key("t"), key("t"), name(), names())
        switch random.number(1...13) {
        case 1: return .unordered(["SMEMBERS", key]) { Array($0[key].scores.keys) }
        case 2: return .on(["SCARD", key]) { $0.scores.count.asReply }
        case 3: return .on(["SISMEMBER", key, member]) { ($0.scores[member] != nil).asReply }
        case 4:
            return .on(["SMISMEMBER", key] + members) { set in members.flatMap { (set.scores[$0] != nil).asReply } }
        case 5: return remove("SREM", key, members)
        case 6:
            return RedisStep(["SMOVE", key, other, member]) { model, _ in
                guard model[key].scores[member] != nil else { return 0.asReply }
                model[other].scores[member] = 1
                if key != other { model[key].scores[member] = nil }
                return 1.asReply
            }
        case 7:
            let count = random.chance(0.5) ? random.number(0...6) : nil
            return RedisStep(["SPOP", key] + (count.map { ["\($0)"] } ?? [])) { model, reply in
                if count == nil, !model[key].exists { return ["_"] }
                let expected = min(count ?? 1, model[key].scores.count)
                let popped = reply.filter { model[key].scores.removeValue(forKey: $0) != nil }
                return popped.count == expected ? popped : ["\(expected) members"]
            }
        case 8, 9:
            let (command, destination) = (pick(["SUNION", "SINTER", "SDIFF"]), self.key("t"))
            func combine(_ model: RedisModel) -> [String: Double] {
                if command == "SUNION" { return model[key].scores.merging(model[other].scores) { $1 } }
                return model[key].scores.filter { (model[other].scores[$0.key] != nil) == (command == "SINTER") }
            }
            if random.chance(0.5) { return .unordered([command, key, other]) { Array(combine($0).keys) } }
            return RedisStep([command + "STORE", destination, key, other]) { model, _ in
                model[destination] = Value(scores: combine(model))
                return model[destination].scores.count.asReply
            }
        default: return setAdd(key, members)
        }
    }

    // MARK: Lists

    private func push(_ key: String, _ items: [String], _ command: String) -> RedisStep {
        .on([command, key] + items) { value in
            if command.hasSuffix("X"), !value.exists { return 0.asReply }
            value.list = command.hasPrefix("L") ? items.reversed() + value.list : value.list + items
            return value.list.count.asReply
        }
    }

    private mutating func listStep() -> RedisStep {
        let (key, item, new, start, stop) = (key("l"), name(), name(), index(), index())
        switch random.number(1...13) {
        case 1: return .on(["LLEN", key]) { $0.list.count.asReply }
        case 2:
            return .on(["LRANGE", key, "\(start)", "\(stop)"]) {
                Array($0.list[Self.range(start, stop, of: $0.list.count)])
            }
        case 3:
            return .on(["LINDEX", key, "\(start)"]) {
                [$0.list[Self.range(start, start, of: $0.list.count)].first ?? "_"]
            }
        case 4:
            return .on(["LSET", key, "\(start)", new]) { value in
                guard let index = Self.range(start, start, of: value.list.count).first else { return ["-ERR"] }
                value.list[index] = new
                return Self.ok
            }
        case 5:
            let last = random.chance(0.7) ? -random.number(1...9) : stop
            return .on(["LTRIM", key, "\(start)", "\(last)"]) { value in
                value.list = Array(value.list[Self.range(start, last, of: value.list.count)])
                return Self.ok
            }
        case 6:
            let count = random.number(-2...2)
            return .on(["LREM", key, "\(count)", item]) { value in
                let found = value.list.indices.filter { value.list[$0] == item }
                let removed = count < 0 ? found.suffix(-count) : found.prefix(count == 0 ? .max : count)
                for index in removed.reversed() { value.list.remove(at: index) }
                return removed.count.asReply
            }
        case 7:
            let isAfter = random.chance(0.5)
            return .on(["LINSERT", key, isAfter ? "AFTER" : "BEFORE", item, new]) { value in
                guard let index = value.list.firstIndex(of: item) else { return (value.exists ? -1 : 0).asReply }
                value.list.insert(new, at: isAfter ? index + 1 : index)
                return value.list.count.asReply
            }
        case 8, 9:
            let (isLeft, count) = (random.chance(0.5), random.chance(0.5) ? random.number(0...9) : nil)
            return .on([isLeft ? "LPOP" : "RPOP", key] + (count.map { ["\($0)"] } ?? [])) { value in
                guard value.exists else { return ["_"] }
                return (0..<min(count ?? 1, value.list.count)).map { _ in
                    isLeft ? value.list.removeFirst() : value.list.removeLast()
                }
            }
        default: return push(key, names(), pick(["LPUSH", "RPUSH", "LPUSH", "RPUSH", "LPUSHX", "RPUSHX"]))
        }
    }

    // MARK: Sorted sets

    private func sortedAdd(_ key: String, _ pairs: [(String, Double)], options: [String]) -> RedisStep {
        .on(["ZADD", key] + options + pairs.flatMap { [$1.asWord, $0] }) { value in
            pairs.count { member, score in
                let old = value.scores[member]
                if options.contains(old == nil ? "XX" : "NX") { return false }
                if let old, options.contains(score > old ? "LT" : "GT") { return false }
                value.scores[member] = score
                return old == nil || old != score && options.contains("CH")
            }.asReply
        }
    }

    /// One of the commands that count, list or remove the members between two bounds.
    /// - Parameter axis: `SCORE` or `LEX`.
    private mutating func rangeStep(
        _ key: String,
        by axis: String,
        _ low: String,
        _ high: String,
        _ isWithin: @escaping (_ member: String, _ score: Double) -> Bool
    ) -> RedisStep {
        switch random.number(1...4) {
        case 1:
            return .on([axis == "LEX" ? "ZLEXCOUNT" : "ZCOUNT", key, low, high]) {
                $0.scores.count(where: isWithin).asReply
            }
        case 2:
            return .on(["ZREMRANGEBY" + axis, key, low, high]) { value in
                defer { value.scores = value.scores.filter { !isWithin($0, $1) } }
                return value.scores.count(where: isWithin).asReply
            }
        default:
            let (isReversed, withScores) = (random.chance(0.5), axis == "SCORE" && random.chance(0.5))
            let (offset, limit) = random.chance(0.5) ? (0, -1) : (random.number(0...3), random.number(0...5))
            let bounds = isReversed ? [high, low] : [low, high]
            var words = [(isReversed ? "ZREVRANGEBY" : "ZRANGEBY") + axis, key] + bounds
            if random.chance(0.5) { words = ["ZRANGE", key] + bounds + ["BY" + axis] + (isReversed ? ["REV"] : []) }
            if limit >= 0 { words += ["LIMIT", "\(offset)", "\(limit)"] }
            return .on(words + (withScores ? ["WITHSCORES"] : [])) { value in
                let found = value.ranking.filter(isWithin)
                let part = (isReversed ? found.reversed() : found).dropFirst(offset).prefix(limit < 0 ? .max : limit)
                return part.flatMap { withScores ? [$0.key, $0.value.asWord] : [$0.key] }
            }
        }
    }

    private mutating func sortedSetStep() -> RedisStep {
        let (key, member, members, start, stop) = (key("z"), name(), names(), index(), index())
        let (score, isReversed) = (half(), random.chance(0.5))
        func ordered(_ value: Value) -> [(key: String, value: Double)] {
            isReversed ? value.ranking.reversed() : value.ranking
        }
        switch random.number(1...18) {
        case 1: return .on(["ZCARD", key]) { $0.scores.count.asReply }
        case 2: return .on(["ZSCORE", key, member]) { [$0.scores[member]?.asWord ?? "_"] }
        case 3: return .on(["ZMSCORE", key] + members) { set in members.map { set.scores[$0]?.asWord ?? "_" } }
        case 4:
            return .on([isReversed ? "ZREVRANK" : "ZRANK", key, member]) { value in
                ordered(value).firstIndex { $0.key == member }?.asReply ?? ["_"]
            }
        case 5:
            return .on([isReversed ? "ZREVRANGE" : "ZRANGE", key, "\(start)", "\(stop)", "WITHSCORES"]) { value in
                ordered(value)[Self.range(start, stop, of: value.scores.count)].flatMap { [$0.key, $0.value.asWord] }
            }
        case 6: return remove("ZREM", key, members)
        case 7:
            return .on(["ZINCRBY", key, score.asWord, member]) { value in
                value.scores[member, default: 0] += score
                return [value.scores[member]!.asWord]
            }
        case 8:
            let count = random.number(1...4)
            return .on([isReversed ? "ZPOPMAX" : "ZPOPMIN", key] + (count == 1 ? [] : ["\(count)"])) { value in
                ordered(value).prefix(count).flatMap { [$0.key, value.scores.removeValue(forKey: $0.key)!.asWord] }
            }
        case 9:
            return .on(["ZREMRANGEBYRANK", key, "\(start)", "\(stop)"]) { value in
                let removed = value.ranking[Self.range(start, stop, of: value.scores.count)]
                for item in removed { value.scores[item.key] = nil }
                return removed.count.asReply
            }
        case 10, 11:
            let (high, isOpen) = (random.chance(0.2) ? Double.infinity : half(), random.chance(0.5))
            return rangeStep(key, by: "SCORE", (isOpen ? "(" : "") + score.asWord, high.asWord) {
                (isOpen ? $1 > score : $1 >= score) && $1 <= high
            }
        case 12: return combinationStep(key)
        default:
            let options = pick([[], [], [], ["NX"], ["XX", "CH"], ["GT", "CH"], ["LT"]])
            return sortedAdd(key, members.map { ($0, half()) }, options: options)
        }
    }

    private mutating func combinationStep(_ key: String) -> RedisStep {
        let (other, destination) = (self.key(letters.contains("t") ? "t" : "z"), self.key("z"))
        let (isUnion, aggregate) = (random.chance(0.5), pick(["SUM", "MIN", "MAX"]))
        let options = ["WEIGHTS", "1", "2", "AGGREGATE", aggregate]
        return RedisStep([isUnion ? "ZUNIONSTORE" : "ZINTERSTORE", destination, "2", key, other] + options) {
            model,
            _ in
            let (first, second) = (model[key].scores, model[other].scores.mapValues { 2 * $0 })
            let merged = first.merging(second) {
                aggregate == "SUM" ? $0 + $1 : aggregate == "MIN" ? min($0, $1) : max($0, $1)
            }
            model[destination] = Value(
                scores: merged.filter { isUnion || first[$0.key] != nil && second[$0.key] != nil }
            )
            return model[destination].scores.count.asReply
        }
    }

    /// Ranges of names need a sorted set whose scores are equal.
    private mutating func lexicalStep() -> RedisStep {
        let (key, low, high) = (key("x"), name(), name())
        if random.chance(0.5) { return sortedAdd(key, names().map { ($0, 0) }, options: []) }
        let (lowText, highText) = (pick(["-", "[" + low, "(" + low]), pick(["+", "[" + high, "(" + high]))
        return rangeStep(key, by: "LEX", lowText, highText) { member, _ in
            (lowText == "-" || member > low || lowText == "[" + member)
                && (highText == "+" || member < high || highText == "[" + member)
        }
    }
}
