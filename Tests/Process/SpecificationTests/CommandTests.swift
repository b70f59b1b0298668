import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

/// The exit code of `shardkv get` for a key that has no value.
private let missingKeyExitCode: Int32 = 1
/// The lowest exit code that indicates an error.
private let errorExitCode: Int32 = 2
private let usageExitCode: Int32 = 64

extension Specification {
    /// Runs the `shardkv` commands against real server processes.
    @Suite(.serialized)
    struct CommandTests {
        @Test func setGetDelete() async throws {
            let cluster = try await Cluster.shared()
            let key = uniqueKey()

            #expect(try await cluster.get(key).exitCode == missingKeyExitCode)
            let set = try await cluster.set(key, "green")
            #expect(set.exitCode == 0, "\(set.errors)")
            #expect(set.errors.isEmpty, "\(set.errors)")
            let get = try await cluster.get(key)
            #expect(get.exitCode == 0)
            #expect(get.output == Array("green".utf8), "value bytes and nothing else: \(get.text)")

            #expect(try await cluster.run("delete", key).exitCode == 0)
            #expect(try await cluster.run("delete", key).exitCode == 0, "idempotent")
            #expect(try await cluster.get(key).exitCode == missingKeyExitCode)
        }

        @Test func valueIsStoredOnlyOnItsShardsReplicas() async throws {
            let cluster = try await Cluster.own(.initOptions(["--replicas", "2"]))
            #expect(try await cluster.set("color", "green").exitCode == 0)
            var replicaCount = 0
            for node in cluster.nodes {
                let result = try await cluster.get("color", "--node", node)
                if result.exitCode == 0 {
                    replicaCount += 1
                } else {
                    #expect(result.errors.contains("NOT_FOUND"), "\(result.errors)")
                }
            }
            #expect(replicaCount == 2)
        }

        @Test func commandsWorkWithOnlySeedAddresses() async throws {
            let cluster = try await Cluster.shared()
            let key = uniqueKey()
            let url = "shardkv://127.0.0.1:\(cluster.port("n3")),127.0.0.1:\(cluster.port("n1"))"
            let set = try await shardkv("set", key, "v", "--url", url, environment: cluster.credentials)
            #expect(set.exitCode == 0, "\(set.errors)")
            let get = try await shardkv("get", key, "--url", url, environment: cluster.credentials)
            #expect(get.text == "v", "\(get.errors)")
            let status = try await shardkv("status", "--url", url, environment: cluster.credentials)
            #expect(status.exitCode == 0, "\(status.errors)")
            #expect(status.text.contains("n2"), "\(status.errors)")
            let failed = try await shardkv("get", key, "--url", "shardkv://127.0.0.1:1", "--timeout", "300ms")
            #expect(failed.exitCode >= errorExitCode, "\(failed.errors)")
            #expect(failed.errors.contains("cannot be reached"), "\(failed.errors)")
        }

        @Test func valuesAreBinaryAndMayBeEmpty() async throws {
            let cluster = try await Cluster.shared()
            let binaryKey = uniqueKey()
            let emptyValueKey = uniqueKey()
            let bytes = (0..<100_000).map { UInt8(truncatingIfNeeded: $0) }
            let set = try await cluster.command(["set", binaryKey, "-"], input: bytes).finish()
            #expect(set.exitCode == 0, "\(set.errors)")
            #expect(try await cluster.get(binaryKey).output == bytes)
            #expect(try await cluster.set(emptyValueKey, "").exitCode == 0)
            let empty = try await cluster.get(emptyValueKey)
            #expect(empty.exitCode == 0, "an empty value is a value")
            #expect(empty.output.isEmpty, "an empty value is a value")
        }

