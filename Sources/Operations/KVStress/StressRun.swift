import KVOperations
import KVShardMap
import Synchronization

private let nanosecondsPerSecond: UInt64 = 1_000_000_000
/// The longest uninterrupted sleep of a run, which bounds how long a sleeping run takes to notice `stop`.
private let maxPauseNanoseconds: UInt64 = 100_000_000

/// An open-loop load generator. It sends Gets and Sets at the configured rates without waiting for earlier answers, and
/// passes the answers to the checker.
package final class StressRun<Target: StressTarget>: Sendable {
    private enum Operation: CaseIterable { case get, set }

    let recorder: StressRecorder
    private let configuration: StressConfiguration
    private let target: Target
    private let log: StressLog
    private let latencies: LatencyLog?
    private let values: StressValue
    private let slots: Slots
    private let clock = ContinuousClock()
    private let origin: ContinuousClock.Instant
    private let isStopped = Atomic(false)

    package init(_ configuration: StressConfiguration, target: Target, log: StressLog, latencies: LatencyLog? = nil) {
        let clock = ContinuousClock()
        let origin = clock.now
        self.origin = origin
        self.configuration = configuration
        self.target = target
        self.log = log
        self.latencies = latencies
        values = StressValue(run: configuration.run, bytes: configuration.valueBytes)
        slots = Slots(count: configuration.maxPending)
        // Offset the clock by a second, so that no timestamp is 0.
        recorder = StressRecorder(configuration: configuration) {
            (clock.now - origin).saturatedNanoseconds + nanosecondsPerSecond
        }
    }

    /// The most recent request that failed.
    package var lastFailure: StressFailure? { recorder.lastFailure }

    /// Ends the run early. `run` still waits for the requests in flight.
    package func stop() {
        isStopped.store(true, ordering: .relaxed)
    }

    /// Runs for the configured duration, whether or not the rates can be met, then waits for the requests in flight.
    package func run() async -> StressSummary {
        var generator = SeededRandom(seed: configuration.seed)
        let keys = configuration.keys(using: &generator)
        var buckets = startRateLimiters()
        let startTime = elapsedNanoseconds
        let endTime = startTime.addingSaturated(configuration.duration.saturatedNanoseconds)
        var sendingEndTime = startTime
        await withDiscardingTaskGroup { requests in
            while isRunning(until: endTime) {
                // Alternate between Gets and Sets, so that an unreachable rate of one does not starve the other.
                for index in buckets.indices {
                    guard buckets[index].bucket.take(now: elapsedNanoseconds) else { continue }
                    await acquireSlot()
                    let keyIndex = keys.indices.randomElement(using: &generator)!
                    let key = keys[keyIndex]
                    let operation = buckets[index].operation
                    requests.addTask {
                        // The run may have ended while this request waited for a slot or a thread.
                        if self.isRunning(until: endTime) {
                            await self.perform(operation, keyIndex: keyIndex, key: key)
                        }
                        self.slots.release()
                    }
                }
                let nextTokenTime = buckets.map(\.bucket.nextAt).min() ?? .max
                await pause(until: min(nextTokenTime, endTime))
            }
            sendingEndTime = elapsedNanoseconds
        }
        latencies?.finish()
        var summary = recorder.summary
        summary.elapsedSeconds = Double(sendingEndTime - startTime) / Double(nanosecondsPerSecond)
        return summary
    }

    /// Creates a token bucket for each operation with a positive rate, and logs the rate.
    private func startRateLimiters() -> [(operation: Operation, bucket: TokenBucket)] {
        let rates = [(Operation.set, configuration.setsPerSecond), (.get, configuration.getsPerSecond)]
        var buckets: [(operation: Operation, bucket: TokenBucket)] = []
        for (operation, rate) in rates where rate > 0 {
            log.begin(operation == .get ? "Get" : "Set", perSecond: rate)
            let bucket = TokenBucket(perSecond: rate, burst: configuration.burst, now: elapsedNanoseconds)
            buckets.append((operation, bucket))
        }
        return buckets
    }

    private var elapsedNanoseconds: UInt64 { (clock.now - origin).saturatedNanoseconds }

    private func isRunning(until endTime: UInt64) -> Bool {
        !isStopped.load(ordering: .relaxed) && elapsedNanoseconds < endTime
    }

    /// Waits until fewer than `maxPending` requests are in flight, and records whether the request was delayed.
    private func acquireSlot() async {
        if slots.tryAcquire() { return }
        recorder.holdBack()
        await slots.acquire()
    }

    /// Sleeps until `time`, but for at most `maxPauseNanoseconds`.
    private func pause(until time: UInt64) async {
        let now = elapsedNanoseconds
        guard time > now else { return }
        let pauseNanoseconds = min(time - now, maxPauseNanoseconds)
        try? await clock.sleep(for: .nanoseconds(Int64(pauseNanoseconds)))
    }

    /// Sends one request, and records the result and the latency.
    private func perform(_ operation: Operation, keyIndex: Int, key: [UInt8]) async {
        switch operation {
        case .get:
            let ticket = recorder.beginGet(keyIndex: keyIndex)
            let result: Result<KeyHistory.Answer, StressFailure>
            do throws(StressFailure) {
                let value = try await target.get(key)
                result = .success(values.answer(value, key: key))
            } catch {
                result = .failure(error)
            }
            let (latency, violation) = recorder.endGet(ticket, result)
            latencies?.recordGet(latencyMicroseconds: latency, isSuccess: result.isSuccess)
            log.sample("get", result, key: key, latencyMicroseconds: latency)
            if let violation { log.report(violation, key: key) }
        case .set:
            let ticket = recorder.beginSet(keyIndex: keyIndex)
            let value = values.value(key: key, sequence: ticket.sequence)
            let result: Result<Void, StressFailure>
            do throws(StressFailure) {
                try await target.set(key, value, ttl: configuration.ttl)
                result = .success(())
            } catch {
                result = .failure(error)
            }
            let latency = recorder.endSet(ticket, result)
            latencies?.recordSet(latencyMicroseconds: latency, isSuccess: result.isSuccess)
            log.sample("set", result, key: key, latencyMicroseconds: latency)
        }
    }
}

extension Result {
    fileprivate var isSuccess: Bool {
        switch self {
        case .success: true
        case .failure: false
        }
    }
}
