import ClusterFixtures
import Foundation
import ShardKV
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Clients that reach the cluster at one address, and not at the nodes' own.
    @Suite(.slow, .serialized, .timeLimit(.minutes(5)))
    struct ForwardedPortTests {
        /// A library for LD_PRELOAD that sends all connections to the port ELSEWHERE, except those to one port.
        private func firewall(allowing port: Int, in cluster: Cluster) async throws -> String {
            let source = cluster.directory.appending(path: "firewall.c")
            let code = """
                #include <netinet/in.h>
                #include <stdlib.h>
                #include <sys/syscall.h>
                #include <unistd.h>
                int connect(int socket, const struct sockaddr *address, socklen_t size) {
                    if (address->sa_family != AF_INET) return syscall(SYS_connect, socket, address, size);
                    struct sockaddr_in target = *(const struct sockaddr_in *)address;
                    if (ntohs(target.sin_port) != \(port)) target.sin_port = htons(atoi(getenv("ELSEWHERE")));
                    return syscall(SYS_connect, socket, &target, sizeof target);
                }
                """
            try Data(code.utf8).write(to: source)
            return try await Binary.library(from: source, in: cluster.directory)
        }

        @Test func theReferenceClusterWorksThroughOnePortAndAFailover() async throws {
            let cluster = try await Cluster.own()
            let forwarder = try Link(to: cluster.port("n2"))
            let blackHole = try boundSocket()
            listen(blackHole.socket, 64)
            defer { close(blackHole.socket) }
            // No certificate is for localhost.
            let url = "shardkv://localhost:\(forwarder.port)"
            let authority = try #require(cluster.certificates).authority
            let token = try #require(cluster.token)
            var environment = ["SHARDKV_URL": url, "SHARDKV_TLS_CA": authority, "SHARDKV_TOKEN": token]
            environment["LD_PRELOAD"] = try await firewall(allowing: forwarder.port, in: cluster)
            @discardableResult
            func run(_ command: String, exitCode: Int32 = 0, prints text: String = "") async throws -> String {
                var words = command.split(separator: " ").map(String.init)
                words.insert("--timeout=60s", at: words.firstIndex(of: "--") ?? words.endIndex)
                let result = try await RunningProcess(words, environment: environment).finish()
                let all = result.text + result.errors
                #expect(result.exitCode == exitCode && (text.isEmpty || all.contains(text)), "\(command): \(all)")
                return result.text
            }

            // The certificate has the name in the server's HELLO, but that proves nothing.
            let refusal = try await shardkv("get", "a", "--url", url, "--tls-ca", authority).errors
            #expect(refusal.contains("not for localhost") && refusal.contains("SHARDKV_TLS_SERVER_NAME"), "\(refusal)")
            environment["SHARDKV_TLS_SERVER_NAME"] = "n2"

            // At the nodes' addresses is silence, the wrong node, or nothing.
            for port in [blackHole.port, cluster.port("n3"), try freePorts(1)[0]] {
                environment["ELSEWHERE"] = "\(port)"
                try await run("incr visits")
                try await run("status --wait-ready 60s")
            }
            let backup = cluster.directory.appending(path: "backup").path
            try await run("keys", prints: "visits")
            try await run("watch visits --existing --count 1", prints: "set visits 3")
            try await run("lock job -- echo held", prints: "held")
            try await run("explain visits", prints: "routed")
            try await run("set color green --replicate")
            try await run("backup \(backup)", prints: "2 records")
            try await run("delete color")
            try await run("restore \(backup) --yes", prints: "2 records")
            try await run("get color --node n2", prints: "green")
            try await run("get color --node n1", exitCode: 2, prints: "only n1 itself")
            try await run("contents 1 --node n1", exitCode: 2, prints: "only through another node")
            try await run("settings --max-value-bytes 1MiB", prints: "1MiB")
            try await run("recover --without-disks --shard 1 --yes", exitCode: 2, prints: "shard 1")
            try await run("get color --tls-server-name other", exitCode: 2, prints: "not for other")

            var configuration = try ShardKVClient.Configuration(url: url + "?routed=true")
            configuration.tls = .init(authorities: authority, serverName: "n2")
            configuration.token = try .init(token)
            configuration.timeout = .seconds(60)
            let client = try ShardKVClient(configuration: configuration)
            let increments = (0..<30).map { KeyOperation.increment("counter\($0)") }
            for round: Int64 in 1...3 {
                async let results = client.performMany(increments, options: CallOptions())
                if round == 2 { await cluster.stop("n1") }
                let counters = try await results.map { try $0.get().counter }
                #expect(Set(counters) == [round])
            }
            #expect(client.isRouted("n3") && !client.isRouted("n2"))
            await client.close()
            try await run("incr visits", prints: "4")
            try await run("status", exitCode: 1, prints: "no answer from n1\n")
            try await run("node may-stop n3", exitCode: 1)
        }

        @Test func aHungServerBehindALoadBalancerIsPassedOver() async throws {
            let cluster = try await Cluster.own(.nodes(1))
            let hung = try boundSocket()
            listen(hung.socket, 8)
            defer { close(hung.socket) }
            let balancer = try Link(to: cluster.port("n1"))
            // The first connection for the map, and the first one for n1.
            balancer.state.withLock { $0.diverted = [1: hung.port, 3: hung.port] }
            let url = "shardkv://127.0.0.1:\(balancer.port)?routed=true"
            let status = try await shardkv("status", "--url", url, "--timeout", "60s", environment: cluster.credentials)
            #expect(status.exitCode == 0, "\(status.errors)\n\(cluster.logs)")
            #expect(balancer.state.withLock { $0.connections } == 4)
        }

        @Test func aClientReturnsToANodesOwnAddress() async throws {
            let cluster = try await Cluster.own(.mapFile([[1]]), .nodes(2))
            await cluster.stop("n2")
            let client = try cluster.client(.servers([cluster.address("n1")]))
            _ = try await client.fetchShardMap(timeout: .seconds(60))
            let error = await #expect(throws: ShardKVError.self) {
                try await client.replica("n2").get("color", timeout: .seconds(60))
            }
            #expect(error?.code == .failedPrecondition && client.isRouted("n2"))
            try cluster.start("n2")
            try await eventually("n2 is reached directly") { !client.isRouted("n2") }
            await client.close()
        }
    }
}
