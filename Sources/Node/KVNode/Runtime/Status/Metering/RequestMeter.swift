package import KVCore
import KVMembership
import KVServing
package import KVWire
import Synchronization

/// The request metrics of one thread: how many requests of each method, how many errors, and how long a sample of them
/// took.
///
/// Only that thread calls `count`, which costs a plain addition. Any thread may read the counters, and record deferred
/// responses.
package final class RequestMeter: Sendable {
    /// The upper bounds of the histogram's buckets, in nanoseconds; a last bucket has no bound.
    package static let bounds: [UInt64] =
        [
            100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000, 25_000_000, 50_000_000,
            100_000_000, 250_000_000, 500_000_000, 1_000_000_000, 2_500_000_000,
        ]

    private static let codeCount = StatusCode.allCases.count
    /// The number of latency counters per method: one for the sum, followed by the histogram's buckets.
    private static let timeCount = bounds.count + 2
    /// One batch in this many is timed, because reading the clock has a measurable cost. The number is prime, so that
    /// a client that repeats the same few calls has each of them timed.
    private static let sample = 61

    private let requests = Counters(Method.indexCount)
    private let errors = Counters(Method.indexCount * codeCount)
    private let times = Counters(Method.indexCount * timeCount)
    private let batches = Counters(1)
    private let tokens = Mutex<[String: TokenCounter]>([:])
    private let clock: @Sendable () -> StopwatchTime

    init(clock: @escaping @Sendable () -> StopwatchTime) { self.clock = clock }

    deinit { for counters in [requests, errors, times, batches] { counters.deallocate() } }

    /// Counts a batch of requests. Returns its start time if it is sampled for latency, and `.zero` otherwise.
    @inline(__always)
    func beginBatch() -> StopwatchTime {
        batches.addAlone(0) % Self.sample == 0 ? clock() : .zero
    }

    @inline(__always)
    func count(_ method: Method) { _ = requests.addAlone(method.index) }

    /// Counts the requests of all callers that have the same name in the access list.
    final class TokenCounter: Sendable {
        let requests = Atomic(0)
    }

    func counter(ofToken name: String) -> TokenCounter {
        tokens.withLock { tokens in
            let counter = tokens[name] ?? TokenCounter()
            tokens[name] = counter
            return counter
        }
    }

    var requestsByToken: [String: Int] { tokens.withLock { $0.mapValues { $0.requests.load(ordering: .relaxed) } } }

    func fail(_ method: Method, _ code: StatusCode) {
        errors.add(method.index * Self.codeCount + Int(code.rawValue))
    }

    /// Records the latency of a response. `start` must be a nonzero result of `beginBatch`.
    func time(_ method: Method, since start: StopwatchTime) {
        let elapsed = clock().nanoseconds(since: start)
        let first = method.index * Self.timeCount
        times.add(first, Int(clamping: elapsed))
        times.add(first + 1 + (Self.bounds.firstIndex { elapsed <= $0 } ?? Self.bounds.count))
    }
}

extension RequestMeter: ReplyObserver {
    package func replied(to method: Method, code: StatusCode, since start: StopwatchTime) {
        if code != .ok { fail(method, code) }
        if start != .zero { time(method, since: start) }
    }
}

extension RequestMeter {
    /// The metrics of one method, summed over all threads of a node.
    package struct Total: Sendable, Hashable {
        /// The method's short name, such as `Get`, or `other` for unknown methods.
        package var method: String
        package var requests = 0
        package var errors: [StatusCode: Int] = [:]
        /// The number of timed requests in each latency bucket. There is one more bucket than there are `bounds`.
        package var buckets = Array(repeating: 0, count: RequestMeter.bounds.count + 1)
        /// The total latency of the timed requests.
        package var nanoseconds = 0

        package init(method: String) { self.method = method }
    }

    /// Returns the totals of all methods, followed by one total for unknown methods.
    static func totals(_ meters: [RequestMeter]) -> [Total] {
        let known = Method.all.map { ($0.method.index, $0.method.shortName) }
        return (known + [(Method.indexCount - 1, "other")]).map { index, name in
            var total = Total(method: name)
            for meter in meters {
                total.requests += meter.requests[index]
                for code in StatusCode.allCases {
                    let count = meter.errors[index * codeCount + Int(code.rawValue)]
                    if count > 0 { total.errors[code, default: 0] += count }
                }
                total.nanoseconds += meter.times[index * timeCount]
                for bucket in total.buckets.indices {
                    total.buckets[bucket] += meter.times[index * timeCount + 1 + bucket]
                }
            }
            return total
        }
    }
}

/// Numbers that only grow, and that any thread may read.
private struct Counters: @unchecked Sendable {
    private let cells: UnsafeMutablePointer<Atomic<Int>>

    init(_ count: Int) {
        cells = .allocate(capacity: count)
        for index in 0..<count { (cells + index).initialize(to: Atomic(0)) }
    }

    func deallocate() { cells.deallocate() }

    subscript(index: Int) -> Int { cells[index].load(ordering: .relaxed) }

    func add(_ index: Int, _ amount: Int = 1) { cells[index].add(amount, ordering: .relaxed) }

    /// Increments a counter that only one thread changes, and returns its previous value.
    @inline(__always)
    func addAlone(_ index: Int) -> Int {
        let old = cells[index].load(ordering: .relaxed)
        cells[index].store(old &+ 1, ordering: .relaxed)
        return old
    }
}
