import Foundation
import KVMembership
import KVNode
import Testing

/// Checks the claim of docs/internals/testing.md that mutation tests cover the rules of
/// docs/internals/replication.md.
@Suite struct RuleCoverageTests {
    /// The rules that cannot be disabled, each with the test that covers it instead. testing.md names them.
    private let exceptions = [
        "R2": (
            test: "stepsInEtcdAreOneSequence",
            folder: "Tests/Process/KVRegistryTests",
            reason: "the registry performs the compare-and-set, so a node has nothing to disable"
        )
    ]

    private let root = URL(filePath: #filePath + "/../../../..").standardized

    private func lines(of path: String) throws -> [String] {
        try Data(contentsOf: root.appending(path: path)).split(separator: 10).map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    private func lines(inFolder folder: String) throws -> [String] {
        try FileManager.default.subpathsOfDirectory(atPath: root.appending(path: folder).path)
            .filter { $0.hasSuffix(".swift") }.flatMap { try lines(of: "\(folder)/\($0)") }
    }

    @Test func everyRuleHasASwitchOrIsAnException() throws {
        // A rule's paragraph starts with its number, and so does the comment of each of its switches.
        let (heading, comment) = (#/\*\*([A-Z]\d+)\. /#, #/\s+\/\/\/ ([A-Z]\d+): /#)
        let rules = Set(try lines(of: "docs/internals/replication.md").compactMap { $0.prefixMatch(of: heading)?.1 })
        let switched = Set(
            try lines(of: "Sources/ControlPlane/KVMembership/Ablation.swift").compactMap {
                $0.prefixMatch(of: comment)?.1
            }
        )
        #expect(rules.subtracting(switched).map(String.init).sorted() == exceptions.keys.sorted())
        let ofChanges = try lines(of: "docs/internals/change-capture.md").compactMap { $0.prefixMatch(of: heading)?.1 }
        #expect(switched.subtracting(rules).subtracting(ofChanges) == [])
    }

    @Test func everyExceptionHasItsTest() throws {
        for (rule, exception) in exceptions {
            let exists = try lines(inFolder: exception.folder).contains { $0.contains("func \(exception.test)(") }
            #expect(exists, "\(rule) needs the test \(exception.test), because \(exception.reason)")
        }
    }

    @Test func everySwitchIsUsedByATest() throws {
        let folders = ["SimulationTests", "KVNodeTests", "KVMembershipTests"]
        let code = try folders.flatMap { try lines(inFolder: "Tests/Unit/\($0)") }
        let member = #/\.(\w+)/#
        let uses = code.filter { $0.contains("Ablation.") || $0.contains("ablations") }
        let used = Set(uses.flatMap { $0.matches(of: member).map { String($0.1) } })
        #expect(Ablation.allCases.filter { !used.contains("\($0)") } == [])
    }
}
