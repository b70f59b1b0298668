import KVMetadata
import KVShardMap

/// A condition that an operator should know about, with its remedy. `Problem+kinds.swift` has the kinds and their
/// messages.
package struct Problem: Sendable, Hashable {
    package enum Severity: String, Sendable, CaseIterable {
        /// Requests fail, or records are lost.
        case critical
        /// The cluster works, but somebody should act.
        case warning
        /// Nothing is blocked. A cluster with notices is still ready.
        case notice
    }

    /// What the problem's line begins with.
    package enum Subject: String, Sendable {
        /// The summary is a whole sentence.
        case none
        /// The line reads `n1, n2: summary`.
        case nodes
        /// The line reads `shards 1, 4: summary`.
        case shards
    }

    package var kind: Kind
    package var severity: Severity
    package var subject: Subject
    /// The nodes to look at. The summary may name more.
    package var nodes: [String]
    package var shards: [Int]
    /// What is wrong.
    package var summary: String
    /// What the operator should do. It is empty if no action is needed.
    package var remedy: String

    package init(
        _ kind: Kind,
        _ severity: Severity,
        about subject: Subject = .none,
        nodes: [String] = [],
        shards: [Int] = [],
        _ summary: String,
        remedy: String
    ) {
        self.kind = kind
        self.severity = severity
        self.subject = subject
        self.nodes = nodes
        self.shards = shards.sorted()
        self.summary = summary
        self.remedy = remedy
    }

    /// The subject and the summary.
    package var statement: String {
        switch subject {
        case .none: summary
        case .nodes: "\(nodes.joined(separator: ", ")): \(summary)"
        case .shards: "\(shards.listedShards): \(summary)"
        }
    }

    /// The whole line: subject, summary and remedy.
    package var text: String { remedy.isEmpty ? statement : "\(statement): \(remedy)" }

    /// The text after its severity and its code, by which the manual is indexed, as it appears in a list of problems.
    package var line: String { "\(severity == .notice ? "note:" : "!") [\(kind.rawValue)] \(text)" }
}

extension Sequence<Problem> {
    /// The problems sorted by kind, with the notices last. Those that differ only in their nodes and shards are merged.
    package var merged: [Problem] {
        var places: [Problem: Int] = [:]
        var merged: [Problem] = []
        for problem in self {
            var words = problem
            words.nodes = []
            words.shards = []
            guard let place = places[words] else {
                places[words] = merged.count
                merged.append(problem)
                continue
            }
            merged[place].nodes += problem.nodes.filter { !merged[place].nodes.contains($0) }
            merged[place].shards = Set(merged[place].shards + problem.shards).sorted()
        }
        let ordered = Problem.Kind.allCases.flatMap { kind in merged.filter { $0.kind == kind } }
        return ordered.filter { $0.severity != .notice } + ordered.filter { $0.severity == .notice }
    }
}
