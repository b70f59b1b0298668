import Foundation
import TestCluster
import Testing

struct WordingTests {
    private static let longestLine = 120

    /// Code is the formatter's, and tables can't be wrapped.
    @Test func proseFitsTheScreen() throws {
        for (path, text) in try Repository.texts() {
            let isDocument = path.hasSuffix(".md")
            let comment = path.hasSuffix(".py") || path.hasSuffix(".sh") ? "#" : "//"
            var isCode = false
            for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
                if isDocument, line.drop(while: \.isWhitespace).hasPrefix("```") { isCode.toggle() }
                guard line.utf8.count > Self.longestLine, line.count > Self.longestLine else { continue }
                let isProse =
                    isDocument ? !isCode && !line.hasPrefix("|") : line.drop(while: \.isWhitespace).hasPrefix(comment)
                if isProse {
                    Issue.record("\(path):\(index + 1) has \(line.count) columns; wrap it at \(Self.longestLine)")
                }
            }
        }
    }
}
