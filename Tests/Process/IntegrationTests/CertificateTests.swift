import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Certificates as a company has them: below an issuing CA, which is below a root.
    @Suite(.slow) struct CertificateTests {
        private func tls(_ name: String, _ files: TestCertificates, trusting authority: String) -> [String] {
            [
                "--tls-certificate", files.certificate(name), "--tls-key", files.key(name),
                "--tls-ca", files.certificate(authority),
            ]
        }

        private func status(_ cluster: Cluster, _ options: [String]) async throws -> Finished {
            try await RunningProcess(["status", "--shardmap", cluster.mapPath] + options).finish()
        }

        @Test func anIssuingCAAloneIsTrustedAndItsSisterIsNot() async throws {
            let files = try TestCertificates(["unused"])
            for name in ["issuer", "sister"] { try files.issue(name, by: "ca", isAuthority: true) }
            for name in ["n1", "n2", "web"] { try files.issue(name, by: "issuer") }
            try files.issue("foreign", by: "sister")
            try files.append("sister", "ca", to: "foreign")
            let cluster = try await Cluster.unstarted(.mapFile([[1, 2]]), .noTLS)
            for node in cluster.nodes { try cluster.start(node, options: tls(node, files, trusting: "issuer")) }
            let ready = try await status(cluster, tls("web", files, trusting: "issuer") + ["--wait-ready", "60"])
            #expect(ready.exitCode == 0, "\(ready)\n\(cluster.logs)")
            #expect(try await status(cluster, tls("foreign", files, trusting: "issuer")).exitCode == 2)
        }

        @Test func theChainAndTheCAsAreWatched() async throws {
            let files = try TestCertificates(["web"])
            try files.issue("issuer", by: "ca", days: 4, isAuthority: true)
            try files.issue("partner", by: "ca", days: 4, isAuthority: true)
            try files.issue("n1", by: "issuer")
            try files.append("issuer", to: "n1")
            try files.append("ca", to: "partner")
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .noTLS)
            try cluster.start("n1", options: tls("n1", files, trusting: "partner"))
            try await eventually("both warnings") {
                let text = try await status(cluster, tls("web", files, trusting: "ca")).text
                return [("issuer", "n1"), ("partner", "partner")].allSatisfy { subject, file in
                    let certificate = "the certificate \"CN=\(subject)\" of \(files.certificate(file))"
                    return text.contains("! [certificate_expires] n1: \(certificate) expires in ")
                } && !text.contains("CN=n1")
            }
        }

        @Test func theCertificatesForEtcdAreWatched() async throws {
            let files = try TestCertificates(["unused"])
            for name in ["etcd", "shardkv"] { try files.issue(name, by: "ca", days: 4) }
            let cluster = try await Cluster.unstarted(.mapFile([[1]]))
            let etcd = try await Etcd.started(certificates: files)
            defer { etcd.signal(SIGKILL) }
            try cluster.start("n1", options: ["--registry", etcd.location] + files.etcdOptions(as: "shardkv"))
            try await eventually("both warnings") {
                let text = try await cluster.run("status").text
                return text.contains("\"CN=shardkv\" of \(files.certificate("shardkv")) expires in ")
                    && text.contains("\"CN=etcd\" of etcd at 127.0.0.1 expires in ")
            }
        }
    }
}
