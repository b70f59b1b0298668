import Foundation
import TestCluster
import Testing

/// One vocabulary, that of the field: docs/glossary.md.
struct WordingTests {
    /// What to write instead of words that are out of use here.
    private static let retired: [(word: String, instead: String)] = [
        ("marker", "tombstone"), ("quiescence", "epoch reclamation"), ("standing ?queue", "load shedder"),
        ("lone ?requests", "cross-connection batch"), ("waive", "recover"), ("keep ?alike", "anti-entropy"),
        ("whoever", "the client, the process, the operator"), ("whomever", "the client, the process, the operator"),
        ("seed system", "nothing: say what is"), ("is none that", "is not"), ("ended in order", "closed cleanly"),
        ("patience", "timeout"), ("judge", "check, or checker"), (#"may be old\b"#, "may be stale"),
        (#"repeat(?:s|ed)? (?:a|the) (?:call|write)\b"#, "retry"), ("budget for retries", "retry budget"),
        ("begins? a cluster", "bootstrap"), (#"(?:an|each|these) alarms?\b"#, "alert"),
        (#"(?:deaf|mute|pardoned|troubled)\b"#, "a link's state: good, late or down"),
    ]
    private static let longestLine = 120

    @Test func retiredWordsStayAway() throws {
        let all = Self.retired.map(\.word).joined(separator: "|")
        for (path, text) in try Repository.texts() where !path.hasSuffix("WordingTests.swift") {
            for found in try Repository.matches(of: #"\b(\#(all))"#, in: text) {
                let better = try Self.retired.first { try !Repository.matches(of: $0.word, in: found).isEmpty }
                Issue.record("\(path) has '\(found)': write \(better?.instead ?? "another word")")
            }
        }
    }

    /// Code is the formatter's, and tables can't be wrapped.
    @Test func proseFitsTheScreen() throws {
        for (path, text) in try Repository.texts() {
            let isDocument = path.hasSuffix(".md")
            let comment = path.hasSuffix(".py") || path.hasSuffix(".sh") ? "#" : "//"
            var isCode = false
            for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
                if isDocument, line.hasPrefix("```") { isCode.toggle() }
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
