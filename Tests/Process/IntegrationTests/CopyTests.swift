import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// No failure destroys the last good copy. `CopyStoryTests` has the schedules; this has the real files, commands
    /// and signals.
    @Suite(.slow, .serialized)
    struct CopyTests {
        private func recoverWithoutDisks(_ cluster: Cluster) async throws -> String {
            let result = try await cluster.run("recover", "--without-disks", "--yes")
            return result.text + result.errors
        }

        @Test func aVolumeThatWasGivenUpIsQuarantinedAndRestored() async throws {
            let cluster = try await Cluster.own(.mapFile([[1]]), .nodes(2))
            #expect(try await cluster.shell(["set a 1"]) == ["OK"])
            #expect(try await recoverWithoutDisks(cluster).contains("no node reports that a shard waits"))
            func stopFirst() async throws -> String {
                cluster.server("n1").signal(SIGTERM)
                return try await cluster.server("n1").finish().errors
            }
            #expect(try await stopFirst().contains("n1 is the LAST HOLDER of shard 1"))

            let (files, path) = (FileManager.default, cluster.dataPath("n1"))
            try files.moveItem(atPath: path, toPath: path + ".volume")
            try cluster.start("n1")
            try await eventually("the shard waits") { try await cluster.status().contains("recover --without-disks") }
            #expect(try await recoverWithoutDisks(cluster).contains("restarts EMPTY"))
            try await eventually("n1 serves") { try await cluster.shell(["get a"]) == ["(nil)"] }
            try cluster.writeMap([[2]])
            try await eventually("n2 serves") { try await cluster.set("b", "2", "--node=n2").exitCode == 0 }
            _ = try await stopFirst()
            try await eventually("n2 serves") { try await cluster.shell(["get a"]) == ["(nil)"] }

            try files.removeItem(atPath: path)
            try files.moveItem(atPath: path + ".volume", toPath: path)
            try cluster.start("n1")
            try await eventually("n1 tells") { try await cluster.status().contains("n1 has quarantined records") }
            _ = try await stopFirst()
            let restored = try await cluster.run("restore", path, "--yes")
            #expect(restored.text.hasPrefix("1 record"), "\(restored)")
            #expect(try await cluster.shell(["get a"]) == ["1"])
        }
    }
}