        @Test func keyAndValueArgumentsAcceptNonUTF8Bytes() async throws {
            let cluster = try await Cluster.shared()
            // Use a shell, because Foundation can only pass arguments that are valid text.
            let script = #"""
                set -e
                "$0" set --timeout 60s "$1$(printf '\377')" "$(printf 'a\376')"
                "$0" get --timeout 60s "$1$(printf '\377')"
                "$0" get --timeout 60s "$1$(printf '\376')" || printf '%s' "$?"
                """#
            let result = try await RunningProcess(
                ["-c", script, Binary.path, uniqueKey()],
                executable: "/bin/sh",
                environment: cluster.clientEnvironment
            )
            .finish()
            #expect(result.exitCode == 0, "\(result)")
            #expect(result.output == [UInt8(ascii: "a"), 0xfe, UInt8(ascii: "1")], "\(result)")
        }

        @Test func timeToLive() async throws {
            let cluster = try await Cluster.shared()
            let key = uniqueKey()
            #expect(try await cluster.set(key + "short", "v", "400").exitCode == 0)
            try await eventually("the value expires") {
                try await cluster.get(key + "short").exitCode == missingKeyExitCode
            }
            #expect(try await cluster.set(key + "long", "v", "--ttl", "1h").exitCode == 0)
            #expect(try await cluster.get(key + "long").exitCode == 0)
            #expect(try await cluster.set(key + "forever", "v", "none").exitCode == 0)
            #expect(try await cluster.get(key + "forever", "--show-ttl").errors == "ttl none\n")
            for zeroTTL in [["0"], ["--ttl", "0s"]] {
                let refused = try await cluster.command(["set", key + "over", "v"] + zeroTTL).finish()
                #expect(refused.exitCode >= errorExitCode, "\(refused.errors)")
                #expect(refused.errors.contains("the TTL must be above 0"), "\(refused.errors)")
            }
            #expect(try await cluster.get(key + "over").exitCode == missingKeyExitCode)
            #expect(try await cluster.set(key + "farthest", "v", "\(Int64.max)").exitCode == 0, "a deadline saturates")
            let farthest = try await cluster.get(key + "farthest", "--show-ttl")
            #expect(farthest.exitCode == 0, "\(farthest.errors)")
            #expect(farthest.errors.hasPrefix("ttl "), "\(farthest.errors)")
            let negative = try await cluster.set(key + "never", "v", "-5")
            #expect(negative.exitCode >= errorExitCode, "\(negative.errors)")
            #expect(negative.errors.contains("INVALID_ARGUMENT"), "\(negative.errors)")
            #expect(try await cluster.get(key + "never").exitCode == missingKeyExitCode)
        }

        /// `explain` shows a key's hash, shard and replicas, and why a read would choose a particular replica.
        @Test(.slow) func explainShowsKeyRoutingAndReplicaHealth() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2, 3], [1, 2, 3]]))
            #expect(try await cluster.set("a", "value").exitCode == 0)
            func explain() async throws -> [String: String] {
                let result = try await cluster.run("explain", "a")
                #expect(result.exitCode == 0, "\(result.errors)")
                let lines = result.text.split(separator: "\n").map { $0.split(separator: " ", maxSplits: 1) }
                return Dictionary(uniqueKeysWithValues: lines.map { (String($0[0]), String($0.last ?? "")) })
            }
            let healthy = try await explain()
            #expect(healthy["hash"]?.contains("0x050c5d7e") == true, "\(healthy)")
            #expect(healthy["shard"]?.contains("1 of 2") == true, "\(healthy)")
            #expect(healthy["map"]?.contains("n1, n2, n3") == true, "\(healthy)")
            #expect(healthy["view"]?.contains("; the first is the primary") == true, "\(healthy)")
            #expect(healthy["REPLICA"]?.contains(/VERSION +TTL +LATENCY +STATE/) == true, "\(healthy)")
            for node in cluster.nodes {
                let row = try #require(healthy[node])
                #expect(row.contains("127.0.0.1:\(cluster.port(node))"), "\(row)")
                #expect(row.contains(/live +\d+ +none +\d+\.\d\dms +healthy/), "\(row)")
            }
            #expect(healthy["next"]?.contains("the cheaper of two random replicas, cost") == true, "\(healthy)")

            cluster.server("n2").signal(SIGSTOP)
            defer { cluster.server("n2").signal(SIGCONT) }
            try await eventually("the view is without n2") { try await explain()["view"]?.contains("n2") == false }
            let degraded = try await explain()
            #expect(degraded["n2"] == nil, "\(degraded)")
            #expect(degraded["n1"]?.hasSuffix("healthy") == true)
            #expect(degraded["n3"]?.hasSuffix("healthy") == true)
        }

        @Test func badInputIsExplained() async throws {
            let cluster = try await Cluster.shared()
            for arguments in [["get", ""], ["set", "", "v"], ["delete", ""]] {
                let result = try await cluster.command(arguments).finish()
                #expect(result.exitCode >= errorExitCode, "\(arguments): \(result.errors)")
                #expect(result.errors.contains("INVALID_ARGUMENT"), "\(arguments): \(result.errors)")
                #expect(result.output.isEmpty)
            }
            let badURL = try await shardkv("get", "k", environment: ["SHARDKV_URL": "redis://localhost"])
            #expect(badURL.exitCode >= errorExitCode, "\(badURL.errors)")
            #expect(badURL.errors.contains("SHARDKV_URL must be"), "\(badURL.errors)")
            let missingMap = try await shardkv("get", "k", "--shardmap", "/nonexistent/map.json")
            #expect(missingMap.exitCode >= errorExitCode)
            #expect(missingMap.errors.contains("/nonexistent/map.json"))
            let unknownNode = try await cluster.get("k", "--node", "n9")
            #expect(unknownNode.exitCode >= errorExitCode, "\(unknownNode.errors)")
            #expect(unknownNode.errors.contains("n9"), "\(unknownNode.errors)")
        }

        @Test func errorIdentifiesUnassignedShard() async throws {
            let cluster = try await Cluster.own(.mapFile([[1], []]))
            let configured = try await shardkv("get", "k", environment: cluster.clientEnvironment)
            #expect(configured.exitCode != usageExitCode, "the environment names the map: \(configured.errors)")

            // Shard 2 has no node, and at least one of these keys belongs to it.
            var refusals = 0
            for index in 0..<8 {
                let result = try await cluster.get("key\(index)")
                if result.exitCode >= errorExitCode {
                    refusals += 1
                    #expect(result.errors.contains("shard 2"), "\(result.errors)")
                }
            }
            #expect(refusals > 0)
        }

        @Test func shellAnswersLineByLine() async throws {
            let cluster = try await Cluster.shared()
            let key = uniqueKey()
            let lines = try await cluster.shell([
                "set \(key)a 1", "get \(key)a", "get \(key)missing", #"set "\#(key) words" "x\x00\n\"\\""#,
                #"get "\#(key) words""#, "delete \(key)a", "get \(key)a", "set \(key)b v 100000000", "get \(key)b",
                #"set \#(key)empty """#, "get \(key)empty", "nonsense", "set \(key) v 0",
            ])
            #expect(
                lines.prefix(11) == [
                    "OK", "1", "(nil)", "OK", #""x\x00\n\"\\""#, "OK", "(nil)", "OK", "v", "OK", "\"\"",
                ]
            )
            #expect(lines.count == 13)
            #expect(lines[11].hasPrefix("ERROR INVALID_ARGUMENT"))
            #expect(lines[12].hasPrefix("ERROR INVALID_ARGUMENT"))
        }

        @Test func contentsListsRecordsAndStatusListsNodes() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2]]))
            try await cluster.fill((0..<50).map { "set key\($0) value\($0)" })
            var found = 0
            for shard in ["1", "2"] {
                let result = try await cluster.run("contents", shard)
                #expect(result.exitCode == 0, "\(result.errors)")
                found += result.text.split(separator: "\n").count { $0.contains("value") }
            }
            #expect(found == 50)
            let absent = try await cluster.run("contents", "2", "--node", "n1")
            #expect(absent.exitCode >= errorExitCode, "\(absent.errors)")
            #expect(absent.errors.contains("NOT_FOUND"), "\(absent.errors)")
            let status = try await cluster.run("status")
            #expect(status.exitCode == 0)
            #expect(status.text.contains("n1"))
            #expect(status.text.contains("n2"))
        }

        @Test func stressVerifiesResponsesAndReportsStatistics() async throws {
            // Disable load shedding, which can reject requests even at a low rate if the machine is busy.
            let cluster = try await Cluster.own(.serverOptions(["--max-wait", "0"]))
            let latencyLog = cluster.directory.appending(path: "latencies").path
            let result = try await cluster.run(
                "stress",
                "--latency-log",
                latencyLog,
                "--duration",
                "2s",
                "--timeout",
                "60s",
                "--get-qps",
                "300",
                "--set-qps",
                "100",
                "--num-keys",
                "20",
                "--ttl",
                "300ms",
                "--check",
                "--check-ttl",
                "--seed",
                "7"
            )
            #expect(result.exitCode == 0, "\(result.errors)")
            let isDebugBuild = try await shardkv("--version").text.contains("+debug")
            #expect(result.errors.contains("warning: a debug build") == isDebugBuild, "\(result.errors)")
            #expect(result.text.contains("Get requests: "))
            #expect(result.text.contains("= 100.000000% success rate"))
            let correct = try #require(result.text.split(separator: "\n").first { $0.hasPrefix("Correct responses: ") })
            #expect(correct.hasSuffix("= 100.000000%"), "\(correct)")
            #expect(!correct.contains(" 0/0 "), "the checker saw answers")
            let latencyText = try String(contentsOfFile: latencyLog, encoding: .utf8)
            let rows = latencyText.split(separator: "\n").dropFirst()
            let countColumn = 2
            let requestCounts = rows.map { Int($0.split(separator: "\t")[countColumn]) ?? 0 }
            let loggedRequests = requestCounts.reduce(0, +)
            #expect(loggedRequests > 0, "\(result.text)")
            #expect(result.text.contains("Total requests: \(loggedRequests) = "), "\(result.text)")
        }

        /// The records that `contents` prints, including their TTLs, can be written back through `shardkv shell`.
        @Test func contentsOutputIsValidShellSetInput() async throws {
            let cluster = try await Cluster.own(.shards(1))
            try await cluster.fill(["set a 1", "set b 2 3600000"])
            let contents = try await cluster.run("contents", "1")
            let records = contents.text.split(separator: "\n").map(String.init)
            #expect(records.contains(#""a" "1" none"#), "\(records)")
            let setCommands = records.map { "set \($0)" }
            let replies = try await cluster.shell(["delete a"] + setCommands + ["get a"])
            #expect(replies == ["OK", "OK", "OK", "1"])
        }

        /// People and scripts search the summary for "100%", so a run without any success must not print it.
        @Test func stressWithoutServersClaimsNoSuccess() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]))
            let arguments = ["stress", "--duration", "500ms", "--timeout", "100ms"]
            let result = try await cluster.command(arguments).finish()
            #expect(result.exitCode == errorExitCode, "\(result.errors)")
            #expect(result.errors.contains("no request succeeded"), "\(result.errors)")
            #expect(!result.text.contains("100.0"), "\(result.text)")
            let explained = try await cluster.run("explain", "k")
            #expect(explained.exitCode == errorExitCode, "\(explained.errors)")
            #expect(explained.errors.contains("no replica"), "\(explained.errors)")
        }
    }
}
