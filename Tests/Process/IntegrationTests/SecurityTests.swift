import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Servers that speak TLS and want tokens, as an operator starts them.
    @Suite(.serialized)
    struct SecurityTests {
        /// A cluster that has not started, and what its clients need.
        private final class SecureCluster {
            let cluster: Cluster
            let certificates: TestCertificates
            var tokens: String { cluster.directory.appendingPathComponent("tokens").path }

            /// - Parameter cluster: if it has no certificates, the test gives its nodes those of this object.
            init(_ cluster: Cluster) throws {
                self.cluster = cluster
                certificates = try cluster.certificates ?? TestCertificates(cluster.nodes.map { "\($0)@127.0.0.1" })
            }

            /// Makes a token by the command, and returns it.
            func makeToken(_ name: String, _ more: String...) async throws -> String {
                let result = try await RunningProcess(["token", name, "--file", tokens] + more).finish()
                try #require(result.exitCode == 0, "\(result.errors)")
                return result.text.trimmingCharacters(in: .newlines)
            }

            func run(_ arguments: String..., token: String?) async throws -> Finished {
                let credentials = ["SHARDKV_TLS_CA": certificates.authority, "SHARDKV_TOKEN": token ?? ""]
                let environment = cluster.clientEnvironment.merging(credentials) { $1 }
                return try await RunningProcess(patient(arguments), environment: environment).finish()
            }
        }

        @Test func tokensAllowWhatTheySayOverTLS() async throws {
            let secure = try await SecureCluster(.unstarted())
            let writer = try await secure.makeToken("web", "--allow", "read,write")
            let reader = try await secure.makeToken("report", "--allow", "read")
            try await secure.cluster.start()
            let status = try await secure.run("status", "--wait-ready", "60", token: reader)
            try #require(status.exitCode == 0, "\(status.text)\(status.errors)\n\(secure.cluster.logs)")

            #expect(try await secure.run("set", "color", "green", token: writer).exitCode == 0)
            for node in secure.cluster.nodes {
                // The servers gave each other the record through TLS.
                let found = try await secure.run("get", "color", "--node", node, token: reader)
                #expect(found.text == "green", "\(found.errors)")
            }
            let refused = try await secure.run("set", "color", "red", token: reader)
            #expect(refused.errors.contains("PERMISSION_DENIED"))
            #expect(refused.errors.contains("kv.Kv.Set needs the permission write, and this caller has read"))
            try await eventually("the log has it") { secure.cluster.logs.contains("a request was refused: kv.Kv.Set") }
            let unknown = try await secure.run("get", "color", token: nil)
            #expect(unknown.errors.contains("UNAUTHENTICATED") && unknown.errors.contains("has sent no token"))
            let recovery = try await secure.run("recover", "--shard", "1", "--without", "n2", "--yes", token: writer)
            #expect(recovery.errors.contains("kv.AdminService.Recover needs the permission administer"))
            let plain = try await shardkv("get", "color", "--url", secure.cluster.url)
            #expect(plain.errors.contains("the server requires TLS on this port"), "\(plain.errors)")

            // The second one is valid beside the first; a third ends the first.
            let second = try await secure.makeToken("web")
            try await eventually("the new token counts") {
                try await secure.run("get", "color", token: second).exitCode == 0
            }
            #expect(try await secure.run("get", "color", token: writer).exitCode == 0)
            _ = try await secure.makeToken("web", "--yes")
            try await eventually("the first token has ended") {
                try await secure.run("get", "color", token: writer).errors.contains("does not know the token")
            }
            #expect(try await secure.run("get", "color", token: second).exitCode == 0)
            for secret in [writer, reader, second] { #expect(!secure.cluster.logs.contains(secret)) }
        }

        /// The servers run, so the status must name the cause, and not advise to start or replace them.
        @Test(.slow) func mistakesWithCertificatesAreNamed() async throws {
            let secure = try await SecureCluster(.unstarted(.mapFile([[1, 2], [2, 1]]), .noTLS))
            let (cluster, files) = (secure.cluster, secure.certificates)
            let token = try await secure.makeToken("web", "--allow", "read")
            func start(_ node: String, as name: String, _ more: String...) throws {
                let tls = ["--tls-certificate", files.certificate(name), "--tls-key", files.key(name)]
                try cluster.start(node, options: ["--tokens", secure.tokens] + tls + more)
            }
            chmod(files.key("n1"), 0o644)
            try start("n1", as: "n1")
            try start("n2", as: "n1", "--tls-ca", files.authority)
            for cause in [
                "unknown CA; this node has no --tls-ca", "others would refuse n2: its certificate is not for n2",
            ] {
                try await eventually(cause) { try await secure.run("status", token: token).text.contains(cause) }
                #expect(cluster.logs.contains(cause))
            }
            #expect(cluster.logs.contains("n1.key is open to all users (mode 644)"))
            let plain = try await RunningProcess(["status", "--shardmap", cluster.mapPath]).finish()
            #expect(plain.text.contains("the server requires TLS on this port") && plain.text.contains("refuses"))
            #expect(!plain.text.contains("start") && plain.errors.contains("--tls-ca"), "\(plain.text)")
        }

        @Test(.slow) func aCertificateForAnotherAddressIsNamedAtTheStart() async throws {
            let secure = try await SecureCluster(.unstarted(.mapFile([[1, 2], [2, 1]])))
            let token = try await secure.makeToken("web", "--allow", "read")
            try secure.certificates.make(["n2@10.0.0.2"])
            try await secure.cluster.start()
            try await eventually("n2 logs it") { secure.cluster.logs.contains("it is not for 127.0.0.1: issue a") }
            try await eventually("the status blames n2") {
                try await secure.run("status", token: token).errors.contains("refused by n2: check their --tls")
            }
        }

        /// As scripts that call the commands need it.
        @Test(.slow) func aClientsCertificateMayComeFromTheEnvironment() async throws {
            let secure = try await SecureCluster(.unstarted())
            let files = secure.certificates
            try files.make(["ops"])
            try "ops read certificate\n".write(toFile: secure.tokens, atomically: true, encoding: .utf8)
            try await secure.cluster.start()
            let status = try await RunningProcess(
                ["status", "--wait-ready", "60", "--url", secure.cluster.url],
                environment: [
                    "SHARDKV_TLS_CA": files.authority, "SHARDKV_TLS_CERTIFICATE": files.certificate("ops"),
                    "SHARDKV_TLS_KEY": files.key("ops"),
                ]
            ).finish()
            #expect(status.exitCode == 0, "\(status.text)\(status.errors)")
        }

        /// As any other program sees the port.
        @Test func onlyStrongProtocolsAreSpoken() async throws {
            let cluster = try await Cluster.shared()
            let (port, authority) = (cluster.port("n1"), try #require(cluster.certificates).authority)
            func connect(_ options: String...) async throws -> Finished {
                try await RunningProcess(
                    ["s_client", "-connect", "127.0.0.1:\(port)", "-CAfile", authority] + options,
                    executable: "/usr/bin/openssl"
                ).finish()
            }
            let modern = try await connect("-tls1_3")
            #expect(modern.text.contains("Verification: OK"))
            #expect(modern.text.contains("TLSv1.3, Cipher is TLS_AES_"))
            #expect(try await connect("-tls1_2").text.contains("TLSv1.2, Cipher is ECDHE-"))
            // The client would speak them: its own rules are off.
            for old in ["-tls1_1", "-tls1"] {
                let result = try await connect(old, "-cipher", "ALL:@SECLEVEL=0")
                #expect(result.text.contains("Cipher is (NONE)") && result.exitCode != 0, "\(old)")
                #expect(result.errors.contains("alert protocol version"), "\(old): \(result.errors)")
            }
            for weak in ["AES128-SHA", "AES128-GCM-SHA256", "ECDHE-ECDSA-AES128-SHA", "aNULL", "eNULL"] {
                let result = try await connect("-tls1_2", "-cipher", "\(weak):@SECLEVEL=0")
                #expect(result.text.contains("Cipher is (NONE)"), "\(weak)")
            }
        }

        /// Tests/Process/GRPC has the calls.
        @Test(.slow) func theGRPCPortSpeaksHTTP2InsideOfTLSAndTakesNewCertificates() async throws {
            let secure = try await SecureCluster(.unstarted())
            let port = try freePorts(1)[0]
            try secure.cluster.start("n1", options: ["--grpc-listen", "127.0.0.1:\(port)"])
            for node in ["n2", "n3"] { try secure.cluster.start(node) }
            try await secure.cluster.bootstrap()
            func connect(_ protocols: String) async throws -> Finished {
                let options = ["-CAfile", secure.certificates.authority, "-alpn", protocols]
                return try await RunningProcess(
                    ["s_client", "-connect", "127.0.0.1:\(port)"] + options,
                    executable: "/usr/bin/openssl"
                ).finish()
            }
            try await eventually("the server listens") {
                try await connect("http/1.1,h2").text.contains("ALPN protocol: h2")
            }
            #expect(try await connect("http/1.1").errors.contains("alert no application protocol"))
            func certificate() async throws -> Substring? {
                try await connect("h2").text.split(separator: "-----").first { $0.hasPrefix("\nMII") }
            }
            let old = try #require(try await certificate())
            try secure.certificates.make(["n1@127.0.0.1", "n2@127.0.0.1"])
            try await eventually("the new certificate counts") {
                let new = try await certificate()
                return new != nil && new != old
            }
        }

        @Test(.slow) func otherMachinesNeedProofs() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .noTLS)
            let certificates = try TestCertificates(["n1@127.0.0.1"])
            let tls = ["--tls-certificate", certificates.certificate("n1"), "--tls-key", certificates.key("n1")]
            for options in [
                ["--listen", "0.0.0.0:0"], ["--tls-listen", "0.0.0.0:0"] + tls, ["--grpc-listen", "0.0.0.0:0"],
                ["--grpc-listen", "0.0.0.0:0"] + tls,
            ] {
                try cluster.start("n1", options: options)
                let result = try await cluster.server("n1").finish()
                #expect(result.exitCode == 2)
                #expect(
                    result.errors.contains("other machines can reach 0.0.0.0") && result.errors.contains("--insecure")
                )
            }
            let mixed = ["--tls-listen", "0.0.0.0:0", "--tls-ca", certificates.authority, "--tls-mode", "allow"]
            try cluster.start("n1", options: mixed + tls)
            #expect(try await cluster.server("n1").finish().errors.contains("--tls-mode allow accepts connections"))
            for options in [["--listen", "none"], ["--tls-ca", certificates.authority]] {
                try cluster.start("n1", options: options)
                #expect(try await cluster.server("n1").finish().errors.contains("needs --tls-certificate FILE"))
            }
        }

        @Test(.slow) func listenersWithAndWithoutTLSNeedTwoAddresses() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .noTLS)
            let certificates = try TestCertificates(["n1@127.0.0.1"])
            let tls = ["--tls-certificate", certificates.certificate("n1"), "--tls-key", certificates.key("n1")]
            for (option, advice) in [("--listen", "omit --listen"), ("--tls-listen", "use --listen none")] {
                try cluster.start("n1", options: [option, "127.0.0.1:\(cluster.port("n1"))"] + tls)
                #expect(try await cluster.server("n1").finish().errors.contains(advice))
            }
        }

        @Test(.slow) func tokensThatAreMadeAtOnceAreAllListed() async throws {
            let file = FileManager.default.temporaryDirectory.appendingPathComponent("shardkv-\(UUID())")
            defer { try? FileManager.default.removeItem(at: file) }
            let commands = try (0..<20).map {
                try RunningProcess(["token", "t\($0)", "--allow", "read", "--file", file.path])
            }
            for command in commands { _ = try await command.finish() }
            #expect(try String(contentsOf: file, encoding: .utf8).split(separator: "\n").count == 20)
        }
    }
}
