internal import KVCore
internal import Synchronization

/// A client's statistics of one node: latency, requests in flight, and ejection. All callers share it. The fields that
/// every call uses are atomic, and may be slightly out of date.
package final class NodeState: Sendable {
    /// A node that is new, or back, is given its full share only after this long.
    package static let slowStartMicroseconds: UInt64 = 5_000_000
    /// The factor on the node's cost at the beginning of a slow start.
    private static let slowStartFactor = 8.0
    /// The assumed latency of a node that has not answered its first request yet.
    private static let unknownMicroseconds = 1_000_000_000.0

    package let name: String
    /// Requests under way in the lower half, finished ones in the upper.
    private let counts = Atomic<UInt64>(0)
    private let failures = Atomic<UInt64>(0)
    private let peak = Atomic<UInt64>(0)
    private let peakAt = Atomic<UInt64>(0)
    private let reportedLoad = Atomic<UInt32>(0)
    /// When the slow start is over, in microseconds; 0 = no answer yet.
    private let warmAt = Atomic<UInt64>(0)
    /// A copy of `ejection.isEjected` that needs no lock.
    private let isOut = Atomic(false)
    private let ejection = Mutex(Ejection())
    /// How often responses came in.
    private let signs = Atomic<UInt64>(0)
    /// What `signs` was when the node was last found silent.
    private let signsAtSilence = Atomic(UInt64.max)
    /// Since when a request has waited without a sign, in microseconds, and how many signs there were before.
    private let silence = Mutex<(since: UInt64, signs: UInt64?)>((0, nil))

    package init(_ name: String) { self.name = name }

    package var inFlight: Int { Int(UInt32(truncatingIfNeeded: counts.load(ordering: .relaxed))) }
    package var finished: UInt64 { counts.load(ordering: .relaxed) >> 32 }
    package var failed: UInt64 { failures.load(ordering: .relaxed) }
    package var load: Int { Int(reportedLoad.load(ordering: .relaxed)) }
    package var isEjected: Bool { isOut.load(ordering: .relaxed) }
    package var ejectedUntil: UInt64 { ejection.withLock { $0.until } }

    package func latencyMicroseconds(now: UInt64) -> Double { average.value(now: now) }

    private var average: PeakEWMA {
        PeakEWMA(
            peak: Double(bitPattern: peak.load(ordering: .relaxed)),
            updatedAt: peakAt.load(ordering: .relaxed)
        )
    }

    /// How long a request would take, roughly, and times two where a second one is under way: the lower the better.
    package func cost(now: UInt64) -> Double {
        let average = average
        let weight = average.weight(now: now)
        // The reported load decays like the latency, so that a node that was overloaded is tried again.
        let waiting = 1 + Double(inFlight) + Double(load) * weight
        let latency = average.peak * weight
        if latency == 0 { return inFlight == 0 ? 0 : Self.unknownMicroseconds * waiting }
        let cost = latency * waiting
        let warmAt = warmAt.load(ordering: .relaxed)
        guard now < warmAt else { return cost }
        let left = Double(warmAt - now) / Double(Self.slowStartMicroseconds)
        return cost * (1 + Self.slowStartFactor * left)
    }

    // MARK: A request

    package func began() { counts.add(1, ordering: .relaxed) }

    /// It was answered, well or with an error that is not the node's fault.
    /// - Parameter began: when it left, in microseconds.
    package func answered(began: UInt64, now: UInt64) {
        counts.add(1 << 32 - 1, ordering: .relaxed)
        if warmAt.load(ordering: .relaxed) == 0 { warm(now: now) }
        observe(now - min(now, began), now: now)
    }

    /// The request failed or was abandoned.
    /// - Parameter waited: a lower bound of the node's latency, in microseconds. Nil = unknown.
    package func ended(waited: UInt64?, now: UInt64) {
        counts.add(1 << 32 - 1, ordering: .relaxed)
        if let waited { observe(waited, now: now) }
    }

    package func countFailure() { failures.add(1, ordering: .relaxed) }

    /// Responses came in, whether or not anybody waits for them still.
    package func report(load: UInt16) {
        reportedLoad.store(UInt32(load), ordering: .relaxed)
        heard()
    }

    /// The node has sent something.
    func heard() { signs.add(1, ordering: .relaxed) }

    func foundSilent() { signsAtSilence.store(signCount, ordering: .relaxed) }

    /// It is ejected because it did not answer, and has sent nothing since.
    var isSilent: Bool { isEjected && signsAtSilence.load(ordering: .relaxed) == signCount }

    /// How often the node has sent something.
    var signCount: UInt64 { signs.load(ordering: .relaxed) }

    /// For how long the node has had a request to answer, and has not sent anything, in microseconds.
    /// - Parameters:
    ///   - sent: when a request left that is not answered.
    ///   - before: `signCount` of then.
    func silence(sent: UInt64, signCount before: UInt64, now: UInt64) -> UInt64 {
        let signs = signCount
        return silence.withLock { silence in
            if silence.signs != signs { silence = (signs == before ? sent : now, signs) }
            return now - min(now, silence.since)
        }
    }

    /// The latency of an ejected node's probe is not typical, so the earlier latency stays.
    private func observe(_ latency: UInt64, now: UInt64) {
        if isEjected { return }
        var average = average
        average.observe(Double(max(1, latency)), now: now)
        peak.store(average.peak.bitPattern, ordering: .relaxed)
        peakAt.store(average.updatedAt, ordering: .relaxed)
    }

    private func warm(now: UInt64) { warmAt.store(now + Self.slowStartMicroseconds, ordering: .relaxed) }

    // MARK: Ejection

    /// Changes the ejection. When it ends, a slow start begins with the latency from before the ejection. With a
    /// decayed latency the node would look fast, and all callers would choose it at once.
    /// - Returns: whether the node is ejected before and after.
    func ejection<Result>(now: UInt64, _ body: (inout Ejection) -> Result) -> (before: Bool, after: Bool, Result) {
        let (before, after, result) = ejection.withLock { ejection in
            let before = ejection.isEjected
            let result = body(&ejection)
            return (before, ejection.isEjected, result)
        }
        if before && !after {
            warm(now: now)
            peakAt.store(now, ordering: .relaxed)
        }
        isOut.store(after, ordering: .relaxed)
        return (before, after, result)
    }
}
