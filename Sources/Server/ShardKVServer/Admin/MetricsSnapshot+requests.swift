import KVServerProtocol

extension MetricsSnapshot {
    /// Calls, errors and latency by port and command, and the work that they cause.
    func addRequests(to text: inout MetricsText) {
        text.describe("shardkv_requests_total", "Completed client requests, including failed ones.", .counter)
        for total in calls { text.sample("shardkv_requests_total", total.labels, value: Double(total.latency.count)) }
        text.describe(
            "shardkv_request_errors_total",
            "Client requests that failed or that the client abandoned.",
            .counter
        )
        for total in calls {
            for (code, count) in total.errors.sorted(by: { $0.key < $1.key }) {
                text.sample("shardkv_request_errors_total", total.labels + [("code", code)], value: Double(count))
            }
        }
        text.describe(
            "shardkv_request_seconds",
            "Latency from a request's arrival to its response, including waits in the socket and in a pipeline.",
            .histogram
        )
        for total in calls { text.samples("shardkv_request_seconds", total.labels, of: total.latency) }
        text.add(
            "shardkv_token_requests_total",
            "Client requests, by the name of the token or certificate in the --tokens file.",
            .counter,
            by: "token",
            callsByToken.sorted { $0.key < $1.key }.map { ($0.key, Double($0.value)) }
        )
        text.add(
            "shardkv_internal_requests_total",
            "Requests from other nodes, and internal requests that the Redis port makes to execute commands.",
            .counter,
            by: "method",
            internalRequests.map { ($0.method, Double($0.count)) }
        )
        text.add(
            "shardkv_loop_busy_seconds_total",
            "Time that an event loop spent working. A rate of 1 means that the loop is saturated.",
            .counter,
            by: "loop",
            busySeconds.enumerated().map { ("\($0)", $1) }
        )
        text.describe(
            "shardkv_shed_requests_total",
            "Requests rejected by load shedding.",
            .counter
        )
        text.sample("shardkv_shed_requests_total", value: Double(shedRequests))
        text.add(
            "shardkv_redis_limit_errors_total",
            "Redis commands, transactions and scripts that exceeded a limit specific to ShardKV.",
            .counter,
            by: "limit",
            redisLimits.map { ($0.limit, Double($0.count)) }
        )
    }
}

extension CallMeter.Total {
    fileprivate var labels: MetricsText.Labels { [("port", "\(port)"), ("method", command)] }
}
