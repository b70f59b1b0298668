import ClusterFixtures
import Foundation
import TestCluster
import Testing

extension ProcessTests {
    /// What a person sees and types at a terminal.
    @Suite(.serialized)
    final class TerminalTests {
        private let cluster: Cluster
        private let key = uniqueKey()
        private let historyPath: String

        init() async throws {
            cluster = try await Cluster.shared()
            historyPath = cluster.directory.appending(path: "\(key).history").path
        }

        private func terminal(_ arguments: String...) throws -> Terminal {
            try Terminal(
                arguments,
                environment: cluster.clientEnvironment.merging(["SHARDKV_HISTORY": historyPath, "TERM": "xterm"]) { $1 }
            )
        }

        private func shell() async throws -> Terminal {
            let shell = try terminal("shell")
            try await shell.shows("shardkv> ")
            return shell
        }

        @Test func aValueEndsItsLine() async throws {
            try await cluster.set(key, "green")
            let get = try terminal("get", key)
            #expect(try await get.end().exitCode == 0)
            try await get.shows("green\n")
            #expect(try await cluster.get(key).text == "green", "a pipe gets its bytes")
        }

        @Test func linesAreEditedAndKept() async throws {
            let first = try await shell()
            try first.type("set \(key) grey\u{7f}\u{7f}een\n")
            try await first.shows("OK")
            try first.type("get \(key)\n")
            try await first.shows("\ngreen\n")
            try first.type("\u{1b}[A\n")
            try await first.shows("\ngreen\n", times: 2)
            try first.type("\u{4}")
            #expect(try await first.end() == (0, true))

            let second = try await shell()
            try second.type("\u{1b}[A\n")
            try await second.shows("\ngreen\n")
            try second.type("quit\n")
            #expect(try await second.end() == (0, true))
            let attributes = try FileManager.default.attributesOfItem(atPath: historyPath)
            #expect(attributes[.posixPermissions] as? Int == 0o600, "values may be secrets")
        }

        /// Terminals cut lines at 4,096 bytes unless an editor reads them, the second one too.
        @Test func pastedLinesAreStoredWhole() async throws {
            let value = (0..<2000).map { "\($0)-é日 " }.joined()
            let shell = try await shell()
            try shell.type("set \(key)1 \"\(value)\"\nset \(key)2 \"a\t\(value)\"\nget \(key)\n")
            try await shell.shows("(nil)")
            #expect(try await cluster.get(key + "1").text == value)
            #expect(try await cluster.get(key + "2").text == "a\t" + value)
        }

        /// Outside of the shell nothing edits: a line that the terminal cut is not stored.
        @Test func aCutLineIsRefused() async throws {
            let set = try terminal("set", key, "-")
            try await Task.sleep(for: .milliseconds(200))
            try set.type(String(repeating: "x", count: 5000) + "\n")
            #expect(try await set.end().exitCode == 2)
            try await set.shows("too long for a terminal")
            #expect(try await cluster.get(key).exitCode == 1)
        }

        @Test func controlCEndsTheShellAndGivesTheTerminalBack() async throws {
            let shell = try await shell()
            try shell.type("half a li\u{3}")
            #expect(try await shell.end().isRestored)
        }

        @Test func failuresAreNoExitCodeOfAPerson() async throws {
            let shell = try await shell()
            try shell.type("gett color\nquit\n")
            #expect(try await shell.end() == (0, true))
            try await shell.shows("did you mean get?")
        }
    }
}
