import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    @Suite(.slow) struct EtcdSecurityTests {
        @Test func onlyAHolderOfACertificateUsesTheRegistry() async throws {
            let files = try TestCertificates(["etcd@127.0.0.1", "shardkv"])
            let foreign = try TestCertificates(["shardkv"])
            let cluster = try await Cluster.unstarted(.mapFile([[1, 2]]))
            let etcd = try await Etcd.started(certificates: files)
            defer { etcd.signal(SIGKILL) }
            func options(trusts: TestCertificates, shows: TestCertificates) -> [String] {
                [
                    "--registry", etcd.location, "--etcd-ca", trusts.authority,
                    "--etcd-certificate", shows.certificate("shardkv"), "--etcd-key", shows.key("shardkv"),
                ]
            }
            let good = options(trusts: files, shows: files)
            for node in cluster.nodes { try cluster.start(node, options: good) }
            try await cluster.waitReady()

            let next = cluster.directory.appendingPathComponent("next.json").path
            try cluster.writeMap([[2]], to: next)
            let publish = ["shardmap", "publish", next, "--yes"]
            for (bad, reason) in [
                (Array(good.prefix(2)), "--etcd-ca"), (Array(good.prefix(4)), "certificate"),
                (options(trusts: foreign, shows: files), "unknown CA"),
                (options(trusts: files, shows: foreign), "certificate"),
            ] {
                let result = try await cluster.command(publish + bad).finish()
                #expect(result.exitCode != 0 && result.errors.contains(reason), "\(result.errors)")
            }
            #expect(try await cluster.command(publish + good).finish().exitCode == 0)
        }
    }
}
