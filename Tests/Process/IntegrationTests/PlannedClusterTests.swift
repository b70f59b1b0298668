import ClusterFixtures
import Foundation
import KVShardMap
import KVWire
import ShardKV
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Clusters that place their shards by themselves, and commands that ask the cluster.
    @Suite(.slow, .serialized)
    struct PlannedClusterTests {
        /// Runs a command that has only the address of one node.
        @discardableResult
        private func run(_ words: String..., at node: String = "n1", in cluster: Cluster) async throws -> Finished {
            try await RunningProcess(words + ["--url", "shardkv://127.0.0.1:\(cluster.port(node))"]).finish()
        }

        private func map(_ cluster: Cluster) throws -> ShardMap {
            let connection = try RawConnection.toServer(at: cluster.port("n1"))
            return try ShardMap(json: connection.call([GetShardMapRequest()])[0].json)
        }

        /// Waits until the map in force has these nodes, each with shards, and all of them serve.
        private func waitForNodes(_ names: String..., in cluster: Cluster) async throws {
            try await eventually("the map has \(names)") {
                guard let map = try? map(cluster) else { return false }
                return map.nodeNames == names && names.allSatisfy { !map.shards(of: $0).isEmpty }
            }
            let status = try await run("status", "--wait-ready", "60", in: cluster)
            try #require(status.exitCode == 0, "\(status.text) \(status.errors)\n\(cluster.logs)")
        }

        @Test func nodesJoinAndADeadOneIsReplaced() async throws {
            let cluster = try await Cluster.unstarted(.nodes(5), .directoryRegistry, .noTLS)
            let registry = try #require(cluster.registry)
            // One server starts before the policy is there.
            try cluster.start("n1")
            try await eventually("n1 waits") { cluster.server("n1").errors.contains("waiting for shardkv init") }
            let words = ["init", "--registry", registry, "--nodes", "3", "--shards", "8"]
            #expect(try await RunningProcess(words).finish().text.contains("starts when 3 nodes run"))
            for node in ["n2", "n3"] { try cluster.start(node) }
            try await waitForNodes("n1", "n2", "n3", in: cluster)
            #expect(try map(cluster).hashTags)
            #expect(try await run("set", "k", "v", in: cluster).exitCode == 0)
            let again = try await RunningProcess(words + ["--replicas", "1"]).finish()
            #expect(again.exitCode == 0 && again.text.contains("nothing was changed"))
            #expect(
                try await run("node", "remove", "n3", in: cluster).errors.contains("2 nodes cannot hold 3 replicas")
            )
            let file = cluster.directory.appendingPathComponent("next.json").path
            try map(cluster).json().write(toFile: file, atomically: true, encoding: .utf8)
            #expect(try await run("shardmap", "publish", file, in: cluster).errors.contains("the cluster is planned"))
            #expect(try await run("node", "remove", "n3", "--dry-run", in: cluster).errors.contains("shardkv plan"))

            try cluster.start("n4")
            try await waitForNodes("n1", "n2", "n3", "n4", in: cluster)
            try await run("policy", "--pause", "1h", "--replace-after", "2s", in: cluster)
            cluster.server("n2").signal(SIGKILL)
            try await eventually("the plan tells what waits") {
                let text = try await run("plan", in: cluster).text
                return text.contains("6 from n2") && text.contains("the planner is paused")
            }
            #expect(try map(cluster).shards(of: "n2").count == 6)
            try await run("policy", "--resume", in: cluster)
            try await waitForNodes("n1", "n3", "n4", in: cluster)

            // The name comes back at another address.
            try await run("policy", "--replace-after", "5s", in: cluster)
            try cluster.start("n2", options: ["--address", cluster.address("n5")])
            try await waitForNodes("n1", "n2", "n3", "n4", in: cluster)
            #expect(try map(cluster).nodes["n2"]?.port == cluster.port("n5"))
            let early = try await run("node", "replace", "n3", "n9", "--wait", "0", in: cluster)
            #expect(early.exitCode == 2 && early.errors.contains("the shard map lacks n9"), "\(early.errors)")
            let removed = try await run("node", "replace", "n3", "n2", in: cluster)
            #expect(try removed.exitCode == 0 && map(cluster).nodes["n3"] == nil, "\(removed.errors)")
            #expect(try await run("get", "k", at: "n5", in: cluster).text == "v")
        }

        @Test func aRunningClusterChangesItsModeInBothDirections() async throws {
            let first = [[1, 2], [1, 2], [1, 2]]
            let cluster = try await Cluster.own(.mapFile(first), .nodes(3), .noTLS)
            try await cluster.set("k", "v")
            #expect(try await run("plan", in: cluster).text.contains("2 replicas move: 2 to n3"))
            #expect(try await run("policy", "--mode", "planned", in: cluster).text.contains("replicas       2"))
            try await waitForNodes("n1", "n2", "n3", in: cluster)
            #expect(try !map(cluster).hashTags)

            try cluster.writeMap([[1], [1], [1]])
            try await eventually("the file is refused") {
                cluster.server("n1").errors.contains("the cluster is planned")
            }
            #expect(try map(cluster).shards(of: "n1").count == 2)

            let back = try await cluster.run("policy", "--mode", "file")
            #expect(back.exitCode == 0, "\(back.errors)")
            #expect(try ShardMap(path: cluster.mapPath).shards(of: "n3").count == 2)
            try cluster.writeMap(first)
            try await eventually("the file counts again") { try map(cluster).shards(of: "n3").isEmpty }
            #expect(try await cluster.get("k").text == "v")
        }

        @Test func anOldFileRaisesNoFalseAlarm() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2, 3], [3, 1]]))
            let old = cluster.directory.appendingPathComponent("old.json").path
            try FileManager.default.copyItem(atPath: cluster.mapPath, toPath: old)
            // It needs no file.
            let removed = try await shardkv(
                "node",
                "remove",
                "n3",
                "--url",
                "shardkv://127.0.0.1:\(cluster.port("n1"))",
                environment: cluster.credentials,
                currentDirectory: cluster.directory
            )
            try #require(removed.exitCode == 0, "\(removed.errors)")
            cluster.server("n3").signal(SIGTERM)
            _ = try await cluster.server("n3").finish()

            let status = try await shardkv("status", "--shardmap", old, environment: cluster.credentials)
            // Only the recent events name the removed node.
            let present = status.text.components(separatedBy: "recent events")[0]
            #expect(status.exitCode == 0 && !present.contains("n3"), "\(status.text)")
            #expect(status.errors.contains("is not the current shard map"))
        }

        @Test func checkNamesTheShardsThatOneHostTakesAway() async throws {
            let nodes = ["a": ("h1", 1), "b": ("h1", 2), "c": ("h2", 1)].mapValues {
                NodeAddress(host: $0.0, port: $0.1)
            }
            let map = try ShardMap(numShards: 2, nodes: nodes, members: [1: ["a", "c"], 2: ["a", "b"]])
            let result = try await shardkv("shardmap", "check", "-", input: Array(map.json().utf8))
            #expect(result.exitCode == 0 && result.text.contains("note: shard 2: all replicas are in host h1"))
        }
    }
}
