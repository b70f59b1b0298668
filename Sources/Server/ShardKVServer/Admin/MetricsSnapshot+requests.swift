import KVServerProtocol

extension MetricsSnapshot {
    /// Calls, errors and latency by port and command, and the work that they cause.
    func addRequests(to text: inout MetricsText) {
        text.describe("shardkv_requests_total", "Calls of this node's clients that have ended.", .counter)
        for total in calls { text.sample("shardkv_requests_total", total.labels, value: Double(total.latency.count)) }
        text.describe(
            "shardkv_request_errors_total",
            "Calls that have failed, or that their client has given up.",
            .counter
        )
        for total in calls {
            for (code, count) in total.errors.sorted(by: { $0.key < $1.key }) {
                text.sample("shardkv_request_errors_total", total.labels + [("code", code)], value: Double(count))
            }
        }
        text.describe("shardkv_request_seconds", "Time from the arrival of a call's bytes to its reply.", .histogram)
        for total in calls { text.samples("shardkv_request_seconds", total.labels, of: total.latency) }
        text.add(
            "shardkv_token_requests_total",
            "Calls by the name of their token or certificate in --tokens.",
            .counter,
            by: "token",
            callsByToken.sorted { $0.key < $1.key }.map { ($0.key, Double($0.value)) }
        )
        text.add(
            "shardkv_internal_requests_total",
            "Requests of other nodes, and those that the Redis port makes for its commands.",
            .counter,
            by: "method",
            internalRequests.map { ($0.method, Double($0.count)) }
        )
        text.add(
            "shardkv_loop_busy_seconds_total",
            "Time in which an event loop was not waiting for work.",
            .counter,
            by: "loop",
            busySeconds.enumerated().map { ("\($0)", $1) }
        )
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
}

extension CallMeter.Total {
    fileprivate var labels: MetricsText.Labels { [("port", "\(port)"), ("method", command)] }
}
