import KVOperations
import KVRedisCommands
import KVShardMap
import ShardKV
import Testing

@testable import ShardKVCommand

private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

@Suite struct QuotingTests {
    @Test(arguments: [
        ("plain", "plain"), ("", #""""#), ("two words", #""two words""#), ("a\nb", #""a\nb""#),
        (#"say "hi""#, #""say \"hi\"""#),
        (#"back\slash"#, #"back\slash"#), ("OK", #""OK""#), ("OKAY", "OKAY"), ("(nil)", #""(nil)""#),
        ("ERROR", #""ERROR""#),
        ("ERRORS", #""ERRORS""#), ("tab\t", #""tab\x09""#), ("größe", "größe"), ("日本", "日本"),
        ("a\u{2028}b", #""a\xe2\x80\xa8b""#),
        ("\u{85}", #""\xc2\x85""#), ("zero\u{200b}width", #""zero\xe2\x80\x8bwidth""#),
    ])
    func replies(_ value: String, _ expected: String) {
        #expect(text(Quoting.reply(Array(value.utf8))) == expected)
    }

    @Test func bytesThatAreNoTextAreEscaped() {
        #expect(text(Quoting.reply([0xff, 0x41])) == #""\xffA""#)
        #expect(text(Quoting.reply([0xc3])) == #""\xc3""#)
    }

    /// Whatever a value holds, its reply is one token of one line that reads back, and is no other reply.
    @Test(arguments: 0..<20 as Range<UInt64>)
    func everyReplyReadsBack(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        for _ in 0..<500 {
            let value = Self.bytes(&random)
            let reply = Quoting.reply(value)
            #expect(InlineCommand.words(of: reply) == [value])
            #expect(!reply.contains(UInt8(ascii: "\n")))
            #expect(String(validating: reply, as: UTF8.self) != nil)
            #expect(!["OK", "(nil)"].contains(text(reply)) && !text(reply).hasPrefix("ERROR"))
            #expect(InlineCommand.words(of: Quoting.quoted(value)) == [value])
        }
    }

    /// Drawn from what is special, from text, and from anything.
    static func bytes(_ random: inout SeededRandom) -> [UInt8] {
        let pieces = [
            "\"", "'", "\\", "\n", "\r", " ", "\t", "\0", "\\x", "\\n", "OK", "(nil)", "ERROR", "é", "\u{2028}", "a",
            "9",
            "",
        ]
        return (0..<Int.random(in: 0...6, using: &random)).flatMap { _ -> [UInt8] in
            if Bool.random(using: &random) { return Array(pieces.randomElement(using: &random)!.utf8) }
            return [UInt8.random(in: 0...255, using: &random)]
        }
    }
}

@Suite struct ShellQuoteTests {
    @Test(arguments: [
        ("'session:1'", "session:1"), (#"'{"items":2}'"#, #"{"items":2}"#), (#""it's""#, "it's"),
        (#"'a\nb'"#, #"a\nb"#),
        (#""\n\"\\\x41""#, "\n\"\\A"), (#"a\nb"#, #"a\nb"#), ("''", ""),
    ])
    func quotesWorkAsInRedis(_ word: String, _ key: String) throws {
        #expect(try ShellRequest(line: "ttl \(word)".bytes) == .ttl(key: key.bytes))
    }

    @Test(arguments: [#"""#, #""open"#, #""a"b"#, "it's", #"{"a":1}"#])
    func aStrayQuoteIsRefused(_ word: String) {
        let error = #expect(throws: ShellSyntaxError.self) { try ShellRequest(line: "get \(word)".bytes) }
        #expect(error?.message.contains("quote the whole word") == true)
    }

    @Test func aLineInUTF16IsNamed() {
        let error = #expect(throws: ShellSyntaxError.self) { try ShellRequest(line: [0xff, 0xfe, 0x67, 0]) }
        #expect(error?.message.contains("UTF-16") == true)
    }
}

@Suite struct ShellRequestTests {
    /// The shell's writes ask for no version.
    private static func write(_ operation: KeyOperation) -> KeyOperation {
        var operation = operation
        operation.returnsVersion = false
        return operation
    }

    @Test func understandsOperations() throws {
        let reads: [(String, KeyOperation)] = [
            ("get k", .get("k")), ("GET k", .get("k")), (#"get """#, .get("")), ("incr k", .increment("k")),
            ("incr k -3 limit 0 ttl 1d", .increment("k", by: -3, limit: 0, ttl: .seconds(86_400))),
        ]
        let writes: [(String, KeyOperation)] = [
            ("set k v", .set("k", "v")), ("set k v none", .set("k", "v")), ("add k v", .set("k", "v", if: .absent)),
            ("set k v 500", .set("k", "v", ttl: .milliseconds(500))),
            ("set k v -5", .set("k", "v", ttl: .milliseconds(-5))),
            ("set k v 5s keep-ttl if value if", .set("k", "v", ttl: .seconds(5), keepsTTL: true, if: .equals("if"))),
            ("getset k v", .set("k", "v", returnsValue: true)), ("delete k", .delete("k")),
            ("getdelete k if version 7", .delete("k", if: .version(7), returnsValue: true)),
            ("touch k none if present", .touch("k", ttl: nil, if: .present)),
            ("touch k 2m slack 9s if present", .touch("k", ttl: .seconds(120), slack: .seconds(9), if: .present)),
            ("gettouch k 2m", .touch("k", ttl: .seconds(120), returnsValue: true)),
        ]
        for (line, operation) in reads + writes.map({ ($0, Self.write($1)) }) {
            #expect(try ShellRequest(line: line.bytes) == .operation(operation), "\(line)")
        }
    }

    @Test(arguments: [
        ("", ShellRequest.nothing), ("help", .help), ("quit", .quit), ("exit", .quit), ("keys", .keys(prefix: [])),
        ("keys k", .keys(prefix: [107])), ("ttl k", .ttl(key: [107])), ("watch k", .watch(key: [107])),
    ])
    func understands(_ line: String, _ request: ShellRequest) throws {
        #expect(try ShellRequest(line: Array(line.utf8)) == request)
    }

    @Test func keysAndValuesOfATransactionMayBeItsKeywords() throws {
        let line = "transact if then absent and and value else then set and and and incr else else get if"
        let transaction = Transaction(
            if: [.absent("then"), .value(of: "and", is: "else")],
            then: [Self.write(.set("and", "and")), .increment("else")],
            otherwise: [.get("if")]
        )
        #expect(try ShellRequest(line: line.bytes) == .transact(transaction))
    }

    @Test(arguments: [
        "get", "get a b", "set k", "set k v 5x", "set k v 1 2", "delete", "quit now", "help me", "flush", "set k v 1.5",
        "add k", "touch k", "incr k one", "incr k limit", "delete k if", "delete k if version", "transact",
        "transact then", "transact then get k and", "transact then keys", "transact get k", "transact if k then get k",
    ])
    func refuses(_ line: String) {
        #expect(throws: ShellSyntaxError.self) { try ShellRequest(line: Array(line.utf8)) }
    }
}
