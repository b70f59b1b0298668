import KVNode
import KVWire

extension NodeReading {
    /// Requests, errors and latency by method.
    func addRequests(to text: inout MetricsText) {
        text.add(
            "shardkv_requests_total",
            "Requests that the server has read.",
            .counter,
            by: "method",
            requests.map { ($0.method, Double($0.requests)) }
        )
        text.add(
            "shardkv_token_requests_total",
            "Requests by the name of their token or certificate in --tokens.",
            .counter,
            by: "token",
            requestsByToken.sorted { $0.key < $1.key }.map { ($0.key, Double($0.value)) }
        )
        text.describe("shardkv_request_errors_total", "Requests that were answered with an error.", .counter)
        for total in requests {
            for (code, count) in total.errors.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
                let labels = [(name: "method", value: total.method), (name: "code", value: code.name)]
                text.sample("shardkv_request_errors_total", labels, value: Double(count))
            }
        }
        text.describe(
            "shardkv_request_seconds",
            "Time from reading a request to its answer, of one in 61 batches of requests.",
            .histogram
        )
        for total in requests where total.buckets.contains(where: { $0 > 0 }) { addTimes(of: total, to: &text) }
        text.describe(
            "shardkv_shed_requests_total",
            "Requests refused at once, to answer the others in time.",
            .counter
        )
        text.sample("shardkv_shed_requests_total", value: Double(shedRequests))
        text.add(
            "shardkv_redis_limit_errors_total",
            "Redis commands, transactions and scripts that failed at a limit that Redis lacks.",
            .counter,
            by: "limit",
            redisLimits.map { ($0.limit, Double($0.count)) }
        )
    }

    private func addTimes(of total: RequestMeter.Total, to text: inout MetricsText) {
        let method = (name: "method", value: total.method)
        let bounds = RequestMeter.bounds.map { "\(Double($0) / 1_000_000_000)" } + ["+Inf"]
        var count = 0
        for (bound, bucket) in zip(bounds, total.buckets) {
            count += bucket
            text.sample("shardkv_request_seconds_bucket", [method, ("le", bound)], value: Double(count))
        }
        text.sample("shardkv_request_seconds_sum", [method], value: Double(total.nanoseconds) / 1_000_000_000)
        text.sample("shardkv_request_seconds_count", [method], value: Double(count))
    }
}
