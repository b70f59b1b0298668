import KVCluster
import KVCore
import KVStorage
import KVWire
import Synchronization

/// A node's load in the last few minutes, so that the dashboard can show a history as soon as it opens.
struct LoadHistory {
    private static let samplesMax = 60
    /// The methods that applications call for keys. A Replicate is only a copy of such a call.
    private static let counted = Method.all.map(\.method).filter { $0.namesItsKeys && $0 != .replicate }
    /// The methods that count towards both the request rate and the latencies.
    private static let methods = Set(counted.filter { !$0.mayWait }.map(\.shortName))
    /// These methods count as requests, but are left out of the latencies because they block by design.
    private static let waitingMethods = Set(counted.filter(\.mayWait).map(\.shortName))

    private var last: (at: MonotonicTime, total: RequestMeter.Total)
    private var samples: [(at: MonotonicTime, sample: LoadSample)] = []

    init(now: MonotonicTime) { last = (now, RequestMeter.Total(method: "")) }

    /// Adds a sample, given the cumulative `totals` since the node's start.
    mutating func add(_ totals: [RequestMeter.Total], memoryBytes: Int, now: MonotonicTime) {
        let elapsed = now.milliseconds(since: last.at)
        guard elapsed > 0 else { return }
        var sum = RequestMeter.Total(method: "")
        for total in totals where Self.waitingMethods.contains(total.method) { sum.requests += total.requests }
        for total in totals where Self.methods.contains(total.method) {
            sum.requests += total.requests
            sum.buckets = zip(sum.buckets, total.buckets).map(+)
        }
        let buckets = zip(sum.buckets, last.total.buckets).map(-)
        let sample = LoadSample(
            durationMilliseconds: Int(clamping: elapsed),
            requests: UInt64(clamping: sum.requests - last.total.requests),
            medianMicroseconds: Self.microseconds(at: 0.5, of: buckets),
            p99Microseconds: Self.microseconds(at: 0.99, of: buckets),
            memoryBytes: UInt64(clamping: memoryBytes)
        )
        samples = samples.suffix(Self.samplesMax - 1) + [(now, sample)]
        last = (now, sum)
    }

    /// Returns the samples with their current ages, oldest first.
    func samples(now: MonotonicTime) -> [LoadSample] {
        samples.map { at, sample in
            var sample = sample
            sample.ageMilliseconds = Int(clamping: now.milliseconds(since: at))
            return sample
        }
    }

    /// A quantile, interpolated within its bucket as Prometheus does, or 0 if no request was timed.
    private static func microseconds(at quantile: Double, of buckets: [Int]) -> Int {
        let bounds = RequestMeter.bounds.map { Double($0) / 1000 }
        var rank = quantile * Double(buckets.reduce(0, +))
        for (index, count) in buckets.enumerated() where count > 0 {
            guard index < bounds.count else { return Int(bounds[index - 1]) }
            let lower = index == 0 ? 0 : bounds[index - 1]
            if rank <= Double(count) { return Int(lower + (bounds[index] - lower) * rank / Double(count)) }
            rank -= Double(count)
        }
        return 0
    }
}
