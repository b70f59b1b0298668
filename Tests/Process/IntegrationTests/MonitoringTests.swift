import ClusterFixtures
import Foundation
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// What the status and the metrics say about etcd, and the dashboard that shows them.
    @Suite(.slow, .serialized)
    struct MonitoringTests {
        private let cluster: Cluster
        private let adminPort: Int

        init() async throws {
            adminPort = try freePorts(1)[0]
            cluster = try await Cluster.own(.ownEtcd(members: 3), .adminPorts(["n1": adminPort]))
        }

        private func metrics() async -> String { await http("GET /metrics", port: adminPort) ?? "" }

        /// Waits until `status` has all these parts, and says `ready` unless a busy machine delays the nodes.
        private func status(with parts: String...) async throws -> String {
            var text = ""
            try await eventually("status says \(parts)") {
                let status = try await cluster.run("status")
                text = status.text
                let problems = text.split(separator: "\n").filter { $0.hasPrefix("! ") }
                let isOnlyBusy = !problems.isEmpty && problems.allSatisfy { $0.contains(" load") }
                let isReady = text.hasPrefix("ready\n") || isOnlyBusy
                return status.exitCode == 0 && isReady && parts.allSatisfy(text.contains)
            }
            return text
        }

        @Test func aMemberOfEtcdDiesAndIsReplaced() async throws {
            let etcd = try #require(cluster.etcd)
            let (safe, allUp) = ("\nsurvives the loss of any process", "etcd members: n1 up, n2 up, n3 up\n")
            #expect(try await !status(with: safe, allUp).contains("[etcd_member_down]"))

            await etcd.stop("n3")
            let text = try await status(with: "etcd members: n1 up, n2 up, n3 down\n")
            #expect(text.contains("note: [etcd_member_down] etcd's member n3 at 127.0.0.1:"))
            #expect(text.contains("\nsurvives nothing"))
            #expect(text.contains("note: [single_point_of_failure] the loss of one member would cost etcd its quorum"))
            try await eventually("the metrics show it") {
                let lines = await metrics().split(separator: "\n")
                return lines.contains(#"shardkv_survives_loss{scope="process"} 0"#)
                    && lines.contains { $0.hasPrefix(#"shardkv_etcd_member_up{member="n3""#) && $0.hasSuffix(" 0") }
            }

            // No server has the new member's address in its --registry.
            try await etcd.replace("n3")
            #expect(try await !status(with: safe, allUp).contains("[etcd_member_down]"))
        }

        private struct Dashboard: Decodable {
            struct Panel: Decodable { let targets: [Target]? }
            struct Target: Decodable { let expr: String }

            let panels: [Panel]
        }

        @Test func theQueriesOfGrafanaAreValidAndNameExportedMetrics() async throws {
            let text = try Repository.text(of: "packaging/grafana/dashboard.json")
            let panels = try JSONDecoder().decode(Dashboard.self, from: Data(text.utf8)).panels
            let queries = panels.flatMap { $0.targets ?? [] }.map { $0.expr.replacing("$__rate_interval", with: "1m") }
            let rules = queries.enumerated().map { "{record: query\($0), expr: '\($1)'}" }.joined(separator: ", ")
            let file = cluster.directory.appending(path: "queries.yml")
            try Data("groups: [{name: grafana, rules: [\(rules)]}]".utf8).write(to: file)
            let promtool = try Binary.provided("promtool")
            let check = try await RunningProcess(["check", "rules", file.path], executable: promtool).finish()
            #expect(check.exitCode == 0 && !queries.isEmpty, "\(check.text) \(check.errors)")

            try await eventually("n1 has probed etcd") { await metrics().contains("shardkv_etcd_member_up") }
            let exported = await metrics().matches(of: /# TYPE (\w+) (\w+)/).flatMap { type -> [String] in
                (type.2 == "histogram" ? ["_bucket", "_sum", "_count"] : [""]).map { "\(type.1)\($0)" }
            }
            let alerts = try Repository.text(of: "packaging/prometheus/alerts.yml")
            let selected = queries.joined(separator: " ").matches(of: /(\w+)\{/).map { "\($0.1)" }
            let named = (text + alerts).matches(of: /shardkv_\w+/).map { "\($0.0)" }
            #expect(Set(selected + named).subtracting(exported) == [])
        }
    }
}
