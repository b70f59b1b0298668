import ClusterFixtures
import Foundation
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// What a server tells over HTTP at `--admin-listen`.
    @Suite(.serialized)
    struct AdminTests {
        private func ask(_ port: Int, _ request: String) throws -> String {
            let connection = try RawConnection(port)
            connection.send(Array("\(request) HTTP/1.1\r\nHost: localhost\r\n\r\n".utf8))
            return String(decoding: connection.receiveAll(), as: UTF8.self)
        }

        @Test(.slow) func answersHealthReadinessAndMetrics() async throws {
            let port = try freePorts(1)[0]
            let cluster = try await Cluster.own(.adminPorts(["n1": port]))
            #expect(try await cluster.set("k", "value").exitCode == 0)

            #expect(try ask(port, "GET /healthz").hasPrefix("HTTP/1.1 200 OK\r\n"))
            #expect(try ask(port, "GET /readyz?verbose").hasSuffix("\r\n\r\nready\n"))
            let metrics = try ask(port, "GET /metrics")
            #expect(metrics.contains("\nshardkv_keys{state=\"serving\"} 1\n"), "\(metrics)")
            #expect(metrics.contains("\nshardkv_ready 1\n"))
            #expect(metrics.contains("\nshardkv_connections_ended_total{limit=\"memory\"} 0\n"))
            #expect(try ask(port, "HEAD /metrics").hasSuffix("\r\n\r\n"))
            let page = try ask(port, "GET /")
            #expect(
                page.contains("Content-Type: text/html") && page.contains("Content-Security-Policy: default-src 'none'")
            )
            #expect(try ask(port, "GET /status.json").contains(#""problems":[],"ready":true,"#))
            #expect(try ask(port, "GET /keys").hasPrefix("HTTP/1.1 404 "))
            #expect(try ask(port, "DELETE /metrics").hasPrefix("HTTP/1.1 405 "))
            #expect(try ask(port, "nonsense").hasPrefix("HTTP/1.1 400 "))
            let halfClosed = try RawConnection(port)
            halfClosed.send(Array("GET /metrics HTTP/1.1\r\n\r\n".utf8))
            halfClosed.endSending()
            #expect(halfClosed.receiveAll().starts(with: "HTTP/1.1 200 ".utf8))
            let withBody = try RawConnection(port)
            withBody.send(Array("GET /healthz HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n".utf8))
            #expect(withBody.receiveAll().isEmpty)
        }

        @Test(.slow, arguments: ["--shardmap", "--url"])
        func theOneSetOfACommandReachesAReplicaDirectlyIfItIsToBeReplicated(source: String) async throws {
            let port = try freePorts(1)[0]
            let cluster = try await Cluster.own(.mapFile([[1, 2]]), .links, .adminPorts(["n2": port]))
            _ = try await cluster.settledMembers()
            let place = source == "--shardmap" ? cluster.mapPath : "shardkv://127.0.0.1:\(cluster.port("n1"))"
            #expect(try await shardkv("set", "plain", "value", source, place).exitCode == 0)
            // The command exits at the primary's answer, even before it has connected to n2. So hold that Set back.
            let isHeld = Mutex(true)
            defer { isHeld.withLock { $0 = false } }
            try #require(cluster.links["n1"]).state.withLock { state in
                state.alter = { bytes in
                    while bytes.contains("replicated".utf8), isHeld.withLock({ $0 }) { usleep(1000) }
                    return bytes
                }
            }
            let hasReachedReplica = Mutex(false)
            try #require(cluster.links["n2"]).state.withLock { state in
                state.alter = { bytes in
                    if bytes.contains("replicated".utf8) { hasReachedReplica.withLock { $0 = true } }
                    return bytes
                }
            }
            async let set = shardkv("set", "replicated", "value", "--replicate", "--timeout", "60s", source, place)
            try await eventually("the Set has reached n2") { hasReachedReplica.withLock { $0 } }
            isHeld.withLock { $0 = false }
            #expect(try await set.exitCode == 0)
            try await eventually("n2 has answered one Replicate") {
                try ask(port, "GET /metrics").contains(
                    #"shardkv_requests_total{port="native",method="Replicate"} 1\#n"#
                )
            }
        }

        @Test(.slow) func prometheusTakesItsMetricsAndItsAlerts() async throws {
            let (port, prometheusPort) = (try freePorts(2)[0], try freePorts(2)[1])
            let cluster = try await Cluster.own(.nodes(1), .adminPorts(["n1": port]))
            #expect(try await cluster.run("set", "key", "value", "--timeout", "60s").exitCode == 0)

            let text = try #require(try ask(port, "GET /metrics").components(separatedBy: "\r\n\r\n").last)
            let promtool = try Binary.provided("promtool")
            let lint = try await RunningProcess(["check", "metrics"], executable: promtool, input: Array(text.utf8))
                .finish()
            #expect(lint.exitCode == 0, "\(lint.text) \(lint.errors)")
            let packaging = Repository.file("packaging/prometheus").path
            let rules = try await RunningProcess(
                ["test", "rules", "alerts.test.yml"],
                executable: promtool,
                currentDirectory: URL(fileURLWithPath: packaging)
            ).finish()
            #expect(rules.exitCode == 0, "\(rules.text) \(rules.errors)")

            let configuration = cluster.directory.appending(path: "prometheus.yml")
            let yaml = """
                global: {scrape_interval: 1s, evaluation_interval: 1s}
                rule_files: [\(packaging)/alerts.yml]
                scrape_configs: [{job_name: shardkv, static_configs: [{targets: ["127.0.0.1:\(port)"]}]}]
                """
            try Data(yaml.utf8).write(to: configuration)
            let address = "127.0.0.1:\(prometheusPort)"
            let prometheus = try RunningProcess(
                [
                    "--config.file=\(configuration.path)", "--storage.tsdb.path=\(cluster.directory.path)/tsdb",
                    "--web.listen-address=\(address)",
                ],
                executable: try Binary.provided("prometheus")
            )
            for query in [
                "shardkv_ready == 1", #"shardkv_requests_total{method="Set"} > 0"#,
                #"shardkv_request_seconds_count{method="Set"} > 0"#, #"shardkv_keys{state="serving"} == 1"#,
            ] {
                try await eventually(query) {
                    let words = ["query", "instant", "http://\(address)", query]
                    return try await RunningProcess(words, executable: promtool).finish().text.contains("=>")
                }
            }
            #expect(prometheus.isRunning)
        }

        /// All nodes refuse the same map, and still serve.
        @Test(.slow) func aRefusedMapIsToldAndLeavesItReady() async throws {
            let port = try freePorts(1)[0]
            let cluster = try await Cluster.own(.mapFile([[1]]), .adminPorts(["n1": port]))
            try Data("{}".utf8).write(to: URL(fileURLWithPath: cluster.mapPath), options: .atomic)
            try await eventually("the refusal") {
                try ask(port, "GET /readyz").contains("\r\nready\n! [map_refused] n1: the newest shard map is refused")
            }
            #expect(try ask(port, "GET /metrics").contains("\nshardkv_map_refused 1\n"))
        }

        @Test func anAddressInUseIsToldBeforeTheNodeJoins() async throws {
            let cluster = try await Cluster.shared()
            let taken = "127.0.0.1:\(cluster.port("n1"))"
            let ended = try await cluster.launch("n1", options: ["--admin-listen", taken]).finish()
            #expect(ended.exitCode == 2 && ended.errors.contains("--admin-listen \(taken): Address already in use"))
        }
    }
}
