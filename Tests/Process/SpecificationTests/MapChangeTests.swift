import ClusterFixtures
import Foundation
import ShardKV
import Synchronization
import TestCluster
import TestTiers
import Testing

extension Specification {
    /// Changes the shard map while the servers are running.
    @Suite(.serialized)
    struct MapChangeTests {
        @Test func moveToDisjointReplicaSetLosesNoData() async throws {
            let cluster = try await Cluster.own(.mapFile([[1], [1]]), .nodes(2), .noDisks)
            // At the full input size, each shard exceeds 4 MiB, so copying it takes several pages.
            let count = inputSize(small: 100, full: 1500)
            let filler = String(repeating: "f", count: 10_000)
            try await cluster.fill((0..<count).map { "set key\($0) value\($0)\(filler)" })

            try cluster.writeMap([[2], [2]])
            try await cluster.waitReady()
            let lines = try await cluster.shell((0..<count).map { "get key\($0)" })
            #expect(lines == (0..<count).map { "value\($0)\(filler)" })
            try await eventually("the old owner drops its data") {
                try await cluster.get("key1", "--node", "n1").errors.contains("NOT_FOUND")
            }
        }

        @Test func movesUnderLoadKeepEveryAcknowledgedWriteOnEveryReplica() async throws {
            // initial-4-node → migrated-4-node, and back.
            let initial = [[1, 2], [1, 2], [2, 3], [2, 3], [3, 4], [3, 4], [4, 1], [4, 1]]
            let migrated = [[2, 3], [2, 3], [3, 4], [3, 4], [4, 1], [4, 1], [1, 2], [1, 2]]
            let cluster = try await Cluster.own(.mapFile(initial))
            let client = try cluster.patientClient()
            let mapReloading = Task { try await client.run() }

            let ledger = Ledger()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for writer in 0..<4 {
                    group.addTask {
                        var count = 0
                        while !ledger.hasEnded {
                            let key = "w\(writer)-\(count % 150)"
                            let value = "v\(count)"
                            // A failed Set may have taken effect, so the key is not checked until a Set succeeds.
                            do {
                                try await client.set(key, Array(value.utf8))
                                ledger[key] = value
                            } catch {
                                ledger[key] = nil
                            }
                            count += 1
                        }
                    }
                }
                defer { ledger.end() }
                for map in [migrated, initial, migrated] {
                    let before = ledger.values
                    try await eventually("over 100 keys get new values") {
                        ledger.values.count { before[$0.key] != $0.value } > 100
                    }
                    try cluster.writeMap(map)
                    try await cluster.waitReady()
                }
            }

            // A leaving node answers Gets from its old copy until it has handed over.
            try await eventually("all shards are handed over") {
                try await !cluster.status().contains("leaving")
            }
            let expected = ledger.values
            #expect(expected.count > 100, "the load ran")
            var mismatches: [String] = []
            for node in cluster.nodes {
                let replica = try client.replica(node)
                for (key, value) in expected {
                    do {
                        let found = try await replica.get(key)
                        if found != Array(value.utf8) {
                            let shown = found.map { String(decoding: $0, as: UTF8.self) } ?? "nothing"
                            mismatches.append("\(node) \(key): \(shown) instead of \(value)")
                        }
                    } catch {
                        // The node is not a replica of the key's shard.
                        #expect(error.code == .notFound, "\(error)")
                    }
                }
            }
            #expect(mismatches.isEmpty, "\(cluster.logs)")
            mapReloading.cancel()
            _ = try? await mapReloading.value
            await client.close()
        }

        @Test func badMapsAreRefusedAndTheLastGoodOneStays() async throws {
            let cluster = try await Cluster.own(.mapFile([[1], [2]]))
            #expect(try await cluster.set("k", "v").exitCode == 0)
            let good = cluster.directory.appendingPathComponent("good.json").path
            try cluster.writeMap([[1], [2]], to: good)
            let invalidMaps = [
                "", "{}", "null", "[]", "{\"numShards\": 2", "\u{0}",
                cluster.mapText([[1], [2], [1]]),  // another numShards
                cluster.mapText([[1], [2]]).replacingOccurrences(of: "\"1\": ", with: "\"0\": "),
                cluster.mapText([[1], [2]]).replacingOccurrences(of: "\"1\": ", with: "\"9\": "),
                cluster.mapText([[7], [2]]), cluster.mapText([[1, 1], [2]]),
            ]
            for text in invalidMaps {
                try Data(text.utf8).write(to: URL(fileURLWithPath: cluster.mapPath), options: .atomic)
                try await eventually("n1 reports that it refuses \(text.debugDescription)") {
                    let status = try await shardkv(
                        "status",
                        "--shardmap",
                        good,
                        "--json",
                        environment: cluster.credentials
                    )
                    return status.text.contains("\"map_error\":\"") && !status.text.contains("\"map_error\":\"\"")
                }
                #expect(try await shardkv("get", "k", "--shardmap", good, environment: cluster.credentials).text == "v")
            }
            // The servers apply the next valid map.
            try cluster.writeMap([[2], [1]])
            try await cluster.waitReady()
            #expect(try await cluster.get("k").text == "v")
        }

