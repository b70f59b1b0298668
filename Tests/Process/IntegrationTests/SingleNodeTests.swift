import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// `shardkv server` without a shard map and a registry. scripts/test.sh package tries the default port.
    @Suite(.slow, .serialized)
    struct SingleNodeTests {
        @Test(arguments: [false, true]) func itTakesAFirstWriteAndStartsAgain(keepsData: Bool) async throws {
            let place = try await Cluster.unstarted(.nodes(1), .directoryRegistry, .noTLS)
            let address = "127.0.0.1:\(place.port("n1"))"
            let url = "shardkv://\(address)"
            let words = ["server", "--listen", address] + (keepsData ? ["--data-dir", place.dataPath("n1")] : [])
            for isFirst in [true, false] {
                let server = try RunningProcess(words, environment: place.environment)
                let status = try await shardkv("status", "--url", url, "--wait-ready", "60")
                try #require(status.exitCode == 0, "\(status) \(server.errors)")
                let found = try await shardkv("get", "color", "--url", url)
                #expect(found.text == (keepsData && !isFirst ? "green" : ""), "\(found)")
                #expect(try await shardkv("set", "color", "green", "--url", url).exitCode == 0)
                #expect(try await RunningProcess(words, environment: place.environment).finish().exitCode == 2)
                server.signal(SIGTERM)
                #expect(try await server.finish().exitCode == (keepsData ? 0 : 3))
            }
        }
    }
}
