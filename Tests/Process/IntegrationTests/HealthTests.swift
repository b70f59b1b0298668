import ClusterFixtures
import Foundation
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// `/readyz` and gRPC's health service say whether a node can serve.
    @Suite(.slow) struct HealthTests {
        private func get(_ path: String, _ port: Int) -> String {
            guard let connection = try? RawConnection(port) else { return "" }
            connection.send(Array("GET \(path) HTTP/1.1\r\n\r\n".utf8))
            return String(decoding: connection.receiveAll(), as: UTF8.self)
        }

        private func isReady(_ port: Int) -> Bool { get("/readyz", port).hasPrefix("HTTP/1.1 200 ") }

        /// The state that `grpc.health.v1.Health/Check` returns: 1 = SERVING, 2 = NOT_SERVING.
        private func health(_ port: Int) throws -> UInt8? {
            func frame(_ type: UInt8, flags: UInt8, stream: UInt8, _ payload: [UInt8]) -> [UInt8] {
                [0, 0, UInt8(payload.count), type, flags, 0, 0, 0, stream] + payload
            }
            let headers = [
                (":method", "POST"), (":scheme", "http"), (":authority", "n1"),
                (":path", "/grpc.health.v1.Health/Check"), ("content-type", "application/grpc"),
            ].flatMap { name, value -> [UInt8] in
                [0, UInt8(name.count)] + Array(name.utf8) + [UInt8(value.count)] + Array(value.utf8)
            }
            let connection = try RawConnection(port)
            connection.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frame(4, flags: 0, stream: 0, []))
            connection.send(frame(1, flags: 4, stream: 1, headers) + frame(0, flags: 1, stream: 1, [0, 0, 0, 0, 0]))
            // A DATA frame with a message of two bytes, up to the state.
            let start = frame(0, flags: 0, stream: 1, [0, 0, 0, 0, 2, 8, 0]).dropLast()
            var received: [UInt8] = []
            while case let bytes = connection.receive(), !bytes.isEmpty {
                received += bytes
                if let end = received.firstRange(of: start)?.upperBound, end < received.count { return received[end] }
            }
            return nil
        }

        @Test func aNodeThatIsCutOffSaysNo() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1, 2, 3]]), .links)
            let ports = try freePorts(4)
            let (admin, grpc) = (ports.prefix(3), ports[3])
            for (node, port) in zip(cluster.nodes, admin) {
                let more = node == "n1" ? ["--grpc-listen", "127.0.0.1:\(grpc)"] : []
                try cluster.start(node, options: ["--admin-listen", "127.0.0.1:\(port)"] + more)
            }
            try await cluster.waitReady()
            try await eventually("all are ready") { try admin.allSatisfy(isReady) && health(grpc) == 1 }

            for other in ["n2", "n3"] {
                cluster.links["n1"]?.cut(other)
                cluster.links[other]?.cut("n1")
            }
            try await eventually("only n1 says no") {
                try admin.map(isReady) == [false, true, true] && health(grpc) == 2
            }
            try await eventually("the status names n1") {
                try await cluster.run("status").text.hasPrefix(
                    "! [link_down] n1 is cut off from n2 and n3"
                )
            }
            // A load balancer must close its connections to this node.
            #expect(!get("/readyz", admin[0]).contains("ShardKV-Phase"))
            // The dashboard of n1 does not blame the healthy nodes.
            try await eventually("n1 knows that it is alone") {
                get("/metrics", admin[0]).contains(#"shardkv_problem{kind="minority""#)
            }
            let page = get("/status.json", admin[0])
            #expect(!page.contains("shardkv recover") && !page.contains("node replace"), "\(page)")

            for link in cluster.links.values { link.state.withLock { $0.cut = [] } }
            try await eventually("n1 is ready again") { try isReady(admin[0]) && health(grpc) == 1 }
        }

        /// An orchestrator may start the next node only when this one is ready.
        @Test func theFirstNodeIsReadyAloneAndAShardThatWaitsDoesNotChangeThat() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([[1], [1, 2], [2]]))
            let port = try freePorts(1)[0]
            let options = ["--admin-listen", "127.0.0.1:\(port)"]
            try cluster.start("n1", options: options)
            try await eventually("n1 is ready") { isReady(port) }
            try cluster.start("n2")
            try await cluster.waitReady()
            cluster.server("n1").signal(SIGTERM)
            _ = try await cluster.server("n1").finish()
            try await cluster.stopAll(SIGKILL)
            try cluster.start("n1", options: options)
            try await eventually("n1 is ready, and shard 2 waits") {
                get("/readyz", port).contains("\r\nready\n")
                    && get("/readyz", port).contains("shard 2: n1 is waiting for n2")
            }
        }

        /// So a rolling restart that follows `/readyz` stops no second node meanwhile.
        @Test func aNodeThatHasStartedIsNotReadyBeforeItHasItsShards() async throws {
            let cluster = try await Cluster.own(
                .nodes(2),
                .shards(1),
                .noDisks,
                .serverOptions(["--copy-rate", "10KiB"])
            )
            _ = try await cluster.shell((0..<30).map { "set k\($0) \(String(repeating: "v", count: 100_000))" })
            cluster.server("n2").signal(SIGKILL)
            _ = try await cluster.server("n2").finish()
            let port = try freePorts(1)[0]
            try cluster.start("n2", options: ["--admin-listen", "127.0.0.1:\(port)"])
            try await eventually("n2 copies") { try await cluster.status().contains(#""source":"n1""#) }
            let answer = get("/readyz", port)
            #expect(answer.hasPrefix("HTTP/1.1 503 ") && answer.contains("still copying shard 1"), "\(answer)")
            #expect(answer.contains("\r\nShardKV-Phase: starting\r\n"), "\(answer)")
        }
    }
}
