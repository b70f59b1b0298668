import KVRedisCommands
import KVRedisKeys
import KVShardMap
import KVWire
import Testing

struct ParsingTests {
    private let parser = CommandParser()

    /// Offers the input in pieces of `step` bytes. Returns nil if it is incomplete.
    private func parse(_ input: [UInt8], step: Int) -> [String]? {
        input.withUnsafeBytes { input in
            var progress = CommandParser.Progress()
            for end in stride(from: step, to: input.count + step, by: step).map({ min($0, input.count) }) {
                switch parser.parse(input.part(0..<end), resuming: &progress) {
                case .complete(let arguments, _): return arguments.map(\.text)
                case .malformed(let reason): return [reason]
                case .incomplete(let needed): #expect(needed > end)
                }
            }
            return nil
        }
    }

    @Test func garbageParsesAlikeWholeAndByteByByte() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<2000 {
            let input = encoded("SET  0123456789").damaged(using: &random).damaged(using: &random)
            #expect(parse(input, step: 1) == parse(input, step: 100))
            input.withUnsafeBytes {
                var reader = ReplyReader($0)
                while reader.skip() != nil {}
                #expect(reader.offset <= input.count)
            }
        }
    }

    @Test func longAndShortCommandsAlternate() {
        for count in [3000, 2, 1025, 1024] {
            let words = (0..<count).map { "\($0)" }
            #expect(parse(encoded(words.joined(separator: " ")), step: 700) == words)
        }
    }

    @Test func hugeLengthsAreMalformed() {
        #expect(parse(Array("*\(Int.max)\r\n".utf8), step: 1) == ["invalid multibulk length"])
        #expect(parse(Array("*1\r\n$\(Int.max)\r\n".utf8), step: 1) == ["invalid bulk length"])
    }

    @Test func slotsAreThoseOfRedisCluster() {
        #expect(HashSlot.of(key: Bytes(literal: "123456789")) == 0x31C3)
        #expect(HashSlot.of(key: Bytes(literal: "a{foo}{bar}")) == 12182)
        #expect(HashSlot.of(key: Bytes(literal: "foo{}{bar}")) == 8363)
    }

    @Test func slotsOfAllLengthsMatchTheBitwiseCRC() {
        for count in 0..<600 {
            let key = (0..<count % 41).map { UInt8(truncatingIfNeeded: 37 * $0 + count) }.filter { $0 != 0x7B }
            var crc: UInt16 = 0
            for byte in key {
                crc ^= UInt16(byte) << 8
                for _ in 0..<8 { crc = crc & 0x8000 == 0 ? crc << 1 : (crc << 1) ^ 0x1021 }
            }
            #expect(key.withUnsafeBytes(HashSlot.of) == Int(crc % 16384))
        }
    }

    @Test(arguments: [0, 9, 10, 15]) func tagsNameTheDatabaseAndTheSlot(database: Int) {
        #expect(RedisPartition(whole: database).tag == Array("{db\(database)}".utf8))
        #expect(RedisPartition(sharded: database, slot: nil).tag == Array("{db\(database)}".utf8))
        for slot in [0, 9, 10, 100, 9999, 10000, 16383] {
            #expect(RedisPartition(sharded: database, slot: slot).tag == Array("{db\(database).\(slot)}".utf8))
        }
    }

    @Test(arguments: [0, 63, 64, 130]) func aFinalStarMatchesAnyRest(prefixBytes: Int) throws {
        let prefix = String(repeating: "a", count: prefixBytes) + "b"
        let compiled = Array((prefix + "*").utf8).withUnsafeBytes { Glob($0) }
        let glob = try #require(compiled)
        let texts = [prefix, prefix + "c", prefix + "cde", "c" + prefix, prefix.dropLast() + "cc"]
        #expect(texts.map { Array($0.utf8).withUnsafeBytes(glob.matches) } == [true, true, true, false, false])
    }

    @Test func globDoesNotBacktrack() throws {
        let pattern = Array(("a\\?" + String(repeating: "*a", count: 200) + "[b-c]").utf8)
        let compiled = pattern.withUnsafeBytes { Glob($0) }
        let glob = try #require(compiled)
        func matches(_ count: Int, _ end: String) -> Bool {
            Array(("a?" + String(repeating: "a", count: count) + end).utf8).withUnsafeBytes(glob.matches)
        }
        #expect(matches(1000, "b") && matches(200, "c"))
        #expect(!matches(1000, "d") && !matches(199, "b"))
        #expect(glob.literalPrefix == Array("a?".utf8))
    }
}
