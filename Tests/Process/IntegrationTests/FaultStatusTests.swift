import ClusterFixtures
import Foundation
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Whatever is wrong, the first line of `shardkv status` names the cause, and what to do.
    @Suite(.slow, .serialized)
    struct FaultStatusTests {
        private func firstLine(_ cluster: Cluster) async throws -> String {
            let status = try await cluster.run("status")
            return String(status.text.prefix { $0 != "\n" })
        }

        /// - Parameter parts: of the line, in any order.
        private func expect(_ cluster: Cluster, _ parts: String...) async throws {
            var line = ""
            do {
                try await eventually("the first line") {
                    line = try await firstLine(cluster)
                    return line.hasPrefix("! ") && parts.allSatisfy(line.contains)
                }
            } catch { Issue.record("expected \(parts), found: \(line)\n\(cluster.logs)") }
        }

        private func healthy(_ cluster: Cluster) async throws -> Cluster {
            try await eventually("ready") { try await firstLine(cluster) == "ready" }
            return cluster
        }

        private func kill(_ node: String, of cluster: Cluster) async throws {
            cluster.server(node).signal(SIGKILL)
            _ = try await cluster.server(node).finish()
        }

        @Test func aNodeHasEnded() async throws {
            let cluster = try await healthy(.own(.mapFile([[1, 2], [2, 3], [3, 1]])))
            try await kill("n2", of: cluster)
            try await expect(
                cluster,
                "n2 does not answer, and 2 shards lack a replica",
                "shardkv node replace n2 NEW"
            )

            // The others say so once, and once that it is back.
            for node in ["n1", "n3"] {
                try await eventually("\(node) says that n2 is gone") {
                    lines(of: node, about: "n2", cluster).count == 1
                }
            }
            try cluster.start("n2")
            try await cluster.waitReady()
            try await eventually("ready again") { try await firstLine(cluster) == "ready" }
            for node in ["n1", "n3"] {
                try await eventually("\(node) says that n2 is back") {
                    lines(of: node, about: "n2", cluster).last?.contains("n2 answers again") == true
                }
                #expect(lines(of: node, about: "n2", cluster).count == 2)
            }
        }

        private func lines(of node: String, about peer: String, _ cluster: Cluster) -> [Substring] {
            cluster.server(node).errors.split(separator: "\n").filter { $0.contains("] \(peer) ") }
        }

        @Test func aNodeHangs() async throws {
            let cluster = try await healthy(.own())
            cluster.server("n3").signal(SIGSTOP)
            defer { cluster.server("n3").signal(SIGCONT) }
            try await expect(cluster, "n3 does not answer, and \(Cluster.fewShards) shards lack a replica")
        }

        @Test func theOnlyNodeOfAShardHasEnded() async throws {
            let cluster = try await healthy(.own(.mapFile([[1], [2], [1]])))
            try await kill("n1", of: cluster)
            try await expect(cluster, "shards 1, 3: unreachable, because n1 does not answer: start n1")
        }

        @Test func allRecordsAreLost() async throws {
            let cluster = try await healthy(.own(.shards(2), .nodes(2), .noDisks))
            for node in cluster.nodes { try await kill(node, of: cluster) }
            for node in cluster.nodes { try cluster.start(node) }
            try await cluster.waitReady()
            try await expect(cluster, "shards 1, 2: restarted empty, because n1 and n2 lost the records", "--data-dir")
        }

        @Test func aShardWaitsForTheRecordsOfADisk() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2]]))
            // n1 goes on alone, so the disk of n2 does not suffice.
            cluster.server("n2").signal(SIGTERM)
            _ = try await cluster.server("n2").finish()
            try await kill("n1", of: cluster)
            try cluster.start("n2")
            try await expect(cluster, "shard 1: waiting for n1", "shardkv recover --without n1")
        }

        @Test func aClockIsWrong() async throws {
            let cluster = try await Cluster.unstarted()
            let library = try await cluster.clockLibrary(aheadMilliseconds: 3_600_000)
            for node in ["n1", "n2"] { try cluster.start(node) }
            try cluster.start("n3", by: ["/usr/bin/env", "LD_PRELOAD=\(library)"])
            try await cluster.bootstrap()
            try await cluster.waitReady()
            try await expect(cluster, "the clock of n3 differs", "NTP")
        }

        @Test func aShardMapIsRefused() async throws {
            let cluster = try await healthy(.own(.mapFile([[1, 2]])))
            try Data(#"{"numShards": 1}"#.utf8).write(to: URL(fileURLWithPath: cluster.mapPath), options: .atomic)
            let url = "shardkv://" + cluster.nodes.map { "127.0.0.1:\(cluster.port($0))" }.joined(separator: ",")
            try await eventually("the refusal") {
                let status = try await shardkv("status", "--url", url, environment: cluster.credentials)
                let line = status.text.prefix { $0 != "\n" }
                return line.hasPrefix("! [map_refused] n1, n2: the newest shard map is refused: ")
                    && line.contains("missing")
            }
        }

        @Test func memoryIsNearlyFull() async throws {
            let cluster = try await healthy(.own(.mapFile([[1]]), .noDisks, .serverOptions(["--max-memory", "8MiB"])))
            let value = String(repeating: "v", count: 100_000)
            _ = try await cluster.shell((0..<100).map { "set k\($0) \(value)" })
            try await expect(cluster, "the memory of n1 is", "% full", "--max-memory", "shardkv node add NEW")
        }

        /// The network changes a key on its way from the primary to the other replica.
        @Test func replicasDiffer() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2]]), .links)
            let other = try await cluster.settledMembers()[1]
            cluster.links[other]?.state.withLock {
                $0.alter = { $0.replacing(Array("stray-1".utf8), with: Array("stray-2".utf8)) }
            }
            try await cluster.set("stray-1", "v")
            try await expect(cluster, "shard 1: the replicas differ", "shardkv contents 1 --node NODE")
        }

        @Test func theRegistryIsAway() async throws {
            let cluster = try await Cluster.own(.ownEtcd(members: 3))
            try #require(cluster.etcd).signal(SIGKILL)
            try await expect(cluster, "the registry is unavailable, so no shard can fail over or move")
            #expect(try await cluster.set("k", "v").exitCode == 0)
        }

        @Test func aShardHasOneCopyLeft() async throws {
            let cluster = try await healthy(
                .own(.mapFile([[1, 2]]), .noDisks, .serverOptions(["--copy-rate", "100KiB"]))
            )
            let value = String(repeating: "v", count: 100_000)
            _ = try await cluster.shell((0..<50).map { "set k\($0) \(value)" })
            try await kill("n2", of: cluster)
            try cluster.start("n2")
            try await expect(cluster, "shard 1: one copy left, on n1: do not stop n1")
        }
    }
}
