import Foundation
import TestCluster
import Testing

/// The rules of replication have numbers, which code names where it follows them.
struct RuleTests {
    @Test func eachRuleThatIsCitedExists() throws {
        let texts = try Repository.texts()
        let document = try #require(texts.first { $0.path == "docs/internals/replication.md" })
        let rules = Set(try Repository.matches(of: #"\*\*([RS]\d+)\. "#, in: document.text))
        #expect(rules.count >= 22)
        var citations = 0
        for (path, text) in texts {
            for citation in try Repository.matches(of: #"\b((?-i:[RS])\d+)\b"#, in: text) {
                citations += 1
                #expect(rules.contains(citation), "\(path) cites \(citation)")
            }
            let bareNumbers = try Repository.matches(of: #"\brules? \d+"#, in: text)
            #expect(bareNumbers.isEmpty, "\(path) cites a rule by a bare number")
        }
        #expect(citations > 50)
    }
}
