import KVCore
import KVMetadata
import KVServerProtocol
import KVStorage
import KVWire
import Synchronization

/// A node's load in the last few minutes, so that the dashboard can show a history as soon as it opens.
struct LoadHistory {
    private static let samplesMax = 60
    /// The methods that applications call for keys. A Replicate is only a copy of such a call.
    private static let methods = Set(
        Method.all.map(\.method).filter { $0.namesItsKeys && $0 != .replicate }.map(\.shortName)
    )
    /// These count as calls, but are left out of the latencies because they block by design.
    private static let waitingCommands = Set(Method.all.map(\.method).filter(\.mayWait).map(\.shortName) + ["BLPOP"])

    /// The errors that are not the caller's own. The alert ShardKVErrors has the same list.
    private static let failures: Set = [
        "INTERNAL", "DATA_LOSS", "RESOURCE_EXHAUSTED", "UNKNOWN", "UNAVAILABLE", "DEADLINE_EXCEEDED", "TRYAGAIN",
        "INDETERMINATE", "OOM",
    ]
    /// The caller's own errors, without those that belong to a client's normal work, such as NOSCRIPT.
    private static let refusals: Set = [
        "UNAUTHENTICATED", "PERMISSION_DENIED", "INVALID_ARGUMENT", "ERR", "NOPERM", "NOAUTH", "WRONGPASS", "WRONGTYPE",
        "CROSSSLOT", "LIMIT",
    ]

    /// The calls of one port in one sample.
    private struct Calls {
        var count = 0
        var latency = LatencyHistogram()
        var errors: [String: Int] = [:]

        mutating func add(_ total: CallMeter.Total, times: Int) {
            let waits = waitingCommands.contains(total.command)
            count += times * total.latency.count
            if !waits { latency.add(total.latency, times: times) }
            for (code, count) in total.errors where !waits || code != "DEADLINE_EXCEEDED" {
                errors[code, default: 0] += times * count
            }
        }

        func load(at port: ClientCall.Port) -> PortLoad {
            let failed = errors.filter { $0.value > 0 && failures.contains($0.key) }
            let refused = errors.filter { $0.value > 0 && refusals.contains($0.key) }
            return PortLoad(
                port: "\(port)",
                requests: UInt64(clamping: count),
                failed: UInt64(failed.values.reduce(0, +)),
                refused: UInt64(refused.values.reduce(0, +)),
                code: (failed.isEmpty ? refused : failed).max { ($0.value, $0.key) < ($1.value, $1.key) }?.key ?? "",
                medianMicroseconds: latency.microseconds(at: 0.5),
                p99Microseconds: latency.microseconds(at: 0.99)
            )
        }
    }

    private var last: (at: MonotonicTime, totals: [CallMeter.Total])
    private var samples: [(at: MonotonicTime, sample: LoadSample)] = []

    init(now: MonotonicTime) { last = (now, []) }

    var newest: LoadSample? { samples.last?.sample }

    /// Adds a sample, given the cumulative `totals` since the node's start.
    mutating func add(_ totals: [CallMeter.Total], memoryBytes: Int, now: MonotonicTime) {
        let elapsed = now.milliseconds(since: last.at)
        guard elapsed > 0 else { return }
        let totals = totals.filter { $0.port == .redis || Self.methods.contains($0.command) }
        var byPort: [ClientCall.Port: Calls] = [:]
        for total in totals { byPort[total.port, default: Calls()].add(total, times: 1) }
        for total in last.totals { byPort[total.port, default: Calls()].add(total, times: -1) }
        let latency = byPort.values.reduce(into: LatencyHistogram()) { $0.add($1.latency) }
        let ports = byPort.map { $1.load(at: $0) }.filter { $0.requests > 0 }.sorted { $0.port < $1.port }
        let sample = LoadSample(
            durationMilliseconds: Int(clamping: elapsed),
            requests: ports.reduce(0) { $0 + $1.requests },
            medianMicroseconds: latency.microseconds(at: 0.5),
            p99Microseconds: latency.microseconds(at: 0.99),
            memoryBytes: UInt64(clamping: memoryBytes),
            ports: ports
        )
        samples = samples.suffix(Self.samplesMax - 1) + [(now, sample)]
        last = (now, totals)
    }

    /// Returns the samples with their current ages, oldest first.
    func samples(now: MonotonicTime) -> [LoadSample] {
        samples.map { at, sample in
            var sample = sample
            sample.ageMilliseconds = Int(clamping: now.milliseconds(since: at))
            return sample
        }
    }
}
