import ClusterFixtures
import ShardKV
import TestCluster
import Testing

extension Specification {
    /// The Swift program of the README. `ReadmeTextTests` checks that this is its text. It has no credentials.
    @Suite(.serialized, .timeLimit(.minutes(5)))
    struct ReadmeTests {
        @Test func theSwiftProgramRuns() async throws {
            let cluster = try await Cluster.own(.noTLS)
            defer { withExtendedLifetime(cluster) {} }
            let (first, second) = ("127.0.0.1:\(cluster.port("n1"))", "127.0.0.1:\(cluster.port("n2"))")

            let client = try ShardKVClient(url: "shardkv://\(first),\(second)")
            try await client.set("color", "green", ttl: .seconds(60))
            let color = try await client.get("color", as: String.self)  // nil = no such key
            let visits = try await client.increment("visits")

            #expect(color == "green" && visits == 1)
            await client.close()
        }
    }
}
