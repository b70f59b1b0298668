import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// A server among the other parts of its host: signals, the log's reader, the service manager, disk and memory.
    @Suite(.slow, .serialized)
    struct HostTests {
        @Test func aHangupReloadsTheTokensAndEndsNothing() async throws {
            let cluster = try await Cluster.own()
            let server = cluster.server("n1")
            for number in [SIGUSR1, SIGUSR2, SIGHUP] { server.signal(number) }
            try await eventually("the reload") { server.errors.contains("tokens are in effect") }
            server.signal(SIGTERM)
            #expect(try await server.finish().exitCode == 0)
        }

        @Test func aLogThatNobodyReadsStopsNeitherShardsNorTheEnd() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[2, 1]]), .noDisks)
            let path = cluster.directory.appending(path: "pipe").path
            try #require(mkfifo(path, 0o600) == 0)
            let pipe = open(path, O_RDWR | O_NONBLOCK)
            defer { close(pipe) }
            while write(pipe, "x", 1) == 1 {}
            try cluster.start("n1", by: ["sh", "-c", #"exec "$@" 2>"$0""#, path])
            try cluster.start("n2")
            try await cluster.waitReady()
            cluster.server("n2").signal(SIGKILL)
            try await eventually("a write") { try await cluster.set("k", "v").exitCode == 0 }
            cluster.server("n1").signal(SIGTERM)
            #expect(try await cluster.server("n1").finish().exitCode == 3, "it had the last copy")
        }

        @Test func theServiceManagerHearsOfReadinessAndOfTheEnd() async throws {
            let name = "shardkv-\(UUID().uuidString)"
            let manager = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
            defer { close(manager) }
            let address = withUnsafeBytes(of: sa_family_t(AF_UNIX), Array.init) + [0] + name.utf8
            let bound = address.withUnsafeBytes {
                bind(manager, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
            }
            try #require(bound == 0)
            func hears(_ start: String) -> Bool {
                var bytes = [UInt8](repeating: 0, count: 4096)
                return recv(manager, &bytes, bytes.count, 0) > 0 && bytes.starts(with: start.utf8)
            }
            let cluster = try await Cluster.unstarted(.nodes(1))
            try cluster.start("n1", by: ["env", "NOTIFY_SOCKET=@\(name)"])
            try await cluster.bootstrap()
            try await eventually("READY") { hears("READY=1\n") }
            #expect(try await cluster.set("k", "v").exitCode == 0)
            cluster.server("n1").signal(SIGTERM)
            try await eventually("STOPPING") { hears("STOPPING=1\n") }
        }

        @Test func anEndWithoutTheLastFlushIsAFailure() async throws {
            let cluster = try await Cluster.own(.nodes(1))
            // The server may create a file while the others are removed.
            try await eventually("the loss") {
                (try? FileManager.default.removeItem(atPath: cluster.dataPath("n1"))) != nil
            }
            try await cluster.set("k", "v", "--timeout", "3s")
            cluster.server("n1").signal(SIGTERM)
            let ended = try await cluster.server("n1").finish()
            #expect(ended.exitCode == 2 && ended.errors.contains("error: the disk is missing records"), "\(ended)")
        }

        @Test func aFullNodeStartsAgainButNotWithLessMemory() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1]]))
            try cluster.start("n1", options: ["--max-memory", "16MiB"])
            try await cluster.waitReady()
            let value = String(repeating: "v", count: 100_000)
            let replies = try await cluster.shell((0..<200).map { "set key\($0) \(value)" })
            try #require(replies.first == "OK" && replies.last != "OK")
            try await cluster.stopAll(SIGTERM)

            try cluster.start("n1", options: ["--max-memory", "6MiB"])
            let refused = try await cluster.server("n1").finish()
            #expect(refused.exitCode == 2 && refused.errors.contains("raise --max-memory"), "\(refused)")
            try cluster.start("n1", options: ["--max-memory", "16MiB"])
            try await cluster.waitReady()
            #expect(try await cluster.get("key0").text == value)
        }
    }
}
