internal import KVHistory
internal import KVShardMap

/// Draws Redis commands for a few keys, each with its meaning. The letter of a key tells its type. The nodes have tiny
/// pages, so most collections are trees of several levels.
struct RedisSteps {
    private typealias Value = RedisModel.Value

    private static let ok = ["+OK"]
    /// Days may pass in a history.
    private static let longestHistoryMilliseconds = 10 * 86_400_000
    private static let types: [(letter: String, name: String)] = [
        ("s", "string"), ("n", "string"), ("h", "hash"), ("t", "set"), ("l", "list"), ("z", "zset"), ("x", "zset"),
    ]
    /// The ways to state a deadline: three years, and the year 2150.
    private static let deadlines: [(option: String, command: String, amount: String, kind: RedisModel.Deadline)] = [
        ("EX", "EXPIRE", "100000000", .inThreeYears), ("PX", "PEXPIRE", "100000000000", .inThreeYears),
        ("EXAT", "EXPIREAT", "5680000000", .in2150), ("PXAT", "PEXPIREAT", "5680000000000", .in2150),
    ]
    /// For each type, commands that change nothing if their key is absent, with the reply that they then get.
    private static let typedCommands: [(type: String, line: String, reply: String)] = [
        ("string", "GET K", "_"), ("string", "GETDEL K", "_"), ("string", "SET K v XX GET", "_"),
        ("hash", "HLEN K", ":0"), ("hash", "HDEL K m0", ":0"), ("set", "SREM K m0", ":0"), ("set", "SPOP K", "_"),
        ("set", "SINTERSTORE K K", ":0"), ("list", "LLEN K", ":0"), ("list", "RPUSHX K v", ":0"),
        ("list", "LTRIM K 1 0", "+OK"), ("zset", "ZADD K XX 1 m0", ":0"), ("zset", "ZREMRANGEBYRANK K 0 -1", ":0"),
    ]
    /// For each letter, commands with a wrong argument. `K` stands for the key.
    private static let mistakes: [String: [String]] = [
        "s": [
            "SET K v NX XX", "SET K v EX 0", "SET K v EX 5 PX 5", "SET K v KEEPTTL EX 5", "SETEX K -1 v", "MSET K v K",
            "GETEX K NX", "SETRANGE K -1 v", "SETRANGE K 600000000 v", "GETRANGE K a 1", "EXPIRE K 5 NX XX",
            "EXPIRE K 5 GT LT", "EXPIRE K 5 SOON", "EXPIRE K 9223372036854775807",
        ],
        "n": ["INCRBY K 1.5", "INCRBY K 01", "DECRBY K -9223372036854775808", "INCRBYFLOAT K x", "INCRBYFLOAT K inf"],
        "h": ["HSET K m0 1 m1.", "HINCRBY K m0 x", "HINCRBYFLOAT K m0 x", "HINCRBYFLOAT K m0 inf", "HSCAN K x"],
        "t": ["SPOP K -1", "SPOP K 1 2", "SSCAN K x"],
        "l": [
            "LPOP K -1", "RPOP K 1 2", "LINSERT K NEAR m0 v", "LREM K x m0", "LTRIM K 1 x", "BLPOP K -1", "BLPOP K x",
        ],
        "z": [
            "ZADD K 9 m0 x m1.", "ZADD K 9 m0 9", "ZADD K NX XX 9 m0", "ZADD K GT LT 9 m0", "ZADD K INCR 9 m0 9 m1.",
            "ZADD K nan m0", "ZREMRANGEBYSCORE K -inf x", "ZRANGE K 0 1 LIMIT 0 1", "ZRANGE K 0 1 BYRANK",
            "ZUNIONSTORE K 0 K", "ZUNIONSTORE K 2 K", "ZINTERSTORE K 1 K WEIGHTS x", "ZINTERSTORE K 1 K AGGREGATE AVG",
        ],
        "x": ["ZREMRANGEBYLEX K m +", "ZRANGE K - + BYLEX WITHSCORES", "ZPOPMIN K x"],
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

    var keys: [String] { letters.flatMap { letter in (0...2).map { key(letter, $0) } } }

    mutating func next() -> RedisStep {
        let letter = pick(letters)
        if random.chance(0.12) { return keyStep(letter) }
        if usesDeadlines, random.chance(0.15) { return expire(key(letter)) }
        if random.chance(0.05) { return serverStep() }
        if random.chance(0.05) { return mistake(letter) }
        if random.chance(0.03) { return databaseStep() }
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

    /// A cheap command whose reply shows how often it has run. It needs no key of the types in use.
    mutating func count() -> RedisStep {
        if !letters.contains("n") { letters.append("n") }
        return .on(["INCR", key("n", 0)]) { Self.add(1, to: &$0.string) }
    }

    // MARK: Arguments

    private mutating func pick<Element>(_ elements: [Element]) -> Element { elements.randomElement(using: &random)! }

    /// Mostly the first key of the type.
    mutating func key(_ letter: String) -> String { key(letter, pick([0, 0, 0, 0, 1, 1, 2])) }

    /// The last key of each type has a hash slot of its own, and all others share one.
    private func key(_ letter: String, _ index: Int) -> String {
        "\(prefix){\(index == 2 ? letter : "a")}\(letter)\(index)"
    }

    /// The keys among a command's words.
    func keys(in words: [String]) -> [String] { words[0] == "KEYS" ? [] : words.filter { $0.hasPrefix(prefix + "{") } }

    /// Two keys have the same hash slot if they have the same tag.
    static func tag(of key: String) -> Character { key.dropLast(3).last! }

    private mutating func name() -> String {
        let number = random.number(0...29)
        return "m\(number)" + (number == 28 ? "\n\u{FF}'" : "")
            + String(repeating: ".", count: number == 29 ? 70 : number % 4)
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

    private static func replace(_ value: inout Value, with string: String, deadline: RedisModel.Deadline? = nil)
        -> [String]
    {
        value = Value(string: string, deadline: deadline)
        return ok
    }

    // MARK: Keys and the server

    private mutating func keyStep(_ letter: String) -> RedisStep {
        let (key, other, all) = (key(letter), key(letter), keys)
        let type = Self.types.first { $0.letter == letter }!.name
        switch random.number(usesDeadlines ? 1...13 : 1...7) {
        case 1:
            return RedisStep([pick(["DEL", "UNLINK"]), key, other]) { model, _ in
                defer { for name in [key, other] { model[name] = Value() } }
                return Set([key, other]).count { model[$0].exists }.asReply
            }
        case 2:
            // A key counts as often as it is named.
            let times = random.chance(0.05) ? 400 : 1
            return RedisStep([pick(["EXISTS", "TOUCH"])] + repeatElement(all, count: times).joined()) { model, _ in
                (times * model.values.count).asReply
            }
        case 3: return .on(["TYPE", key]) { [$0.exists ? "+" + type : "+none"] }
        case 4:
            let overwrites = random.chance(0.5)
            return RedisStep([overwrites ? "RENAME" : "RENAMENX", key, other]) { model, _ in
                guard model[key].exists else { return ["-ERR"] }
                if !overwrites, model[other].exists { return 0.asReply }
                let value = exchange(&model[key], with: Value())
                model[other] = value
                return overwrites ? Self.ok : 1.asReply
            }
        case 5, 6:
            let command = pick(Self.typedCommands.filter { $0.type != type })
            return .on(Self.words(command.line, key)) { [$0.exists ? "-WRONGTYPE" : command.reply] }
        case 7: return .on(["MGET", key]) { [$0.string ?? "_"] }
        case 8: return .on(["PERSIST", key]) { ($0.deadline.take() != nil).asReply }
        case 9, 10: return deadlineQuery(key)
        case 11:
            return .on(pick([["PEXPIRE", key, "-1"], ["EXPIREAT", key, "1"]])) {
                exchange(&$0, with: Value()).exists.asReply
            }
        default: return expire(key)
        }
    }

    private mutating func expire(_ key: String) -> RedisStep {
        let (deadline, option) = (pick(Self.deadlines), pick([[], [], ["NX"], ["XX"], ["GT"], ["LT"]]))
        return RedisStep([deadline.command, key, deadline.amount] + option) { model, reply in
            var isRefused = !model[key].exists || option == ["XX"] || option == ["GT"]
            if let old = model[key].deadline {
                isRefused = option == ["NX"] || option == [deadline.kind > old ? "LT" : "GT"]
                // The order of two such deadlines depends on the clocks.
                if option == ["GT"] || option == ["LT"], old == deadline.kind || model.now == nil {
                    isRefused = reply == 0.asReply
                }
            }
            if !isRefused { model[key].deadline = deadline.kind }
            return (!isRefused).asReply
        }
    }

    mutating func deadlineQuery(_ key: String) -> RedisStep {
        let command = pick(["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"])
        return RedisStep([command, key]) { model, reply in
            guard let deadline = model[key].deadline else { return (model[key].exists ? -1 : -2).asReply }
            let amount = Int(reply.joined().dropFirst()) ?? 0
            guard let now = model.now else { return amount > 1_000_000 ? reply : ["a distant deadline"] }
            let end = deadline == .in2150 ? 5_680_000_000_000 : now + 100_000_000_000
            let unit = command.hasPrefix("P") ? 1 : 1000
            let expected = (command.hasSuffix("TTL") ? end - now : end) / unit
            return abs(amount - expected) < Self.longestHistoryMilliseconds / unit ? reply : expected.asReply
        }
    }

    /// A command about all keys.
    private mutating func databaseStep() -> RedisStep {
        switch random.number(1...4) {
        case 1, 2:
            let patterns: [(String, (String) -> Bool)] = [
                ("*", { _ in true }), ("{?}?[0-2]", { _ in true }), ("*[^0]", { $0.last != "0" }),
                ("\\{a}*", { Self.tag(of: $0) == "a" }), ("*}?[2-1]", { $0.last != "0" }), ("{a}?", { _ in false }),
            ]
            let (pattern, matches) = pick(patterns)
            return .unordered(["KEYS", prefix + pattern]) { $0.values.keys.filter(matches) }
        case 3:
            return RedisStep(["DBSIZE"]) { model, reply in
                let mayHaveOthers = !model.isComplete && Int(reply.joined().dropFirst()) ?? -1 > model.values.count
                return mayHaveOthers ? reply : model.values.count.asReply
            }
        default:
            return RedisStep(["INFO", "keyspace"]) { model, reply in
                // INFO leaves out a database that is unavailable.
                let start = "db\(RedisDataCaller.database):"
                let line = reply.joined().split(separator: "\r\n").first { $0.hasPrefix(start) }
                let expiring = model.values.count { $0.value.deadline != nil }
                let expected = "\(start)keys=\(model.values.count),expires=\(expiring),"
                return line?.hasPrefix(expected) != false || !model.isComplete ? reply : [expected]
            }.outsideMulti
        }
    }

    /// A command that must fail, and change nothing.
    private mutating func mistake(_ letter: String) -> RedisStep {
        let (key, absent) = (key(letter), key("u", 0))
        switch random.number(1...10) {
        case 1: return .beyondLimit(["SETRANGE", absent, "100000000", "v"])
        case 2: return .beyondLimit(["BLPOP"] + repeatElement(absent, count: 129) + ["1"])
        case 3:
            return .constant(Self.words(pick(["NOSUCH K", "DEL", "GETDEL K K", "RPUSH K"]), key), "-ERR").outsideMulti
        default: return .constant(Self.words(pick(Self.mistakes[letter]!), key), "-ERR")
        }
    }

    private static func words(_ line: String, _ key: String) -> [String] { line.asCommand.map { $0 == "K" ? key : $0 } }

    /// A command that does not depend on the data, with a text that its reply must have.
    private mutating func serverStep() -> RedisStep {
        let (port, digest) = ("\(SimulatedRedisHost.port)", String(repeating: "0", count: 40))
        if random.chance(0.01) {
            let text = String(repeating: "long ", count: random.number(2000...25_000))
            return .constant(["ECHO", text], text).outsideMulti
        }
        if random.chance(0.05) {
            return RedisStep(["TIME"]) { model, reply in
                let error = model.now.map { abs($0 - 1000 * (Int(reply.first ?? "") ?? 0)) } ?? 0
                return reply.count == 2 && error < Self.longestHistoryMilliseconds ? reply : ["the time"]
            }
        }
        let commands: [(String, String)] = [
            ("PING", "+PONG"), ("PING hello", "hello"), ("ECHO hello", "hello"), ("ROLE", "master"),
            ("READONLY", "+OK"), ("HELLO", "standalone"), ("HELLO 4", "-NOPROTO"), ("SELECT 16", "-ERR"),
            ("CLIENT SETNAME other", "+OK"), ("CLIENT ID", ":"), ("CLIENT KILL", "-ERR"), ("WAIT 1 0", ":"),
            // The other sections of INFO describe the real process and its host, so a seed would not decide them.
            ("INFO clients stats replication keyspace", "role:master"), ("INFO persistence", "loading:0"),
            ("CONFIG GET data*", "databases 16"),
            ("CONFIG SET notify-keyspace-events Ex", "+OK"), ("COMMAND INFO get", "get :2 +readonly"),
            ("COMMAND GETKEYS mset a 1 b 2", "a b"), ("COMMAND LIST", "zscan"), ("CLUSTER KEYSLOT a", ":15495"),
            ("CLUSTER SLOTS", "-ERR"), ("CLUSTER SHARDS", "-ERR"), ("CLUSTER NODES", "-ERR"),
            ("CLUSTER INFO", "-ERR"), ("SENTINEL GET-MASTER-ADDR-BY-NAME db1", port),
            ("SENTINEL MASTER cache", port), ("SENTINEL MASTERS", "mymaster"), ("SCRIPT EXISTS \(digest)", ":0"),
            ("EVALSHA \(digest) 0", "-NOSCRIPT"), ("EVAL run 1", "-ERR"), ("EVAL run -1", "-ERR"),
            ("EVAL nonsense 0", "-ERR"), ("SCRIPT KILL", "-ERR"), ("SCRIPT LOAD", "-ERR"),
            ("COMMAND GETKEYS eval run 1 a b", "a"), ("COMMAND GETKEYS ping", "-ERR"), ("CONFIG REWRITE", "-ERR"),
            ("CONFIG SET notify-keyspace-events En", "-LIMIT"),
        ]
        let (line, ordinaryPart) = pick(commands)
        // No simulated node announces its Cluster port, so none redirects, and there are no masters to describe.
        let clusterPart =
            switch line {
            case "HELLO": "mode cluster"
            case "CLUSTER KEYSLOT a": ordinaryPart
            case _ where line.hasPrefix("CLUSTER"): "-CLUSTERDOWN"
            case _ where line.hasPrefix("SENTINEL"): "-ERR"
            default: ordinaryPart
            }
        return RedisStep(line.asCommand) { model, reply in
            let part = model.isAtClusterPort ? clusterPart : ordinaryPart
            // A node that has not read the registry yet knows no address.
            let isStarting = reply == ["-LOADING"] && line.hasPrefix("SENTINEL")
            return isStarting || reply.joined(separator: " ").firstRange(of: part) != nil ? reply : [part]
        }
    }

    // MARK: Strings

    private mutating func stringStep() -> RedisStep {
        // Some strings begin as a stored hash does.
        let (key, other, text) = (key("s"), key("s"), random.chance(0.1) ? "\u{FF}RDS\u{1}m" : name())
        switch random.number(usesDeadlines ? 1...14 : 1...12) {
        case 1, 2:
            let (condition, returnsOld) = (pick([[], ["NX"], ["XX"]]), random.chance(0.3))
            let deadline = pick(Self.deadlines)
            let expiry = usesDeadlines ? pick([[], ["KEEPTTL"], [deadline.option, deadline.amount]]) : []
            let options: [String] = condition + expiry + (returnsOld ? ["GET"] : [])
            return .on(["SET", key, text] + options) { value in
                let (old, isRefused) = (value, condition == [value.exists ? "NX" : "XX"])
                let next = expiry == ["KEEPTTL"] ? old.deadline : expiry.isEmpty ? nil : deadline.kind
                let reply = isRefused ? ["_"] : Self.replace(&value, with: text, deadline: next)
                return returnsOld ? [old.string ?? "_"] : reply
            }
        case 3: return RedisStep(["MGET", key, other]) { model, _ in [key, other].map { model[$0].string ?? "_" } }
        case 4 where random.chance(0.3):
            let condition = pick([[], ["NX"], ["XX"]])
            return RedisStep(["MSETEX", "2", key, text, other, "b", "KEEPTTL"] + condition) { model, _ in
                if [key, other].contains(where: { condition == [model[$0].exists ? "NX" : "XX"] }) { return 0.asReply }
                for (name, string) in [(key, text), (other, "b")] {
                    let deadline = model[name].deadline
                    _ = Self.replace(&model[name], with: string, deadline: deadline)
                }
                return 1.asReply
            }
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
            let (start, stop) = (random.number(-4...4), random.number(-1...8))
            return .on(["GETRANGE", key, "\(start)", "\(stop)"]) { value in
                let characters = Array(value.string ?? "")
                return [String(characters[Self.range(start, stop, of: characters.count)])]
            }
        case 10: return .on(["STRLEN", key]) { ($0.string?.count ?? 0).asReply }
        case 11:
            return .on(["SETNX", key, text]) { value in
                defer { value.string = value.string ?? text }
                return (!value.exists).asReply
            }
        case 12: return .on(["INCRBY", key, "\(Int.max)"]) { Self.add(Int.max, to: &$0.string) }
        case 13:
            return .on(pick([["SETEX", key, "100000000", text], ["PSETEX", key, "100000000000", text]])) {
                Self.replace(&$0, with: text, deadline: .inThreeYears)
            }
        default:
            let deadline = pick(Self.deadlines)
            let option = pick([[], ["PERSIST"], [deadline.option, deadline.amount]])
            return .on(["GETEX", key] + option) { value in
                if !option.isEmpty { value.deadline = option == ["PERSIST"] ? nil : deadline.kind }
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
        guard let old = Int(text ?? "0"), !old.addingReportingOverflow(amount).overflow else { return ["-ERR"] }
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
        switch random.number(1...16) {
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
        case 12:
            if random.chance(0.5) {
                return .on(["HINCRBY", key, "most", "\(Int.max)"]) { Self.add(Int.max, to: &$0.fields["most"]) }
            }
            return .on(["HMSET", key, field, ""]) { value in
                value.fields[field] = ""
                return Self.ok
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
        switch random.number(1...15) {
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
        case 10:
            return .on(["BLPOP", key, "0.01"]) { $0.exists ? [key, $0.list.removeFirst()] : ["_"] }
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
        switch random.number(1...19) {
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
        case 13:
            let option = pick(["NX", "XX", "GT", "LT"])
            return .on(["ZADD", key, option, "INCR", score.asWord, member]) { value in
                let old = value.scores[member]
                if option == (old == nil ? "XX" : "NX") { return ["_"] }
                if old != nil, option == "GT" && score <= 0 || option == "LT" && score >= 0 { return ["_"] }
                value.scores[member] = (old ?? 0) + score
                return [value.scores[member]!.asWord]
            }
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