        @Test func mapReloadsAfterSymlinkSwapWithRelativeOrUnnormalizedPath() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .nodes(2), .noTLS)
            let directory = cluster.directory
            // Imitate a Kubernetes volume: linked.json links to data/map.json, and data links to the newest directory.
            for (version, shards) in [("v1", [[1]]), ("v2", [[2]])] {
                let folder = directory.appendingPathComponent(version)
                try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
                try cluster.writeMap(shards, to: folder.appendingPathComponent("map.json").path)
            }
            let link = directory.appendingPathComponent("data").path
            try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: "v1")
            let linked = directory.appendingPathComponent("linked.json").path
            try FileManager.default.createSymbolicLink(atPath: linked, withDestinationPath: "data/map.json")

            // n1 gets a relative path to the map, and n2 gets a path that is not normalized.
            let first = try RunningProcess(
                ["server", "--shardmap", "linked.json", "--node", "n1"],
                currentDirectory: directory
            )
            let second = try RunningProcess(
                ["server", "--shardmap", "\(directory.path)/./v1/..//linked.json", "--node", "n2"])
            defer { withExtendedLifetime((first, second)) {} }
            try await cluster.waitReady(map: linked)
            #expect(try await shardkv("set", "k", "v", "--shardmap", linked).exitCode == 0)

            let next = directory.appendingPathComponent("next").path
            try FileManager.default.createSymbolicLink(atPath: next, withDestinationPath: "v2")
            #expect(rename(next, link) == 0)
            try await cluster.waitReady(map: linked)
            #expect(try await shardkv("get", "k", "--node", "n2", "--shardmap", linked).text == "v")
        }

        @Test func aNodeLeftOutOfTheMapHandsOverAndServesNothing() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2, 3], [3, 1]]))
            let keys = (0..<300).map { "key\($0)" }
            try await cluster.fill(keys.map { "set \($0) v-\($0)" })
            let before = cluster.directory.appendingPathComponent("before.json").path
            try cluster.writeMap([[1, 2], [2, 3], [3, 1]], to: before)
            try cluster.writeMap([[2, 3], [2, 3], [3, 2]], nodes: ["n2", "n3"])
            try await cluster.waitReady()
            #expect(try await cluster.shell(keys.map { "get \($0)" }) == keys.map { "v-\($0)" })
            try await eventually("n1 serves nothing") {
                try await keys.prefix(5).asyncAllSatisfy {
                    try await shardkv("get", $0, "--node", "n1", "--shardmap", before, environment: cluster.credentials)
                        .errors.contains("NOT_FOUND")
                }
            }
        }

        @Test func aShardWithoutNodesIsDroppedAndComesBackEmpty() async throws {
            let cluster = try await Cluster.own(.mapFile([[1]]))
            #expect(try await cluster.set("k", "v").exitCode == 0)
            let before = cluster.directory.appendingPathComponent("before.json").path
            try cluster.writeMap([[1]], to: before)
            try cluster.writeMap([[]])
            try await eventually("the shard is gone") {
                try await shardkv("get", "k", "--node", "n1", "--shardmap", before, environment: cluster.credentials)
                    .errors.contains("NOT_FOUND")
            }
            try cluster.writeMap([[1]])
            try await cluster.waitReady()
            #expect(try await cluster.get("k").exitCode == 1)
        }

        @Test func fiveNodesStartTogether() async throws {
            let replicasByShard: [[Int]] = (0..<10).map { shard in (0..<3).map { (shard + $0) % 5 + 1 } }
            let cluster = try await Cluster.own(.mapFile(replicasByShard))
            #expect(try await cluster.set("k", "v").exitCode == 0)
            #expect(try await cluster.get("k").text == "v")
        }

        @Test(.slow) func aMapThatWasRefusedAtTheStartCanBeCorrected() async throws {
            let cluster = try await Cluster.own(.mapFile([[1], [1]]))
            try await cluster.stopAll(SIGTERM)
            try cluster.writeMap([[1]])
            try cluster.start("n1")
            try await eventually("it is refused") { cluster.logs.contains("is refused") }
            try cluster.writeMap([[1], [1]])
            try await cluster.waitReady()
        }
    }
}

/// The last acknowledged value of each key. The concurrent writers of a test share one ledger.
final class Ledger: Sendable {
    private let state = Mutex((values: [String: String](), hasEnded: false))

    var values: [String: String] { state.withLock { $0.values } }
    var hasEnded: Bool { state.withLock { $0.hasEnded } }
    func end() { state.withLock { $0.hasEnded = true } }

    subscript(key: String) -> String? {
        get { state.withLock { $0.values[key] } }
        set { state.withLock { $0.values[key] = newValue } }
    }
}

extension Sequence {
    func asyncAllSatisfy(_ condition: (Element) async throws -> Bool) async throws -> Bool {
        for element in self where try await !condition(element) { return false }
        return true
    }
}
