import ClusterFixtures
import Foundation
import ShardKV
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// What may arrive on an open port.
    @Suite(.slow, .serialized)
    struct HostileTests {
        @Test func garbageHurtsNobody() async throws {
            let cluster = try await Cluster.own(.noTLS)
            let port = cluster.port("n1")
            #expect(try await cluster.set("k", "v").exitCode == 0)

            let preface = RawConnection.preface
            func header(_ length: UInt32, type: UInt8, code: UInt16 = 0) -> [UInt8] {
                withUnsafeBytes(of: length.littleEndian, Array.init) + [type, 0]
                    + withUnsafeBytes(of: code.littleEndian, Array.init) + [1, 0, 0, 0, 0, 0, 0, 0]
            }
            var generator = SystemRandomNumberGenerator()
            var attacks: [[UInt8]] = [
                Array("GET / HTTP/1.1\r\nHost: x\r\n\r\n".utf8),
                [0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03],
                Array("ShardKV".utf8) + [99], Array("ShardKV".utf8) + [1],
                preface + header(.max, type: 2), preface + header(.max - 15, type: 200),
                preface + header(100, type: 2) + [1, 2, 3],
                preface + header(4, type: 2) + [0xff, 0xff, 0xff, 0xff], preface + header(0, type: 3),
                preface + header(0, type: 1),
            ]
            for _ in 0..<50 {
                attacks.append((0..<Int.random(in: 1...2000)).map { _ in UInt8.random(in: 0...255, using: &generator) })
                attacks.append(
                    preface + (0..<Int.random(in: 1...2000)).map { _ in .random(in: 0...255, using: &generator) }
                )
            }
            for attack in attacks {
                let connection = try RawConnection(port)
                connection.send(attack)
                connection.close()
            }
            // A wrong preface is answered and ended, not left hanging.
            let connection = try RawConnection(port)
            connection.send(Array("GET / HTTP/1.1\r\n\r\n".utf8))
            #expect(!connection.receiveAll().isEmpty)
            #expect(cluster.server("n1").isRunning)
            #expect(try await cluster.get("k").text == "v")
        }

        @Test func aClientThatNeverReadsCostsABoundedAmount() async throws {
            let cluster = try await Cluster.own(.nodes(1), .noTLS)
            let value = String(repeating: "x", count: 4 << 20)
            let stored = try await cluster.shell(["set k \(value)"], "--timeout", "30s")
            #expect(stored == ["OK"])
            let before = residentBytes(cluster.server("n1").identifier)

            // 20,000 Gets of 4 MiB each would be 80 GB of responses.
            let request: [UInt8] = [3, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0x0a, 1, UInt8(ascii: "k")]
            let connection = try RawConnection(cluster.port("n1"))
            connection.send(RawConnection.preface)
            connection.send(Array(repeating: request, count: 20_000).flatMap { $0 }, waits: false)
            for _ in 0..<5 { #expect(try await cluster.get("k", "--timeout", "30s").output.count == 4 << 20) }
            #expect(residentBytes(cluster.server("n1").identifier) - before < 128 << 20)
            connection.close()
        }

        @Test func forwardedWritesEndWithTheirClients() async throws {
            let cluster = try await Cluster.own(
                .mapFile([[1, 2]]),
                .noTLS,
                .serverOptions(["--max-memory=128MiB", "--max-value-bytes=8MiB"])
            )
            let members = try await cluster.settledMembers()
            let (primary, other) = (members[0], members[1])
            let before = residentBytes(cluster.server(other).identifier)
            // A Set of k to 1 MiB of zeros, without a view, whose caller waits for 49 days.
            let header: [UInt8] = [7, 0, 0x10, 0, 2, 0, 1, 0, 1, 0, 0, 0, 255, 255, 255, 255]
            let request =
                header + [0x0a, 1, UInt8(ascii: "k"), 0x12, 0x80, 0x80, 0x40] + repeatElement(0, count: 1 << 20)
            cluster.server(primary).signal(SIGSTOP)
            for _ in 0..<50 {
                let connection = try RawConnection(cluster.port(other))
                connection.send(RawConnection.preface + request + request + request + request)
                try await Task.sleep(for: .milliseconds(5))
                connection.close()
            }
            #expect(residentBytes(cluster.server(other).identifier) - before < 100 << 20)
        }

        @Test func idleConnectionsByTheThousand() async throws {
            var limit = rlimit()
            getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
            limit.rlim_cur = min(limit.rlim_max, 20_000)
            setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
            let count = min(5000, Int(limit.rlim_cur) - 500)

            let cluster = try await Cluster.own(.noTLS)
            let before = residentBytes(cluster.server("n1").identifier)
            var connections: [RawConnection] = []
            for index in 0..<count {
                let connection = try RawConnection(cluster.port("n1"))
                // Some say nothing, some are half-way through the preface, some are established.
                connection.send(Array(RawConnection.preface.prefix([0, 3, 8][index % 3])))
                connections.append(connection)
            }
            // A client in this process: starting another one would hand it all these sockets.
            let client = try cluster.client()
            try await client.set("k", "v", timeout: .seconds(10))
            #expect(try await client.get("k", timeout: .seconds(10)) == Array("v".utf8))
            await client.close()
            #expect(residentBytes(cluster.server("n1").identifier) - before < 64 << 20, "of \(count) idle connections")
            connections.removeAll()
        }

        @Test func aConnectionWithoutATokenEnds() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]), .noTLS)
            let tokens = cluster.directory.path + "/tokens"
            _ = try await shardkv("token", "web", "--allow", "read", "--file", tokens)
            try cluster.start("n1", options: ["--tokens", tokens])
            try await eventually("n1 listens") { cluster.logs.contains("listening") }
            let stranger = try RawConnection(cluster.port("n1"))
            stranger.send(RawConnection.preface)
            let ping: [UInt8] = [0, 0, 0, 0, 5] + Array(repeating: 0, count: 11)
            try await eventually("the server ends it") { stranger.send(ping, waits: false) < ping.count }
        }
    }
}
