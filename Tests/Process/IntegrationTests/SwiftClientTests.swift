import ClusterFixtures
import Foundation
import ShardKV
import TestCluster
import Testing

extension ProcessTests {
    @Suite(.serialized, .timeLimit(.minutes(5)))
    struct SwiftClientTests {
        @Test func aCancelledHolderFreesItsLock() async throws {
            let cluster = try await Cluster.shared()
            let lock = uniqueKey()
            let client = try cluster.patientClient()
            let (entries, entry) = AsyncStream<Void>.makeStream()
            let holder = Task {
                try await client.withLock(lock, ttl: .seconds(600)) { _ in
                    entry.yield()
                    try await Task.sleep(for: .seconds(600))
                }
            }
            for await _ in entries { break }
            #expect(try await client.exists(lock))
            holder.cancel()
            _ = await holder.result
            #expect(try await !client.exists(lock))
            await client.close()
        }

        @Test func aWatchOfARebuiltClusterFails() async throws {
            // With TLS the client would refuse the new cluster's certificates.
            let ports = try freePorts(3)
            let old = try await Cluster.own(.ports(ports), .noTLS)
            let client = try old.patientClient()
            let watch = try await client.watch("config")
            let reader = Task { for try await _ in watch {} }
            try await old.stopAll(SIGKILL)
            let new = try await Cluster.own(.ports(ports), .noTLS)
            let error = await withTaskCancellationHandler {
                await #expect(throws: ShardKVError.self) { try await reader.value }
            } onCancel: {
                reader.cancel()
            }
            #expect(error?.message.contains("another cluster") == true, "\(new.logs)")
            await client.close()
        }

        /// The README's session names its cluster by a map file, and kills a node.
        @Test func theExamplesFindASecureClusterByVariablesWithoutItsFirstNode() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2, 3]]))
            await cluster.stop("n1")
            try await cluster.set("failover", "done", "--timeout", "60s")
            for (name, value) in [("SHARDKV_SHARDMAP", cluster.mapPath), ("SHARDKV_URL", cluster.url)] {
                let environment = cluster.credentials.merging([name: value]) { $1 }
                for (example, arguments, output) in [
                    ("example-rate-limiter", [name, "2"], "allowed, 1 left\n"),
                    ("example-idempotency", [name, "100", "order-1"], "deposited, the balance is 100\n"),
                ] {
                    let process = try RunningProcess(
                        arguments,
                        executable: Binary.built(example),
                        environment: environment
                    )
                    let result = try await process.finish()
                    #expect(result.text == output, "\(result.errors)")
                }
            }
        }
    }
}
