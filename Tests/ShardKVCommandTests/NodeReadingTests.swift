import Dispatch
import KVNode
import KVWire
import Synchronization
import Testing

@testable import ShardKVServer

@Suite struct NodeReadingTests {
    private func reading(
        _ shards: [ShardStatus],
        mapEpoch: UInt64 = 7,
        mapError: String = "",
        isDraining: Bool = false
    ) -> NodeReading {
        NodeReading(
            status: GetStatusResponse(
                node: "n1",
                serverVersion: "1.2.3",
                mapEpoch: mapEpoch,
                shardCount: 40,
                uptimeMilliseconds: 1500,
                memoryBytes: 3 << 20,
                memoryLimitBytes: 0,
                shards: shards,
                mapError: mapError,
                isDraining: isDraining
            ),
            replication: .init(),
            connectionCount: 2
        )
    }

    private func shard(_ number: Int, _ state: ShardState) -> ShardStatus {
        ShardStatus(shard: number, state: state, keys: 10, bytes: 100, tombstones: 1)
    }

    @Test func aNodeIsReadyWhenItServesAllThatTheMapWants() {
        #expect(reading([]).obstacles == [])
        // What leaves is not wanted here any more.
        #expect(reading([shard(1, .serving), shard(2, .leaving)]).obstacles == [])
    }

    @Test func eachObstacleIsNamed() {
        #expect(reading([], isDraining: true).obstacles == ["the node is draining"])
        #expect(reading([], mapEpoch: 0).obstacles.count == 1)
        #expect(
            reading([], mapError: "two\nlines").obstacles == ["the newest shard map is refused, correct it: two lines"]
        )
        let shards = [shard(1, .joining)] + (2...13).map { shard($0, .waiting) }
        #expect(
            reading(shards).obstacles == [
                "not served yet, copied to this node: shard 1",
                "not served yet, waiting for other nodes: shard 2, 3, 4, 5, 6, 7, 8, 9, 10, 11 and 2 more",
            ]
        )
    }

    @Test func metricsSumTheShardsByState() {
        let lines = Set(
            reading([shard(1, .serving), shard(2, .serving), shard(3, .waiting)]).metrics.split(separator: "\n")
        )
        let expected = [
            "# TYPE shardkv_keys gauge", #"shardkv_keys{state="serving"} 20"#, #"shardkv_shards{state="waiting"} 1"#,
            #"shardkv_shards{state="joining"} 0"#, #"shardkv_build_info{version="1.2.3"} 1"#,
            "shardkv_uptime_seconds 1.5", #"shardkv_memory_bytes{use="records"} 300"#, "shardkv_ready 0",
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
        var total = RequestMeter.Total(method: "Get")
        total.requests = 40
        total.errors = [.unavailable: 2]
        total.buckets[0] = 3
        total.buckets[RequestMeter.bounds.count] = 1
        total.nanoseconds = 3_000_000_000
        var reading = reading([])
        reading.requests = [total, RequestMeter.Total(method: "Set")]
        let lines = Set(reading.metrics.split(separator: "\n"))
        let expected = [
            #"shardkv_requests_total{method="Get"} 40"#, #"shardkv_requests_total{method="Set"} 0"#,
            #"shardkv_request_errors_total{method="Get",code="UNAVAILABLE"} 2"#,
            #"shardkv_request_seconds_bucket{method="Get",le="0.0001"} 3"#,
            #"shardkv_request_seconds_bucket{method="Get",le="2.5"} 3"#,
            #"shardkv_request_seconds_bucket{method="Get",le="+Inf"} 4"#,
            #"shardkv_request_seconds_sum{method="Get"} 3"#, #"shardkv_request_seconds_count{method="Get"} 4"#,
        ]
        for line in expected { #expect(lines.contains(Substring(line)), "\(line)") }
    }

    @Test func requestsForMetricsShareReadingsAndDoNotDelayHealth() {
        let (admin, reading) = (AdminServer(), reading([]))
        let count = Atomic(0)
        let (began, mayEnd) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
        admin.show {
            if count.add(1, ordering: .relaxed).oldValue == 0 {
                began.signal()
                mayEnd.wait()
            }
            return reading
        }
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
