import KVCore
import KVMetadata
import KVServerProtocol
import KVShardMap
import KVWire
import Synchronization

/// Chooses which of an event loop's requests to sample: at random intervals, and at most about 400 a second. A request
/// that is not sampled costs only a decrement.
struct SamplingSchedule {
    private static let leastInterval = 32
    private static let samplesPerSecond = 400

    /// The mean number of requests from one sample to the next, which is also the weight of each sample.
    private(set) var interval = SamplingSchedule.leastInterval
    private var countdown = SamplingSchedule.leastInterval
    private var random: SeededRandom
    /// The number of samples taken since `adaptedAt`.
    private var sampleCount = 0
    private var adaptedAt = MonotonicTime.zero

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    /// Counts a request. After `true`, call `planNext`.
    @inline(__always)
    mutating func isDue() -> Bool {
        countdown &-= 1
        return countdown <= 0
    }

    mutating func planNext() {
        sampleCount += 1
        countdown = 1 + Int(random.next() >> 33) % (2 * interval - 1)
    }

    /// Adjusts the sampling interval to the request rate, once a second or sooner in a burst.
    mutating func adapt(now: MonotonicTime) {
        let elapsed = Int(clamping: now.milliseconds(since: adaptedAt))
        guard elapsed >= 1000 || elapsed > 0 && sampleCount >= Self.samplesPerSecond else { return }
        interval = max(Self.leastInterval, sampleCount * interval * 1000 / elapsed / Self.samplesPerSecond)
        countdown = min(countdown, 2 * interval)
        sampleCount = 0
        adaptedAt = now
    }
}

/// The latest sampled requests of one loop, in a ring of about a megabyte. They are aggregated only when a report is
/// requested.
final class RequestSamples: Sendable {
    /// Longer keys are cut off.
    static let keyBytes = 128
    private static let capacity = 4096
    private static let windowMilliseconds: UInt64 = 10_000
    /// The maximum number of keys, and of clients, that one loop reports.
    private static let maxRows = 100

    private struct Sample {
        var at = MonotonicTime.zero
        var weight = 0
        var client = ClientName()
        var isWrite = false
        /// The request's key. It is empty if the request does not name exactly one key.
        var key: [UInt8] = []
        var hash: UInt64 = 0
    }

    private let ring = Mutex<(samples: [Sample], count: Int)>(([], 0))
    /// Samples of the loop's time, oldest first. Each stands for some milliseconds, so the window bounds their number.
    private let times = Mutex<ArraySlice<(at: MonotonicTime, client: ClientName, nanoseconds: UInt64)>>([])

    func add(nanoseconds: UInt64, for client: ClientName, now: MonotonicTime) {
        times.withLock { times in
            times = times.drop { now >= $0.at + Self.windowMilliseconds }
            times.append((now, client, nanoseconds))
        }
    }

    /// Records a sample that represents `weight` requests.
    func add(
        key: UnsafeRawBufferPointer,
        hash: UInt64,
        isWrite: Bool,
        from client: ClientName,
        weight: Int,
        now: MonotonicTime
    ) {
        let key = [UInt8](UnsafeRawBufferPointer(start: key.baseAddress, count: min(key.count, Self.keyBytes)))
        let sample = Sample(at: now, weight: weight, client: client, isWrite: isWrite, key: key, hash: hash)
        ring.withLock { ring in
            if ring.count < Self.capacity {
                ring.samples.append(sample)
            } else {
                ring.samples[ring.count % Self.capacity] = sample
            }
            ring.count += 1
        }
    }

    /// Adds the rates of the last ten seconds, or of the shorter time that the ring covers.
    func report(in top: inout GetTopResponse, now: MonotonicTime) {
        let samples = ring.withLock { $0.samples.filter { now < $0.at + Self.windowMilliseconds } }
        let oldest = samples.count == Self.capacity ? samples.lazy.map(\.at).min() : nil
        let seconds = Double(max(1, oldest.map(now.milliseconds(since:)) ?? Self.windowMilliseconds)) / 1000
        var keys: [UInt64: (row: GetTopResponse.Key, samples: Int)] = [:]
        var clients: [ClientName: (loopShare: Double, rate: Double)] = [:]
        for time in times.withLock(\.self) where now < time.at + Self.windowMilliseconds {
            clients[time.client, default: (0, 0)].loopShare +=
                Double(time.nanoseconds) / 1e6 / Double(Self.windowMilliseconds)
        }
        for sample in samples {
            let rate = Double(sample.weight) / seconds
            top.requestsPerSecond += rate
            clients[sample.client, default: (0, 0)].rate += rate
            if sample.key.isEmpty { continue }
            var (row, count) = keys[sample.hash] ?? (GetTopResponse.Key(key: sample.key, hash: sample.hash), 0)
            row.requestsPerSecond += rate
            if sample.isWrite { row.writesPerSecond += rate }
            count += 1
            keys[sample.hash] = (row, count)
        }
        // Omit keys that were sampled only once, because a single sample says nothing about a key's rate.
        let repeated = keys.values.filter { $0.samples > 1 }.map(\.row)
        top.keys += repeated.sorted { $0.requestsPerSecond > $1.requestsPerSecond }.prefix(Self.maxRows)
        top.clients += clients.sorted { $0.value > $1.value }.prefix(Self.maxRows).map {
            GetTopResponse.Client(
                token: $0.key.token,
                address: $0.key.host,
                requestsPerSecond: $0.value.rate,
                loopShare: $0.value.loopShare
            )
        }
    }
}
