import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension Specification {
    /// What a user types, against real servers.
    @Suite(.serialized)
    struct CommandTests {
        @Test func setGetDelete() async throws {
            let cluster = try await Cluster.shared()
            let key = uniqueKey()

            #expect(try await cluster.get(key).exitCode == 1)
            let set = try await cluster.set(key, "green")
            #expect(set.exitCode == 0 && set.errors.isEmpty, "\(set.errors)")
            let get = try await cluster.get(key)
            #expect(get.exitCode == 0)
            #expect(get.output == Array("green".utf8), "value bytes and nothing else: \(get.text)")

            #expect(try await cluster.run("delete", key).exitCode == 0)
            #expect(try await cluster.run("delete", key).exitCode == 0, "idempotent")
            #expect(try await cluster.get(key).exitCode == 1)
        }

        @Test func valueIsStoredOnlyOnItsShardsReplicas() async throws {
            let cluster = try await Cluster.own(.initOptions(["--replicas", "2"]))
            #expect(try await cluster.set("color", "green").exitCode == 0)
            var holders = 0
            for node in cluster.nodes {
                let one = try await cluster.get("color", "--node", node)
                if one.exitCode == 0 {
                    holders += 1
                } else {
                    #expect(one.errors.contains("NOT_FOUND"), "\(one.errors)")
                }
            }
            #expect(holders == 2)
        }

        @Test func commandsWorkWithOnlySeedAddresses() async throws {
            let cluster = try await Cluster.shared()
            let key = uniqueKey()
            let nodes = "127.0.0.1:\(cluster.port("n3")),127.0.0.1:\(cluster.port("n1"))"
            let set = try await shardkv("set", key, "v", "--nodes", nodes, environment: cluster.credentials)
            #expect(set.exitCode == 0, "\(set.errors)")
            let get = try await shardkv("get", key, "--nodes", nodes, environment: cluster.credentials)
            #expect(get.text == "v", "\(get.errors)")
            let status = try await shardkv("status", "--nodes", nodes, environment: cluster.credentials)
            #expect(status.exitCode == 0 && status.text.contains("n2"), "\(status.errors)")
            let failed = try await shardkv("get", key, "--nodes", "127.0.0.1:1", "--timeout", "300ms")
            #expect(failed.exitCode > 1 && failed.errors.contains("cannot be reached"), "\(failed.errors)")
        }

        @Test func valuesAreBinaryAndMayBeEmpty() async throws {
            let cluster = try await Cluster.shared()
            let (binary, blank) = (uniqueKey(), uniqueKey())
            let bytes = (0..<100_000).map { UInt8(truncatingIfNeeded: $0) }
            let set = try await cluster.command(["set", binary, "-"], input: bytes).finish()
            #expect(set.exitCode == 0, "\(set.errors)")
            #expect(try await cluster.get(binary).output == bytes)
            #expect(try await cluster.set(blank, "").exitCode == 0)
            let empty = try await cluster.get(blank)
            #expect(empty.exitCode == 0 && empty.output.isEmpty, "an empty value is a value")
        }

        @Test func keyAndValueArgumentsAcceptNonUTF8Bytes() async throws {
            let cluster = try await Cluster.shared()
            // A shell, because Foundation passes text only.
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
            #expect(result.exitCode == 0 && result.output == [UInt8(ascii: "a"), 0xfe, UInt8(ascii: "1")], "\(result)")
        }

        @Test func timeToLive() async throws {
            let cluster = try await Cluster.shared()
            let key = uniqueKey()
            #expect(try await cluster.set(key + "short", "v", "400").exitCode == 0)
            try await eventually("the value expires") { try await cluster.get(key + "short").exitCode == 1 }
            #expect(try await cluster.set(key + "long", "v", "--ttl", "1h").exitCode == 0)
            #expect(try await cluster.get(key + "long").exitCode == 0)
            #expect(try await cluster.set(key + "forever", "v", "none").exitCode == 0)
            #expect(try await cluster.get(key + "forever", "--show-ttl").errors == "ttl none\n")
            for none in [["0"], ["--ttl", "0s"]] {
                let refused = try await cluster.command(["set", key + "over", "v"] + none).finish()
                #expect(
                    refused.exitCode >= 2 && refused.errors.contains("the TTL must be above 0"),
                    "\(refused.errors)"
                )
            }
            #expect(try await cluster.get(key + "over").exitCode == 1)
            #expect(try await cluster.set(key + "farthest", "v", "\(Int64.max)").exitCode == 0, "a deadline saturates")
            let farthest = try await cluster.get(key + "farthest", "--show-ttl")
            #expect(farthest.exitCode == 0 && farthest.errors.hasPrefix("ttl "), "\(farthest.errors)")
            let negative = try await cluster.set(key + "never", "v", "-5")
            #expect(negative.exitCode >= 2 && negative.errors.contains("INVALID_ARGUMENT"), "\(negative.errors)")
            #expect(try await cluster.get(key + "never").exitCode == 1)
        }

        /// From the key to the node that a read would ask, and why.
        @Test(.slow) func explainShowsKeyRoutingAndReplicaHealth() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2, 3], [1, 2, 3]]))
            #expect(try await cluster.set("a", "value").exitCode == 0)
            func explain() async throws -> [String: String] {
                let result = try await cluster.run("explain", "a")
                #expect(result.exitCode == 0, "\(result.errors)")
                let lines = result.text.split(separator: "\n").map { $0.split(separator: " ", maxSplits: 1) }
                return Dictionary(uniqueKeysWithValues: lines.map { (String($0[0]), String($0.last ?? "")) })
            }
            let well = try await explain()
            #expect(well["hash"]?.contains("0x050c5d7e") == true, "\(well)")
            #expect(well["shard"]?.contains("1 of 2") == true, "\(well)")
            #expect(well["map"]?.contains("n1, n2, n3") == true, "\(well)")
            #expect(well["view"]?.contains("; the first is the primary") == true, "\(well)")
            #expect(well["REPLICA"]?.contains(/VERSION +TTL +LATENCY +STATE/) == true, "\(well)")
            for node in cluster.nodes {
                let row = try #require(well[node])
                #expect(row.contains("127.0.0.1:\(cluster.port(node))"), "\(row)")
                #expect(row.contains(/live +\d+ +none +\d+\.\d\dms +healthy/), "\(row)")
            }
            #expect(well["next"]?.contains("the cheaper of two random replicas, cost") == true, "\(well)")

            cluster.server("n2").signal(SIGSTOP)
            defer { cluster.server("n2").signal(SIGCONT) }
            try await eventually("the view is without n2") { try await explain()["view"]?.contains("n2") == false }
            let degraded = try await explain()
            #expect(degraded["n2"] == nil, "\(degraded)")
            #expect(degraded["n1"]?.hasSuffix("healthy") == true && degraded["n3"]?.hasSuffix("healthy") == true)
        }

        @Test func badInputIsExplained() async throws {
            let cluster = try await Cluster.shared()
            for arguments in [["get", ""], ["set", "", "v"], ["delete", ""]] {
                let result = try await cluster.command(arguments).finish()
                #expect(
                    result.exitCode >= 2 && result.errors.contains("INVALID_ARGUMENT"),
                    "\(arguments): \(result.errors)"
                )
                #expect(result.output.isEmpty)
            }
            let badURL = try await shardkv("get", "k", environment: ["SHARDKV_URL": "redis://localhost"])
            #expect(badURL.exitCode >= 2 && badURL.errors.contains("SHARDKV_URL must be"), "\(badURL.errors)")
            let missingMap = try await shardkv("get", "k", "--shardmap", "/nonexistent/map.json")
            #expect(missingMap.exitCode >= 2 && missingMap.errors.contains("/nonexistent/map.json"))
            let unknownNode = try await cluster.get("k", "--node", "n9")
            #expect(unknownNode.exitCode >= 2 && unknownNode.errors.contains("n9"), "\(unknownNode.errors)")
        }

        @Test func errorIdentifiesUnassignedShard() async throws {
            let cluster = try await Cluster.own(.mapFile([[1], []]))
            let environment = try await shardkv("get", "k", environment: cluster.clientEnvironment)
            #expect(environment.exitCode != 64, "the environment names the map: \(environment.errors)")

            // Of two shards only one has a node: some key falls into the other.
            var refusals = 0
            for index in 0..<8 {
                let result = try await cluster.get("key\(index)")
                if result.exitCode >= 2 {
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
            #expect(absent.exitCode >= 2 && absent.errors.contains("NOT_FOUND"), "\(absent.errors)")
            let status = try await cluster.run("status")
            #expect(status.exitCode == 0)
            #expect(status.text.contains("n1") && status.text.contains("n2"))
        }

        @Test func stressVerifiesResponsesAndReportsStatistics() async throws {
            // On a busy machine any rate is an overload, and servers would rightly refuse a part of it.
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
            let logged = try String(contentsOfFile: latencyLog, encoding: .utf8).split(separator: "\n").dropFirst()
                .reduce(0) { $0 + (Int($1.split(separator: "\t")[2]) ?? 0) }
            #expect(logged > 0 && result.text.contains("Total requests: \(logged) = "), "\(result.text)")
        }

        /// What a cluster holds, copied through the shell, TTLs included.
        @Test func contentsOutputIsValidShellSetInput() async throws {
            let cluster = try await Cluster.own(.shards(1))
            try await cluster.fill(["set a 1", "set b 2 3600000"])
            let contents = try await cluster.run("contents", "1")
            let records = contents.text.split(separator: "\n").map(String.init)
            #expect(records.contains(#""a" "1" none"#), "\(records)")
            #expect(
                try await cluster.shell(["delete a"] + records.map { "set \($0)" } + ["get a"]) == [
                    "OK", "OK", "OK", "1",
                ]
            )
        }

        /// A summary that people and scripts search for "100%" has none.
        @Test func stressWithoutServersClaimsNoSuccess() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]))
            let arguments = ["stress", "--duration", "500ms", "--timeout", "100ms"]
            let result = try await cluster.command(arguments).finish()
            #expect(result.exitCode == 2 && result.errors.contains("no request succeeded"), "\(result.errors)")
            #expect(!result.text.contains("100.0"), "\(result.text)")
            let explained = try await cluster.run("explain", "k")
            #expect(explained.exitCode == 2 && explained.errors.contains("no replica"), "\(explained.errors)")
        }
    }
}
