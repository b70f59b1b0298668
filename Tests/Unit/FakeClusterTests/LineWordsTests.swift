import Testing

@testable import FakeCluster

@Suite struct LineWordsTests {
    @Test func words() {
        #expect(
            LineWords.split(Array("  a\tb\"c  \"d e\" \"\" ".utf8)) == ["a", "b\"c", "d e", ""].map { Array($0.utf8) }
        )
        #expect(LineWords.split(Array(#""\x00\xfF\n\"\\""#.utf8)) == [[0, 0xff, 0x0a, 0x22, 0x5c]])
        #expect(LineWords.split([]) == [])
    }

    @Test(arguments: [#"""#, #""a"#, #""a"b"#, #""\"#, #""\q""#, #""\x0""#, #""\xzz""#])
    func faults(_ line: String) {
        #expect(LineWords.split(Array(line.utf8)) == nil)
    }
}
