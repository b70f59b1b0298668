import Histogram
import KVOperations
import KVShardMap
import KVStatus

/// The latencies and successes of one kind of request.
package struct OperationResult {
    package var succeeded = 0
    var failed = 0
    /// The latencies of successful requests, in microseconds. Percentiles are accurate to 0.1 %.
    var latencies = Histogram<UInt64>(highestTrackableValue: 3_600_000_000, numberOfSignificantValueDigits: .three)

    var total: Int { succeeded + failed }

    mutating func record(latencyMicroseconds: UInt64, isSuccess: Bool) {
        guard isSuccess else {
            failed += 1
            return
        }
        succeeded += 1
        latencies.record(min(latencyMicroseconds, 3_600_000_000))
    }
}

/// The results of a stress test.
package struct StressSummary {
    package var gets = OperationResult()
    package var sets = OperationResult()
    /// The number of wrong answers, or nil if checking was off.
    package var wrongAnswers: Int?
    /// The number of requests that were delayed because too many were already in flight.
    var heldBack = 0
    /// The time during which requests were sent.
    var elapsedSeconds = 0.0
    /// Failed requests by status code.
    var failures: [String: Int] = [:]
    /// The Get requests that each node received, including retries and hedged reads.
    package var getsByNode: [String: Int] = [:]
    /// The Sets that ended on the followers' receipts, or nil if the client does not replicate.
    package var setsEndedOnReceipts: Int?

    var total: Int { gets.total + sets.total }
    var queriesPerSecond: Double { elapsedSeconds > 0 ? Double(total) / elapsedSeconds : 0 }

    /// The final report as text.
    package var text: String {
        var lines = [
            "Get requests: \(Self.share(gets.succeeded, of: gets.total, " succeeded", " success rate"))",
            "Set requests: \(Self.share(sets.succeeded, of: sets.total, " succeeded", " success rate"))",
        ]
        if let wrongAnswers {
            lines.append("Correct responses: \(Self.share(gets.succeeded - wrongAnswers, of: gets.succeeded))")
        }
        lines.append("Total requests: \(total) = \(queriesPerSecond.fixed(decimals: 6)) QPS")
        for (name, result) in [("Get", gets), ("Set", sets)] where result.succeeded > 0 {
            let percentiles = Self.percentiles(result).map { "\($0.name)=\($0.microseconds)" }.joined(separator: " ")
            lines.append("\(name) latency us: \(percentiles)")
        }
        if heldBack > 0 { lines.append("Held back by --max-pending: \(heldBack)") }
        if !failures.isEmpty {
            lines.append("Failures: " + sortedFailures.map { "\($0.key)=\($0.value)" }.joined(separator: " "))
        }
        if let count = setsEndedOnReceipts { lines.append("Sets that ended on receipts: \(count)/\(sets.succeeded)") }
        if case let requests = getsByNode.values.reduce(0, +), requests > 0 {
            let shares = getsByNode.sorted { NaturalOrder.precedes($0.key, $1.key) }.map { node, count in
                "\(node)=\((100 * Double(count) / Double(requests)).fixed(decimals: 2))%"
            }
            lines.append("Gets by node: \(shares.joined(separator: " ")) requests=\(requests)")
        }
        return lines.map { $0 + "\n" }.joined()
    }

    /// The final report for `--json`.
    package var document: some Encodable { Document(self) }

    private var sortedFailures: [(key: String, value: Int)] { failures.sorted { $0.key < $1.key } }

    /// Formats a ratio such as `99/100 succeeded = 99.000000% success rate`. The percentage is omitted if `whole` is 0.
    private static func share(_ part: Int, of whole: Int, _ verb: String = "", _ name: String = "") -> String {
        let count = "\(part)/\(whole)\(verb)"
        return whole == 0 ? count : "\(count) = \((100 * Double(part) / Double(whole)).fixed(decimals: 6))%\(name)"
    }

    private static func percentiles(_ result: OperationResult) -> [(name: String, microseconds: UInt64)] {
        [("p50", 50.0), ("p90", 90), ("p99", 99), ("p99.9", 99.9)].map { name, percentile in
            (name, result.latencies.valueAtPercentile(percentile))
        } + [("max", result.latencies.maxRecorded)]
    }

    private struct Document: Encodable {
        let elapsedSeconds: Double
        let totalRequests: Int
        let qps: Double
        let get: OperationDocument
        let set: OperationDocument
        let heldBack: Int
        let failures: [String: Int]
        let getsByNode: [String: Int]
        let setsEndedOnReceipts: Int?
        @Nullable var checkedResponses: Int?
        @Nullable var wrongResponses: Int?

        init(_ summary: StressSummary) {
            elapsedSeconds = summary.elapsedSeconds
            totalRequests = summary.total
            qps = summary.queriesPerSecond
            get = OperationDocument(summary.gets)
            set = OperationDocument(summary.sets)
            heldBack = summary.heldBack
            failures = summary.failures
            getsByNode = summary.getsByNode
            setsEndedOnReceipts = summary.setsEndedOnReceipts
            checkedResponses = summary.wrongAnswers == nil ? nil : summary.gets.succeeded
            wrongResponses = summary.wrongAnswers
        }
    }

    private struct OperationDocument: Encodable {
        let succeeded: Int
        let failed: Int
        @Nullable var latencyMicroseconds: [String: UInt64]?

        init(_ result: OperationResult) {
            succeeded = result.succeeded
            failed = result.failed
            latencyMicroseconds = succeeded == 0 ? nil : Dictionary(uniqueKeysWithValues: percentiles(result))
        }
    }
}
