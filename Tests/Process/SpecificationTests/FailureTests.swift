import ClusterFixtures
import Foundation
import ShardKV
import TestCluster
import TestTiers
import Testing

extension Specification {
    /// Checks that reads, writes and migrations succeed when replicas crash or hang.
    @Suite(.serialized)
    struct FailureTests {
        @Test func getsSucceedWhenReplicaIsKilled() async throws {
            let cluster = try await Cluster.own()
            try await cluster.fill((0..<50).map { "set key\($0) value\($0)" })
            let client = try cluster.patientClient()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for reader in 0..<16 {
                    group.addTask {
                        for count in 0..<200 {
                            let key = (reader + count) % 50
                            let value = try await client.get("key\(key)")
                            #expect(value == Array("value\(key)".utf8))
                        }
                    }
                }
                try await Task.sleep(for: .milliseconds(20))
                cluster.server("n1").signal(SIGKILL)
                try await group.waitForAll()
            }
            await client.close()
        }

        @Test func readsAndWritesSucceedDespiteHungReplica() async throws {
            let cluster = try await Cluster.own()
            #expect(try await cluster.set("k", "v").exitCode == 0)
            cluster.server("n1").signal(SIGSTOP)
            defer { cluster.server("n1").signal(SIGCONT) }
            for _ in 0..<6 {
                let get = try await cluster.get("k")
                #expect(get.exitCode == 0, "\(get.errors)")
                #expect(get.text == "v", "\(get.errors)")
            }
            // Each new process above may wait for the hung replica. A long-lived process learns to avoid it.
            let gets = try await cluster.shell(Array(repeating: "get k", count: 100))
            #expect(gets == Array(repeating: "v", count: 100))
            // A write succeeds with the remaining replicas.
            let set = try await cluster.set("k", "w")
            #expect(set.exitCode == 0, "\(set.errors)")
            #expect(try await cluster.get("k").text == "w")
        }

        /// Writes more data than a server buffers for one connection.
        @Test(.slow) func highWriteVolumeDoesNotEvictReplicas() async throws {
            let cluster = try await Cluster.own()
            let client = try cluster.patientClient()
            let valueBytes = 1024 * 1024
            let value = [UInt8](repeating: 1, count: valueBytes)
            for count in 0..<75 { try await client.set("key\(count % 25)", value) }
            await client.close()
            #expect(!cluster.logs.contains("continued without this node"), "\(cluster.logs)")
        }

        @Test func soleSurvivorAcceptsWritesAndRestartedReplicaCatchesUp() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2]]))
            cluster.server("n2").signal(SIGKILL)
            _ = try await cluster.server("n2").finish()
            let set = try await cluster.set("k", "v")
            #expect(set.exitCode == 0, "\(set.errors)")
            try cluster.start("n2")
            try await cluster.waitReady()
            #expect(try await cluster.get("k", "--node", "n2").text == "v")
            #expect(try await cluster.set("k", "w").exitCode == 0)
            for node in cluster.nodes { #expect(try await cluster.get("k", "--node", node).text == "w") }
        }

        @Test(.slow) func clientsThatRaceLeaveReplicasEqual() async throws {
            let cluster = try await Cluster.shared()
            let prefix = uniqueKey()
            let clients = try (0..<4).map { _ in
                try cluster.patientClient()
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for (number, client) in clients.enumerated() {
                    group.addTask {
                        for key in 0..<300 {
                            try await client.set("\(prefix)\(key)", "client \(number)")
                        }
                    }
                }
                try await group.waitForAll()
            }
            var contents: [String] = []
            for node in cluster.nodes {
                let getCommands = (0..<300).map { "get \(prefix)\($0)" }
                let values = try await cluster.shell(getCommands, "--node", node)
                contents.append(values.joined(separator: "\n"))
            }
            #expect(contents[0] == contents[1])
            #expect(contents[1] == contents[2])
            for client in clients { await client.close() }
        }

        @Test func aHungSourceDoesNotStopAMove() async throws {
            // n3 can copy the shard from n1 or n2, and n1 hangs.
            let cluster = try await Cluster.own(.mapFile([[1, 2]]), .nodes(3))
            try await cluster.fill((0..<100).map { "set key\($0) value\($0)" })
            cluster.server("n1").signal(SIGSTOP)
            defer { cluster.server("n1").signal(SIGCONT) }
            try cluster.writeMap([[2, 3]])
            try await eventually("n3 serves the shard") {
                try await cluster.get("key0", "--node", "n3").exitCode == 0
            }
            let values = try await cluster.shell((0..<100).map { "get key\($0)" }, "--node", "n3")
            #expect(values == (0..<100).map { "value\($0)" })
        }

        @Test(.slow) func replicationBatchMayExceedClientRequestSizeLimit() async throws {
            let limits = ["--max-key-bytes", "100", "--max-value-bytes", "1000"]
            let cluster = try await Cluster.own(.initOptions(limits))
            let client = try cluster.patientClient()
            let value = String(repeating: "x", count: 1000)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<200 {
                    group.addTask { _ = try await client.set("key\(number)", value) }
                }
                try await group.waitForAll()
            }
            await client.close()
            #expect(!cluster.logs.contains("continued without this node"), "\(cluster.logs)")
        }
    }
}
