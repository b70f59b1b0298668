import KVRedisCommands
import KVRedisKeys
import KVShardMap
import TestTiers
import Testing

/// Collections that are trees of pages. Their model is a database whose collections always stay in one record.
struct LargeCollectionTests {
    private let database = Database(shape: .tiny)
    private var random = SeededRandom(seed: 1)

    private static let creators = ["HSET k", "SADD k", "RPUSH k", "ZADD k"]

    /// Fills `k` with the names m0, m1, …. Each number is also the name's value or score.
    private func fill(_ creator: String, _ numbers: Range<Int>, in database: Database? = nil) throws {
        let items = numbers.map {
            creator == "HSET k" ? "m\($0) \($0)" : creator == "ZADD k" ? "\($0) m\($0)" : "m\($0)"
        }
        try (database ?? self.database).words(([creator] + items).joined(separator: " "))
    }

    /// Replaces the placeholders of a command by random words.
    private mutating func expand(_ form: String) -> String {
        form.split(separator: " ").map { word -> String in
            func number(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
            func name() -> String {
                "m\(number(0...99))" + (number(0...19) == 0 ? String(repeating: "x", count: 70) : "")
            }
            return switch word {
            case "name": name()
            case "names": (0..<number(1...12)).map { _ in name() }.joined(separator: " ")
            case "fields": (0..<number(1...12)).map { "\(name()) \($0)" }.joined(separator: " ")
            case "members": (0..<number(1...12)).map { _ in "\(number(-20...20)) \(name())" }.joined(separator: " ")
            case "equals": (0..<number(1...12)).map { _ in "0 \(name())" }.joined(separator: " ")
            case "rank": "\(number(-60...60))"
            case "few": "\(number(0...5))"
            case "score": (number(0...1) == 0 ? "(" : "") + "\(number(-22...22))"
            case "bound": ["-", "+", "[" + name(), "(" + name(), "[" + name()][number(0...4)]
            default: String(word)
            }
        }.joined(separator: " ")
    }

    private static let forms = [
        [
            "HSET k fields", "HSET k fields", "HDEL k names", "HMGET k names", "HLEN k", "HINCRBY k name 1",
            "HSETNX k name 1", "HGETALL k",
        ],
        [
            "SADD k names", "SADD k names", "SADD j names", "SREM k names", "SMISMEMBER k names", "SMOVE k j name",
            "SINTER k j", "SDIFF k j", "SUNIONSTORE i k j", "SMEMBERS i", "SMEMBERS k",
        ],
        [
            "RPUSH k names", "LPUSH k names", "RPUSH k names", "LPOP k few", "RPOP k few", "LSET k rank name",
            "LINSERT k AFTER name name", "LREM k rank name", "LINDEX k rank", "LRANGE k rank rank", "LRANGE k 0 -1",
            "LTRIM k few rank",
        ],
        [
            "ZADD k members", "ZADD k members", "ZADD k members", "ZADD k -0 name", "ZREM k names", "ZMSCORE k names",
            "ZRANK k name", "ZCOUNT k score score", "ZREVRANGEBYSCORE k score score LIMIT few rank", "ZPOPMAX k few",
            "ZREMRANGEBYSCORE k score score", "ZRANGE k 0 -1 WITHSCORES", "ZSCAN k 0 COUNT 1000",
            "ZINTERSTORE j 2 k k", "ZRANGE j rank rank WITHSCORES",
        ],
        ["ZADD k equals", "ZADD k equals", "ZRANGEBYLEX k bound bound", "ZREMRANGEBYLEX k bound bound", "ZCARD k"],
    ]

    @Test(.slow, arguments: forms)
    mutating func aTreeAnswersAsOneRecordDoes(forms: [String]) throws {
        let model = Database(shape: TreeShape(smallBytes: 1 << 20, pageBytes: 1 << 20))
        var mostRecords = 0
        for round in 0..<250 {
            let commands = (0..<2).map { _ in expand(forms.randomElement(using: &random)!) }
            var (ours, theirs) = (
                try database.words(commands[0], commands[1]), try model.words(commands[0], commands[1])
            )
            if commands.contains(where: { $0.hasPrefix("S") || $0.hasPrefix("HGETALL") || $0.hasPrefix("ZSCAN") }) {
                (ours, theirs) = (ours.sorted(), theirs.sorted())
            }
            try #require(ours == theirs, "\(commands)")
            if round % 10 == 0 {
                mostRecords = max(mostRecords, database.treeRecords.count)
                database.collectOnce()
            }
        }
        #expect(mostRecords > 20 && model.treeRecords.isEmpty)
        try database.words("DEL i j k")
        database.collect()
        #expect(database.records.isEmpty)
    }

    @Test(arguments: ["DEL k", "SET k text", "PEXPIRE k 1", "RENAME j k", "SUNIONSTORE k absent"])
    func everyEndOfAKeyFreesItsPages(command: String) throws {
        try fill("ZADD k", 0..<400)
        #expect(!database.collectOnce() && database.treeRecords.count > 256)
        try database.words("SET j text", command)
        database.now += 1
        database.collect()
        #expect(database.treeRecords.isEmpty)
    }

    @Test func aRenamedCollectionKeepsItsPages() throws {
        try fill("RPUSH k", 0..<50)
        let records = database.treeRecords
        try database.words("RENAME k j")
        database.collect()
        #expect(try database.treeRecords == records && database.words("LINDEX j 49", "EXISTS k") == ["m49", "0"])
    }

    @Test(arguments: [("RPUSH k", "LTRIM k -10 -1"), ("ZADD k", "ZREMRANGEBYSCORE k 0 (1990")])
    func aTrimTouchesFewPagesAndTheCollectorFreesTheRest(creator: String, trim: String) throws {
        try fill(creator, 0..<2000)
        let before = (database.treeReads, database.writes, head: database.records[[RecordSpace.key.rawValue, 107]])
        try database.words(trim)
        #expect(database.treeReads - before.0 < 40 && database.writes - before.1 < 40)
        let head = database.records[[RecordSpace.key.rawValue, 107]]
        database.collect()
        #expect(database.treeRecords.count < 40)
        // WATCH must notice the trim, and not the collector.
        #expect(head?.value.baseAddress != before.head?.value.baseAddress)
        #expect(head?.value.baseAddress == database.records[[RecordSpace.key.rawValue, 107]]?.value.baseAddress)
        let read = creator == "RPUSH k" ? "LRANGE k 0 -1" : "ZRANGE k 0 -1"
        #expect(try database.words(read) == (1990..<2000).map { "m\($0)" })
    }

    @Test func aRunReadsAndWritesEachPageOnce() throws {
        try fill("HSET k", 0..<200)
        func cost(of repeats: Int) throws -> [Int] {
            let (reads, writes) = (database.treeReads, database.writes)
            _ = try database.run(Array(repeating: "HINCRBY k m100 1", count: repeats), atomic: true)
            return [database.treeReads - reads, database.writes - writes - repeats]
        }
        #expect(try cost(of: 1) == cost(of: 50))
    }

    @Test func aLargeItemIsNotWrittenAgainWhenItGetsNeighbors() throws {
        let (database, item) = (Database(), String(repeating: "x", count: 600_000))
        try database.words("RPUSH k \(item)")
        let page = try #require(database.records.first { $0.value.value.count > 600_000 })
        try database.words("LPUSH k \(item)", "RPUSH k \(item) small", "LPUSH k small")
        #expect(database.records[page.key]?.value.baseAddress == page.value.value.baseAddress)
        #expect(try database.words("LLEN k", "LINDEX k 0") == ["5", "small"])
    }

    @Test(arguments: [("HSET k", "HSCAN", "HDEL"), ("SADD k", "SSCAN", "SREM"), ("ZADD k", "ZSCAN", "ZREM")])
    func aScanReturnsEachLastingItemOnce(creator: String, scan: String, remover: String) throws {
        try fill(creator, 0..<200)
        var (cursor, pages, found) = ("0", 0, [String]())
        repeat {
            let words = try database.words("\(scan) k \(cursor) COUNT 7")
            (cursor, pages) = (words[0], pages + 1)
            found += words.filter { $0.hasPrefix("m") }
            try fill(creator, 1000 + 3 * pages..<1003 + 3 * pages)
            try database.words("\(remover) k m\(100 + pages)")
        } while cursor != "0"
        #expect(pages > 20 && Set(found).count == found.count && Set(found).isSuperset(of: (0..<100).map { "m\($0)" }))
    }

    @Test func aLargeItemHasAPageOfAScanToItself() throws {
        let (database, value) = (Database(), String(repeating: "x", count: 200_000))
        try fill("HSET k", 0..<50, in: database)
        try database.words("HSET k first \(value) second \(value)")
        var (cursor, found) = ("0", 0)
        repeat {
            let words = try database.words("HSCAN k \(cursor) COUNT 1000")
            (cursor, found) = (words[0], found + words.count / 2)
            #expect(words.count == 3 || words.allSatisfy { $0.utf8.count < 100 })
        } while cursor != "0"
        #expect(found == 52)
    }

    /// A step that exceeded its budget would give up the sweep, and the names would stay.
    @Test func aStepOfTheSweepChecksFewNamesIfTheyAreLarge() throws {
        let padding = String(repeating: "x", count: 20_000)
        for number in 0..<8 { try database.words("ZADD k \(number) \(number)\(padding)") }
        try database.words("ZREMRANGEBYRANK k 1 -1")
        var steps = 0
        while database.collectOnce() { steps += 1 }
        #expect(steps >= 7)
        #expect(database.treeRecords.count == 3)
    }

    @Test func popsReturnEachMemberOnce() throws {
        try fill("SADD k", 0..<300)
        let popped = try database.words("SPOP k", "SPOP k 5", "SPOP k 200")
        #expect(try (popped + database.words("SMEMBERS k")).sorted() == (0..<300).map { "m\($0)" }.sorted())
        #expect(popped.count == 206)
    }

    @Test func aLimitAfterTheFirstChangeFailsEvenAPipeline() throws {
        database.interpreter.shape.maxItems = 20
        try fill("RPUSH k", 0..<19)
        #expect(throws: RunFailure.limit(ExceededLimit(.collection, 20))) {
            try database.run(["RPUSH k a b", "GET j"])
        }
        #expect(try database.words("RPUSH k a") == ["20"])
    }

