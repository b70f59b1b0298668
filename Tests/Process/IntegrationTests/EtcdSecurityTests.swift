import Foundation
import TestCertificates
import Testing

extension ProcessTests {
    @Suite struct EtcdSecurityTests {
        @Test func onlyAHolderOfACertificateUsesTheRegistry() async throws {
            let files = try TestCertificates(["etcd@127.0.0.1", "shardkv"])
            let foreign = try TestCertificates(["shardkv"])
            let ports = try freePorts(2)
            let cluster = try Cluster(nodes: 2, shards: [[1, 2]], starts: false)
            let (client, peer) = ("https://127.0.0.1:\(ports[0])", "http://127.0.0.1:\(ports[1])")
            let etcd = try RunningProcess(
                [
                    "--data-dir", "\(cluster.directory.path)/etcd", "--listen-client-urls", client,
                    "--advertise-client-urls", client, "--listen-peer-urls", peer, "--client-cert-auth",
                    "--cert-file", files.certificate("etcd"), "--key-file", files.key("etcd"),
                    "--trusted-ca-file", files.authority,
                ],
                executable: try tool("etcd")
            )
            defer { etcd.signal(SIGKILL) }
            try await eventually("etcd listens") { (try? RawConnection(ports[0])) != nil }
            func options(trusts: TestCertificates, shows: TestCertificates) -> [String] {
                [
                    "--registry", "etcd://127.0.0.1:\(ports[0])", "--etcd-ca", trusts.authority,
                    "--etcd-certificate", shows.certificate("shardkv"), "--etcd-key", shows.key("shardkv"),
                ]
            }
            let good = options(trusts: files, shows: files)
            for node in cluster.nodes { try cluster.start(node, options: good) }
            try await cluster.waitReady()

            let next = cluster.directory.appendingPathComponent("next.json").path
            try cluster.writeMap([[2]], to: next)
            let publish = ["shardmap", "publish", next, "--shardmap", cluster.mapPath]
            for (bad, reason) in [
                (Array(good.prefix(2)), "--etcd-ca"), (Array(good.prefix(4)), "certificate"),
                (options(trusts: foreign, shows: files), "unknown CA"),
                (options(trusts: files, shows: foreign), "certificate"),
            ] {
                let result = try await RunningProcess(publish + bad).finish()
                #expect(result.exitCode != 0 && result.errors.contains(reason), "\(result.errors)")
            }
            #expect(try await RunningProcess(publish + good).finish().exitCode == 0)
        }
    }
}
