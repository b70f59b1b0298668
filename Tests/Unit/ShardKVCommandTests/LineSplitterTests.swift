import KVOperations
import KVShardMap
import Testing

@testable import ShardKVCommand

@Suite struct LineSplitterTests {
    private func lines(_ chunks: [[UInt8]], maxLineBytes: Int) throws -> [[UInt8]] {
        var splitter = LineSplitter(maxLineBytes: maxLineBytes)
        var lines: [[UInt8]] = []
        for chunk in chunks {
            splitter.append(chunk)
            while let line = try splitter.next() { lines.append(line) }
        }
        if let line = try splitter.finish() { lines.append(line) }
        return lines
    }

    @Test func splits() throws {
        let input = Array("a\n\nb\r\nlast".utf8)
        #expect(try lines([input], maxLineBytes: 4) == ["a", "", "b", "last"].map { Array($0.utf8) })
        #expect(try lines([], maxLineBytes: 100) == [])
        #expect(try lines([Array("a\n".utf8)], maxLineBytes: 100) == [[0x61]])
    }

    @Test(arguments: ["1234\r\n12345\nok\n", "1234\n12345"])
    func aLineBeyondTheLimitEndsTheInput(input: String) {
        let error = #expect(throws: CommandFailure.self) { try lines([Array(input.utf8)], maxLineBytes: 4) }
        #expect(error?.message == "line 2 is longer than 4")
    }

    @Test func anEndlessLineIsRefusedBeforeItEnds() {
        var splitter = LineSplitter(maxLineBytes: 4)
        splitter.append(Array("123456".utf8))
        #expect(throws: CommandFailure.self) { try splitter.next() }
    }

    /// However the stream is cut, the lines are those of the whole.
    @Test(arguments: 0..<50 as Range<UInt64>)
    func cutsDoNotMatter(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let input = (0..<400).map { _ in Array("ab\n\r".utf8).randomElement(using: &random)! }
        let model = input.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map { piece in
            Array(piece.last == UInt8(ascii: "\r") ? piece.dropLast() : piece)
        }
        let expected = input.last == UInt8(ascii: "\n") ? Array(model.dropLast()) : model
        var chunks: [[UInt8]] = []
        var rest = input[...]
        while !rest.isEmpty {
            let count = Int.random(in: 1...9, using: &random)
            chunks.append(Array(rest.prefix(count)))
            rest = rest.dropFirst(count)
        }
        #expect(try lines(chunks, maxLineBytes: 400) == expected)
        #expect(try lines(input.map { [$0] }, maxLineBytes: 400) == expected)
        #expect(try lines([input], maxLineBytes: 400) == expected)
    }
}
