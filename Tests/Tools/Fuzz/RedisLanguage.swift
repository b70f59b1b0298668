internal import Foundation
internal import Fuzzing
internal import KVRedisCommands

/// RESP: every command of the table with odd arguments, hostile scripts, and broken frames.
struct RedisLanguage: Language {
    private static let words = """
        a b c {a}b 0 1 2 3 -1 1.5 100 inf -inf (1 nan 9223372036854775807 -9223372036854775808 * [ nx xx ex px get \
        ifeq ifne fields withvalues rank maxlen -9223372036854775807 -100000 \
        keepttl withscores limit byscore rev match count type load exists slots masters setname db0 set notify-keyspace-events \
        KEx keyspace +switch-master __key* __keyevent@0__:del __keyevent@*__:expired __keyspace@0__:a __keyspace@0__:*
        """.split(separator: " ").map(String.init) + ["", "\r\n", String(repeating: "x", count: 3000)]
    private static let hostileScripts = [
        "while true do end", "local s = 'a' while true do s = s .. s end", "local t = {} t[1] = t return t",
        "local function f() ('a'):gsub('.', f) end f()", "rawset(redis, 'pcall', error)", "\u{1B}LJ", "return 1LL",
    ]
    private static let packingScripts = [
        "return {struct.unpack(ARGV[1], ARGV[2])}", "return struct.pack(ARGV[1], ARGV[2], -1, 1 / 0, 0 / 0)",
        "return {cmsgpack.unpack(ARGV[2])}", "return cmsgpack.pack(cmsgpack.unpack_limit(ARGV[2], #ARGV[1]))",
    ]
    private static let brokenFrames = [
        "*-5\r\n", "*1\r\n$-1\r\n", "*99999999999\r\n", "*1\r\n$500000000\r\n", "get \"a\r\n",
    ]
    /// Only visitors that may not write send this value, so no reply may have it.
    private static let forbidden = "written without permission"

    var isGarbled = false
    private let asker: Asker

    init(_ asker: Asker) { self.asker = asker }

    var opening: [UInt8] { asker.token.map { Self.encode(["AUTH", $0]) } ?? [] }

    func speak(_ fuzzer: inout RequestFuzzer) -> [UInt8] {
        let value = asker.mayWrite ? String(decoding: HonestValue.mark, as: UTF8.self) : Self.forbidden
        switch fuzzer.number(in: 0...999) {
        case 0..<3: return Array(fuzzer.pick(Self.brokenFrames).utf8)
        case 3..<8: return Self.encode(["EVAL", fuzzer.pick(Self.hostileScripts), "0"])
        case 8..<30: return Self.encode([fuzzer.pick(["EXEC", "UNSUBSCRIBE", "PUNSUBSCRIBE"])])
        case 30..<100: return Self.encode(["GET", "guarded"])
        case 100..<150: return Self.encodePerhapsInScript(["SET", "guarded", value], &fuzzer)
        case 150..<160:
            let format = (0..<4).map { _ in fuzzer.pick(["b", "I", "i0", "i32", "d", "f", "c0", "s", "x", ">", "!"]) }
            // In UTF-8 these characters begin with tags of MessagePack.
            let data = (0..<16).map { _ in fuzzer.pick(["\0", "\u{1}", "a", "\u{91}", "\u{2C0}", "\u{3D2}", "\u{741}"])
            }
            return Self.encode(["EVAL", fuzzer.pick(Self.packingScripts), "0", format.joined(), data.joined()])
        default:
            let command = fuzzer.pick(CommandTable.all)
            let count =
                abs(command.arity) - 1 + (command.arity < 0 || fuzzer.chance(0.05) ? fuzzer.number(in: 0...4) : 0)
            let arguments = (0..<count).map {
                fuzzer.pick($0 == 0 && fuzzer.chance(0.7) ? ["a", "b", "1"] : Self.words)
            }
            return Self.encodePerhapsInScript([command.name] + arguments, &fuzzer)
        }
    }

    func hear(_ arrived: [UInt8], _ tally: inout FuzzTally) {
        tally.answers["of Redis (lines)", default: 0] += arrived.count { $0 == UInt8(ascii: "\n") }
        // An error about a garbled command may quote the visitor's own arguments.
        if asker.mayWrite, arrived.contains(Array(Self.forbidden.utf8)) {
            tally.faults.append("SET needed no permission")
        }
    }

    private static func encodePerhapsInScript(_ command: [String], _ fuzzer: inout RequestFuzzer) -> [UInt8] {
        let script = [fuzzer.pick(["EVAL", "EVAL", "EVAL_RO"]), "return redis.pcall(unpack(ARGV))", "1", "a"]
        return encode(fuzzer.chance(0.2) ? script + command : command)
    }

    private static func encode(_ command: [String]) -> [UInt8] {
        Array(("*\(command.count)\r\n" + command.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()).utf8)
    }
}
