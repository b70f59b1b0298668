import Foundation
import TestCluster
import Testing

struct ReadmeTextTests {
    /// The test differs from the README only in the servers' addresses.
    @Test func aTestRunsTheSwiftProgram() throws {
        let readme = try text(of: "README.md")
        let test = try text(of: "Tests/Process/SpecificationTests/ReadmeTests.swift")
        let blocks = try Repository.matches(of: #"^```swift\nimport ShardKV\n\n([^`]+)^```"#, in: readme)
        try #require(blocks.count == 1 && readme.components(separatedBy: "```swift").count == 2)
        let program = blocks[0]
            .replacingOccurrences(of: "127.0.0.1:9000", with: #"\(first)"#)
            .replacingOccurrences(of: "127.0.0.1:9001", with: #"\(second)"#)
        let isRun = words(of: test).contains(words(of: program))
        #expect(isRun, "copy the README's Swift program to Tests/Process/SpecificationTests/ReadmeTests.swift")
    }

    private func text(of path: String) throws -> String {
        try String(contentsOf: Repository.root.appending(path: path), encoding: .utf8)
    }

    private func words(of text: String) -> String {
        text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    }
}
