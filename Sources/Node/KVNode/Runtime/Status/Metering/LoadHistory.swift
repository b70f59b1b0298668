import KVCluster
import KVCore
import KVServing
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

    private var last: (at: MonotonicTime, count: Int, latency: LatencyHistogram)
    private var samples: [(at: MonotonicTime, sample: LoadSample)] = []

    init(now: MonotonicTime) { last = (now, 0, LatencyHistogram()) }

    /// Adds a sample, given the cumulative `totals` since the node's start.
    mutating func add(_ totals: [CallMeter.Total], memoryBytes: Int, now: MonotonicTime) {
        let elapsed = now.milliseconds(since: last.at)
        guard elapsed > 0 else { return }
        var count = 0
        var latency = LatencyHistogram()
        for total in totals where total.port == .redis || Self.methods.contains(total.command) {
            count += total.latency.count
            if !Self.waitingCommands.contains(total.command) { latency.add(total.latency) }
        }
        var recent = latency
        recent.add(last.latency, times: -1)
        let sample = LoadSample(
            durationMilliseconds: Int(clamping: elapsed),
            requests: UInt64(clamping: count - last.count),
            medianMicroseconds: recent.microseconds(at: 0.5),
            p99Microseconds: recent.microseconds(at: 0.99),
            memoryBytes: UInt64(clamping: memoryBytes)
        )
        samples = samples.suffix(Self.samplesMax - 1) + [(now, sample)]
        last = (now, count, latency)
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