    @Test func aForgedHeadReadsNothingAndKeepsNothingAlive() throws {
        try fill("SADD k", 0..<20)
        database.stored.withUnsafeBytes { database.set(Bytes(literal: "copy"), in: .key, to: $0, expiresAt: 0) }
        for command in ["SMEMBERS copy", "SADD copy a", "RENAME copy other", "SUNION copy"] {
            #expect(try database.ask(command).hasPrefix("-LIMIT the key holds a damaged collection"))
        }
        try database.words("DEL k")
        database.collect()
        #expect(database.treeRecords.isEmpty)
    }

    /// Damages records, and swaps them, which makes cycles and shared children.
    @Test(arguments: zip(creators, forms))
    mutating func forgedPagesCauseNothingButErrors(creator: String, forms: [String]) throws {
        var failures = 0
        for _ in 0..<40 {
            let database = Database(shape: .tiny)
            try fill(creator, 0..<40, in: database)
            let names = database.treeRecords
            for _ in 0..<Int.random(in: 1...3, using: &random) {
                let (name, other) = (names.randomElement(using: &random)!, names.randomElement(using: &random)!)
                func value(_ name: [UInt8]) -> [UInt8] {
                    Array(name.withUnsafeBytes { database.find($0, in: .tree)!.value })
                }
                let forged = Bool.random(using: &random) ? value(other) : value(name).damaged(using: &random)
                name.withUnsafeBytes { name in
                    forged.withUnsafeBytes { database.set(name, in: .tree, to: $0, expiresAt: 0) }
                }
            }
            for form in forms {
                let command = expand(form)
                do { try database.words(command) } catch { failures += 1 }
            }
            _ = database.stored.withUnsafeBytes { head in
                StoredCollection.joined(head: head, key: Bytes(literal: "k"), maxBytes: 1 << 16) {
                    database.find($0, in: .tree)?.value
                }
            }
            database.collect()
            try database.words("DEL k")
            database.collect()
        }
        #expect(failures > 20)
    }

    @Test func theStoredFormatIsStable() throws {
        try database.words("SADD k abcdefghijklmnop")
        let id = Array("00000000000000070000".utf8)
        #expect(database.stored == [0xFF, 0x52, 0x44, 0x53, 2, 0, 0, 0, 0] + id)
        #expect(database.treeRecords == [id, id + ".1".utf8])
        let values = database.treeRecords.map { Array($0.withUnsafeBytes { database.find($0, in: .tree)!.value }) }
        #expect(values[0] == [2, 1, 107, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 0])
        #expect(values[1] == [0, 1, 22, 0x18, 0x0A, 0x87, 0x35, 0x10, 0x50] + "abcdefghijklmnop".utf8 + [0])
    }
}
