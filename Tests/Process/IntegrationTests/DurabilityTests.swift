import ClusterFixtures
import Foundation
import KVWire
import ShardKV
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Clusters that keep their records on disks.
    @Suite(.slow, .serialized)
    struct DurabilityTests {
        private func write(_ cluster: Cluster) async throws {
            let commands = (0..<40).map { "set key\($0) value\($0)" } + (0..<10).map { "set gone\($0) value" }
            var lines = try await cluster.shell(commands)
            lines += try await cluster.shell((0..<10).map { "delete gone\($0)" })
            lines += try await cluster.shell(["set short value 300", "set long value 3600000", "set key0 newest"])
            #expect(lines == [String](repeating: "OK", count: 63))
        }

        private func expectAll(_ cluster: Cluster) async throws {
            let values = try await cluster.shell((0..<40).map { "get key\($0)" })
            #expect(values == ["newest"] + (1..<40).map { "value\($0)" }, "\(cluster.logs)")
            let gone = try await cluster.shell((0..<10).map { "get gone\($0)" } + ["get short"])
            #expect(gone.allSatisfy { $0 == "(nil)" }, "deleted and expired keys do not return: \(gone)")
            let long = try await cluster.get("long", "--show-ttl")
            let ttl = try #require(long.errors.split(separator: " ").last.flatMap { Int($0.filter(\.isNumber)) })
            #expect(long.text == "value" && ttl > 0 && ttl <= 3_600_000, "\(long.errors)")
        }

        @Test func aStoppedClusterComesBack() async throws {
            let cluster = try await Cluster.own()
            try await write(cluster)
            try await cluster.stopAll(SIGTERM)
            for node in cluster.nodes {
                let check = try await shardkv("log", "check", cluster.dataPath(node))
                #expect(check.exitCode == 0 && check.text.contains("intact, closed cleanly"), "\(check)")
            }
            for node in cluster.nodes { try cluster.start(node) }
            try await cluster.waitReady()
            try await expectAll(cluster)
        }

        /// Twice, so that what was read from the disks is on them.
        @Test func aKilledClusterComesBackWithAllDurableWrites() async throws {
            let cluster = try await Cluster.own()
            try await write(cluster)
            for _ in 1...2 {
                try await cluster.stopAll(SIGKILL)
                for node in cluster.nodes { try cluster.start(node) }
                try await cluster.waitReady()
                try await expectAll(cluster)
            }
        }

        @Test func aClusterComesBackUnderAnotherMap() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2, 3], [3, 1]]), .nodes(4))
            try await write(cluster)
            try await cluster.stopAll(SIGTERM)
            try cluster.writeMap([[4], [1, 4], [2, 3]])
            for node in cluster.nodes { try cluster.start(node) }
            try await cluster.waitReady()
            try await expectAll(cluster)
        }

        /// Of a shard that came, went and came again, only the last stay counts.
        @Test func aShardThatReturnsBringsNothingOldBack() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2]]))
            _ = try await cluster.shell(["set old value"])
            for owners in [[[1]], [[1, 2]]] {
                try cluster.writeMap(owners)
                try await cluster.waitReady()
                if owners == [[1]] { _ = try await cluster.shell(["delete old", "set new value"]) }
            }
            try await cluster.stopAll(SIGKILL)
            for node in cluster.nodes { try cluster.start(node) }
            try await cluster.waitReady()
            #expect(try await cluster.shell(["get old", "get new"]) == ["(nil)", "value"])
        }

        @Test func aDurableWriteStaysDurableOnItsWayToThePrimary() async throws {
            let cluster = try await Cluster.own(.initOptions(["--replicas", "2"]))
            let client = try cluster.client()
            for node in cluster.nodes {
                let replica = try client.replica(node)
                for index in 0..<6 {
                    let key = Array("\(node)-\(index)".utf8)
                    do {
                        try await replica.set(key, key)
                    } catch {
                        // A node that has no replica of the shard names those that have.
                        #expect(error.code == .notFound, "\(error)")
                        try await client.set(key, key)
                    }
                }
            }
            for server in cluster.servers.values { server.signal(SIGKILL) }
            await client.close()
            try await cluster.stopAll(SIGKILL)
            for node in cluster.nodes { try cluster.start(node) }
            try await cluster.waitReady()
            let keys = cluster.nodes.flatMap { node in (0..<6).map { "\(node)-\($0)" } }
            #expect(try await cluster.shell(keys.map { "get \($0)" }) == keys)
        }

        /// A limit on the size of files makes every write to them fail, as a full disk does.
        @Test func aFullDiskRefusesWritesUntilItHasRoom() async throws {
            let cluster = try await Cluster.own(.nodes(1), .shards(1))
            func limit(_ size: String) async throws {
                let pid = "\(cluster.server("n1").identifier)"
                let set = try await RunningProcess(
                    ["--pid", pid, "--fsize=\(size):unlimited"],
                    executable: "/usr/bin/prlimit"
                ).finish()
                #expect(set.exitCode == 0, "\(set.errors)")
            }
            func problems() async throws -> Bool {
                let lines = try await cluster.run("status").text.split(separator: "\n")
                return lines.prefix { !$0.hasPrefix("recent events") }.contains { $0.contains("the disk of n1") }
            }
            #expect(try await cluster.set("durable", "1").exitCode == 0)

            // Small files, such as the one with the server's own words, still grow.
            try await limit("4096")
            #expect(try await cluster.set("a", "2", "--timeout", "3s").exitCode != 0)
            try await eventually("the status tells of the disk") { try await problems() }
            #expect(try await cluster.get("durable").text == "1")

            try await limit("unlimited")
            try await eventually("the disk has everything again") { try await !problems() }
            #expect(try await cluster.set("c", "3").exitCode == 0)
            try await cluster.stopAll(SIGKILL)
            try cluster.start("n1")
            try await cluster.waitReady()
            #expect(try await cluster.shell(["get durable", "get c"]) == ["1", "3"])
        }

        @Test func aRemovedDirectoryTakesNoDurableWrite() async throws {
            let cluster = try await Cluster.own(.nodes(1))
            try await eventually("it is removed") {
                (try? FileManager.default.removeItem(atPath: cluster.dataPath("n1"))) != nil
            }
            let set = try await cluster.set("k", "v", "--timeout", "3s")
            #expect(set.exitCode != 0)
        }

        @Test func aDirectoryForgetsTheShardsThatHaveMovedAway() async throws {
            let cluster = try await Cluster.own(
                .mapFile([[1]]),
                .nodes(2),
                .noTLS,
                .serverOptions(["--log-level=debug"])
            )
            #expect(try await cluster.set("k", "v").exitCode == 0)
            try cluster.writeMap([[2]])
            try await eventually("n1 has left") { cluster.server("n1").errors.contains("shard 1: left") }
            // n1 keeps its copy until the next view, which says that n2's disk has everything.
            try await eventually("n1 is no longer a holder") {
                let view = try RawConnection.toServer(at: cluster.port("n1")).call([GetViewRequest(shard: 1)])[0]
                return !cluster.server("n1").errors.contains("view=\(view.number) [ShardKVServer] shard 1: left")
            }
            try await cluster.stopAll(SIGTERM)
            try cluster.start("n2")
            try await eventually("n2 serves") { try await cluster.get("k").text == "v" }
            let restored = try await cluster.run("restore", cluster.dataPath("n1"), "--yes")
            #expect(restored.text == "0 records restored\n", "\(restored)")
        }

        /// The source's clock is two hours behind, so a TTL of one hour has passed only for the target. With such a
        /// clock the source would refuse the certificates.
        @Test func aRestoreCountsWhatHasExpired() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .noTLS)
            let clock = try await cluster.clockLibrary(aheadMilliseconds: -7_200_000)
            try cluster.start("n1", by: ["/usr/bin/env", "LD_PRELOAD=\(clock)"])
            try await cluster.waitReady()
            #expect(try await cluster.shell(["set a 1", "set b 1 3600000"]) == ["OK", "OK"])
            try await cluster.stopAll(SIGTERM)
            let other = try await Cluster.own()
            let restored = try await other.run("restore", cluster.dataPath("n1"), "--yes")
            #expect(restored.text == "1 records restored, 1 left out: they have expired\n", "\(restored)")
        }

        @Test func aSingleReplicaWithADiskMayStop() async throws {
            let cluster = try await Cluster.own(.nodes(1))
            #expect(try await cluster.run("node", "may-stop", "n1").text == "n1 may stop\n")
            #expect(try await cluster.set("k", "v").exitCode == 0)
            try await cluster.stopAll(SIGTERM)
            try cluster.start("n1")
            try await cluster.waitReady()
            #expect(try await cluster.get("k").text == "v")
            #expect(try await !cluster.status().contains("records_lost"))
        }

        @Test func oneCommandRecoversAllShardsThatWaitForANode() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2, 1]]))
            #expect(try await cluster.set("k", "v").exitCode == 0)
            cluster.server("n2").signal(SIGTERM)
            _ = try await cluster.server("n2").finish()
            cluster.server("n1").signal(SIGKILL)
            try cluster.start("n2")
            try await eventually("the shards wait") { try await cluster.status().contains("shardkv recover") }
            #expect(try await cluster.run("status").exitCode == 3)
            let preview = try await cluster.run("recover", "--without", "n1", "--json")
            #expect(
                preview.exitCode == 2 && preview.text.hasSuffix("}]}\n"),
                "\(preview)"
            )
            #expect(preview.text.contains(#""outcome":"older_copy","shard":1}"#), "\(preview)")
            #expect(!preview.text.contains(#""applied":true"#), "\(preview)")
            #expect(preview.text.hasPrefix(#"{"shards":[{"applied":false,"#), "\(preview)")
            let done = try await cluster.run("recover", "--without", "n1", "--yes")
            #expect(done.text.hasSuffix("\nshards 1, 2 continue without n1\n"), "\(done)")
            let read = try await cluster.get("k", "--timeout", "20s")
            #expect(read.text == "v", "\(read)")
        }
    }
}
