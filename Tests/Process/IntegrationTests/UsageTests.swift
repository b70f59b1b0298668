import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// How commands behave whatever the cluster does: help, wrong arguments, and streams that are closed, full or left.
    @Suite(.serialized)
    struct UsageTests {
        private let key = uniqueKey()

        @Test(.slow) func everythingHasHelp() async throws {
            let overview = try await shardkv("--help").text
            let names = overview.matches(of: #/\n  ([a-z][a-z-]*)  /#).map { String($0.output.1) }
            #expect(names.count >= 12, "\(overview)")
            for words in names.map({ [$0] }) + [["shardmap", "make"], ["shardmap", "check"], ["shardmap", "show"]] {
                let help = try await RunningProcess(words + ["--help"]).finish()
                #expect(help.exitCode == 0 && help.text.contains("USAGE"), "\(words)")
            }
            let version = try await shardkv("--version")
            #expect(version.exitCode == 0 && !version.output.isEmpty)
        }

        /// At once: nothing is built, installed or written before.
        @Test(arguments: ["run-cluster", "rolling-restart", "test", "generate", "package"])
        func scriptsHaveHelp(name: String) async throws {
            let script = Repository.file("scripts/\(name).sh").path
            let help = try await RunningProcess([script, "--help"], executable: "/bin/bash").finish()
            #expect(help.exitCode == 0 && help.errors.isEmpty && help.text.split(separator: "\n").count > 1, "\(help)")
        }

        @Test func wrongArgumentsGetAdvice() async throws {
            let misspelt = try await shardkv("gett", "color")
            #expect(misspelt.exitCode == 64 && misspelt.errors.contains("did you mean 'get'?"), "\(misspelt.errors)")
            let negative = try await shardkv("set", "balance", "-5")
            #expect(negative.exitCode == 64)
            #expect(negative.errors.contains("shardkv set -- KEY VALUE"), "\(negative.errors)")
            let option = try await shardkv("get", "k", "--tiemout", "5s")
            #expect(option.errors.contains("Did you mean '--timeout'?") && !option.errors.contains(" -- "))
        }

        /// - Parameter script: `$0` is the command, which finds the cluster by variables, and `$1` is `key`.
        private func run(_ script: String, _ cluster: Cluster) async throws -> Finished {
            try await RunningProcess(
                ["-c", script, Binary.path, key],
                executable: "/bin/bash",
                environment: cluster.clientEnvironment
            ).finish()
        }

        @Test(.slow) func aReaderThatEndsEarlyIsNoError() async throws {
            let cluster = try await Cluster.own(.shards(1))
            #expect(try await run(#"head -c 4000000 /dev/zero | "$0" set large -"#, cluster).exitCode == 0)
            for command in [
                #""$0" get large"#, #""$0" contents 1"#, #""$0" shardmap make --nodes 9 --shards 30000 --replicas 9"#,
            ] {
                let result = try await run("set -o pipefail; \(command) | head -c 1 >/dev/null", cluster)
                #expect(result.exitCode == 0 && result.errors.isEmpty, "\(command): \(result)")
            }
            // What the shell has not done yet stays undone: quietly, but not with success.
            let endless = #"yes 'get large' 2>/dev/null | "$0" shell | head -c 1 >/dev/null; exit ${PIPESTATUS[1]}"#
            let shell = try await run(endless, cluster)
            #expect(shell.exitCode == 141 && shell.errors.isEmpty, "\(shell)")
        }

        @Test func closedAndFullStreamsAreErrors() async throws {
            let cluster = try await Cluster.shared()
            let map = Repository.file("shardmaps/test-3-node.json").path
            #expect(
                try await run(#""$0" set --timeout 60s "$1" v <&- >&- 2>&-"#, cluster).exitCode == 0,
                "it needs none of them"
            )
            #expect(try await run(#""$0" get "$1" 2>&-"#, cluster).text == "v")
            for (command, reason) in [
                (#""$0" get "$1" >&-"#, "cannot write"), (#""$0" get "$1" >/dev/full"#, "No space left on device"),
                (#""$0" set "$1" - <&-"#, "cannot read standard input"),
                (#""$0" shell </"#, "cannot read standard input"),
                (#""$0" shardmap show "\#(map)" >/dev/full"#, "No space left on device"),
            ] {
                let result = try await run(command, cluster)
                #expect(result.exitCode == 2 && result.errors.contains(reason), "\(command): \(result)")
            }
            #expect(try await cluster.get(key).text == "v", "what could not be read is not stored")
        }
    }
}
