import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// The cluster that docs/guides/install.md installs: planned, three nodes with disks, etcd, TLS and tokens.
    @Suite(.slow) struct ReferenceClusterTests {
        @Test func itNeedsATokenAndSurvivesTheLossOfAMachine() async throws {
            let cluster = try await Cluster.started()
            #expect(try await cluster.set("color", "green").exitCode == 0)
            let authority = try #require(cluster.certificates).authority
            let anonymous = try await shardkv("get", "color", "--url", cluster.url, "--tls-ca", authority)
            #expect(anonymous.errors.contains("UNAUTHENTICATED"), "\(anonymous)")

            await cluster.stop("n1")
            await cluster.etcd?.stop("n1")
            let written = try await cluster.set("size", "large", "--timeout", "60s")
            #expect(written.exitCode == 0, "\(written.errors)\n\(cluster.logs)")
            #expect(try await cluster.get("color", "--timeout", "60s").text == "green")
        }
    }
}
