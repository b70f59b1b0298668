import Dispatch
import KVMetadata
import KVNode
import KVServerProtocol
import KVStatus
import KVWire
import Synchronization
import Testing

@testable import ShardKVServer

@Suite struct MetricsSnapshotTests {
    private func reading(_ shards: [ShardStatus]) -> MetricsSnapshot {
        MetricsSnapshot(
            status: GetStatusResponse(
                node: "n1",
                serverVersion: "1.2.3",
                mapEpoch: 7,
                shardCount: 40,
                uptimeMilliseconds: 1500,
                memoryBytes: 3 << 20,
                memoryLimitBytes: 0,
                shards: shards
            ),
            replication: .init(),
            connectionCount: 2
        )
    }

    private func shard(_ number: Int, _ state: ShardState) -> ShardStatus {
        ShardStatus(shard: number, state: state, keys: 10, bytes: 100, tombstones: 1)
    }

    @Test func statusMetricsAndHealthShowTheSameProblems() throws {
        var cluster = try ObservedCluster(nodes: 3)
        cluster.block(["n1"], to: ["n2", "n3"])
        let problem = try #require(cluster.status.problems.first)
        var reading = reading([])
        (reading.status, reading.map) = (try #require(cluster.statuses["n1"]), cluster.map)
        #expect(reading.readinessText == "ready\n! [link_down] \(problem.text)\n")
        let metrics = reading.metrics(problems: cluster.status.problems)
        #expect(metrics.contains("\nshardkv_problem{kind=\"link_down\",severity=\"warning\",nodes=\"n1\"} 1\n"))
        #expect(metrics.contains("\nshardkv_problems 1\n"))
        #expect(
            cluster.status.document.jsonText.contains(
                #"{"kind":"link_down","nodes":["n1"],"remedy":"\#(problem.remedy)","#
                    + #""severity":"warning","shards":[],"summary":"\#(problem.summary)"}"#
            )
        )
    }

    @Test func metricsSumTheShardsByState() {
        let lines = Set(
            reading([shard(1, .serving), shard(2, .serving), shard(3, .waiting)]).metrics(problems: []).split(
                separator: "\n"
            )
        )
        let expected = [
            "# TYPE shardkv_keys gauge", #"shardkv_keys{state="serving"} 20"#, #"shardkv_shards{state="waiting"} 1"#,
            #"shardkv_shards{state="joining"} 0"#, #"shardkv_build_info{version="1.2.3"} 1"#,
            "shardkv_uptime_seconds 1.5", #"shardkv_memory_bytes{use="records"} 300"#, "shardkv_ready 1",
            "shardkv_memory_limited_bytes 3145728", "shardkv_connections 2",
        ]
        for line in expected { #expect(lines.contains(Substring(line))) }
        // Without a log there is nothing to say of one.
        #expect(!lines.contains { $0.contains("shardkv_log") })
    }

    @Test func labelsAreEscaped() {
        var text = MetricsText()
        text.add("a", "Help.", by: "b", [("x\"\\\ny", 0.5)])
        #expect(text.text == "# HELP a Help.\n# TYPE a gauge\na{b=\"x\\\"\\\\\\ny\"} 0.5\n")
    }

    @Test func requestsAreCountedByMethodAndTimedInBuckets() {
        var total = CallMeter.Total(port: .grpc, command: "Get")
        total.errors = ["UNAVAILABLE": 2]
        total.latency.buckets[0] = 3
        total.latency.add(nanoseconds: 30_000_000_000)
        var reading = reading([])
        reading.calls = [total]
        reading.internalRequests = [("Heartbeat", 7)]
        reading.busySeconds = [0.5, 2]
        let lines = Set(reading.metrics(problems: []).split(separator: "\n"))
        let expected = [
            #"shardkv_requests_total{port="grpc",method="Get"} 4"#,
            #"shardkv_request_errors_total{port="grpc",method="Get",code="UNAVAILABLE"} 2"#,
            #"shardkv_request_seconds_bucket{port="grpc",method="Get",le="0.0001"} 3"#,
            #"shardkv_request_seconds_bucket{port="grpc",method="Get",le="2.5"} 3"#,
            #"shardkv_request_seconds_bucket{port="grpc",method="Get",le="+Inf"} 4"#,
            #"shardkv_request_seconds_sum{port="grpc",method="Get"} 30"#,
            #"shardkv_request_seconds_count{port="grpc",method="Get"} 4"#,
            #"shardkv_internal_requests_total{method="Heartbeat"} 7"#, #"shardkv_loop_busy_seconds_total{loop="1"} 2"#,
        ]
        for line in expected { #expect(lines.contains(Substring(line)), "\(line)") }
    }

    @Test func requestsForMetricsShareReadingsAndDoNotDelayHealth() {
        let (admin, reading) = (AdminServer(), reading([]))
        let count = Atomic(0)
        let (began, mayEnd) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
        let read: @Sendable () -> MetricsSnapshot = {
            if count.add(1, ordering: .relaxed).oldValue == 0 {
                began.signal()
                mayEnd.wait()
            }
            return reading
        }
        admin.show(.init(reading: read, cluster: { _ in nil }))
        let answers = DispatchGroup()
        for number in 0..<100 {
            answers.enter()
            admin.respond(to: "/metrics") { _ in answers.leave() }
            if number == 0 { began.wait() }
        }
        let health = LineCollector()
        admin.respond(to: "/healthz") { health.append($0.body) }
        #expect(health.all == ["ok\n"])
        mayEnd.signal()
        answers.wait()
        #expect(count.load(ordering: .relaxed) == 2)
    }
}
