internal import KVCore
internal import Synchronization

/// A client's statistics of one node: latency, requests in flight, and ejection. All callers share it. The fields that
/// every call uses are atomic, and may be slightly out of date.
///
/// A node is ejected while reads avoid it because it has failed (see `Ejection`).
package final class NodeState: Sendable {
    /// The length of the slow start, during which a new or recovered node ramps up to its full share of reads.
    package static let slowStartMicroseconds: UInt64 = 5_000_000
    /// The penalty at the beginning of a slow start, as a multiple of the node's cost. It falls linearly to 0.
    private static let slowStartFactor = 8.0
    /// The assumed latency of a node that has not answered its first request yet.
    private static let unknownMicroseconds = 1_000_000_000.0

    package let name: String
    private let begunCount = Atomic<UInt64>(0)
    private let finishedCount = Atomic<UInt64>(0)
    private let failures = Atomic<UInt64>(0)
    private let peak = Atomic<UInt64>(0)
    private let peakAt = Atomic<UInt64>(0)
    private let reportedLoad = Atomic<UInt32>(0)
    /// When the slow start ends, in microseconds, or 0 if the node has never answered.
    private let warmAt = Atomic<UInt64>(0)
    /// A copy of `ejection.isEjected` that needs no lock.
    private let isOut = Atomic(false)
    /// Whether the node is ejected, or has failed since its last answer. Only then does an answer change `ejection`.
    private let isFailing = Atomic(false)
    private let ejection = Mutex(Ejection())
    /// A counter that increases whenever responses arrive from the node.
    private let responses = Atomic<UInt64>(0)
    /// The value of `responses` when the node was last found unresponsive.
    private let responseCountAtSilence = Atomic(UInt64.max)
    /// The value of `responses` when a hedged read last overtook the node, and until when reads then avoid it.
    private let responseCountAtOvertaking = Atomic(UInt64.max)
    private let avoidedUntil = Atomic<UInt64>(0)
    /// The start of the node's current silence, in microseconds, and the value of `responses` at that time.
    private let silence = Mutex<(since: UInt64, responses: UInt64?)>((0, nil))

    package init(_ name: String) { self.name = name }

    package var inFlight: Int {
        let finished = finished
        return Int(max(finished, begunCount.load(ordering: .relaxed)) - finished)
    }
    package var finished: UInt64 { finishedCount.load(ordering: .relaxed) }
    package var failed: UInt64 { failures.load(ordering: .relaxed) }
    package var load: Int { Int(reportedLoad.load(ordering: .relaxed)) }
    package var isEjected: Bool { isOut.load(ordering: .relaxed) }
    var hasFailedSinceLastAnswer: Bool { isFailing.load(ordering: .relaxed) }
    package var ejectedUntil: UInt64 { ejection.withLock { $0.until } }

    package func latencyMicroseconds(now: UInt64) -> Double { average.value(now: now) }

    private var average: PeakEWMA {
        PeakEWMA(
            peak: Double(bitPattern: peak.load(ordering: .relaxed)),
            updatedAt: peakAt.load(ordering: .relaxed)
        )
    }

    /// The load balancer's cost of this node: its latency multiplied by its queue length. Lower is better.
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

    // MARK: Requests

    package func began() { begunCount.add(1, ordering: .relaxed) }

    /// Records a successful response.
    /// - Parameter began: when the request was sent, in microseconds.
    package func answered(began: UInt64, now: UInt64) {
        finishedCount.add(1, ordering: .relaxed)
        if warmAt.load(ordering: .relaxed) == 0 { warm(now: now) }
        observe(now - min(now, began), now: now)
    }

    /// Records that a request failed or was abandoned.
    /// - Parameter waited: a lower bound of the node's latency in microseconds, or nil if there is none.
    package func ended(waited: UInt64?, now: UInt64) {
        finishedCount.add(1, ordering: .relaxed)
        if let waited { observe(waited, now: now) }
    }

    package func countFailure() { failures.add(1, ordering: .relaxed) }

    /// Records the load that the node reported in a response, even one for which no caller is waiting any more.
    package func report(load: UInt16) {
        reportedLoad.store(UInt32(load), ordering: .relaxed)
        heard()
    }

    /// Records that the node has responded.
    func heard() { responses.add(1, ordering: .relaxed) }

    func foundSilent() { responseCountAtSilence.store(responseCount, ordering: .relaxed) }

    /// Whether the node is ejected because it did not answer, and has sent nothing since.
    var isSilent: Bool { isEjected && responseCountAtSilence.load(ordering: .relaxed) == responseCount }

    /// Records that another replica has answered a read which this node got first, while this node sent nothing.
    /// - Parameter until: when reads should try the node again if it stays silent, in microseconds.
    func wasOvertaken(avoidingUntil until: UInt64) {
        responseCountAtOvertaking.store(responseCount, ordering: .relaxed)
        avoidedUntil.store(until, ordering: .relaxed)
    }

    /// Whether a hedged read has overtaken the node, and the node has sent nothing since. That is too little for an
    /// ejection, because a healthy node may stall briefly.
    var isOvertaken: Bool { responseCountAtOvertaking.load(ordering: .relaxed) == responseCount }

    /// Whether reads should begin elsewhere, because the node has just been overtaken.
    func isAvoided(now: UInt64) -> Bool { now < avoidedUntil.load(ordering: .relaxed) && isOvertaken }

    /// A counter that grows whenever responses arrive from the node.
    var responseCount: UInt64 { responses.load(ordering: .relaxed) }

    /// Returns how long the node has sent nothing while a response was due, in microseconds.
    /// - Parameters:
    ///   - sent: when the unanswered request was sent.
    ///   - before: the value of `responseCount` at that time.
    func silence(sent: UInt64, responseCount before: UInt64, now: UInt64) -> UInt64 {
        let responses = responseCount
        return silence.withLock { silence in
            if silence.responses != responses { silence = (responses == before ? sent : now, responses) }
            return now - min(now, silence.since)
        }
    }

    /// Adds a latency sample. Samples of an ejected node are not typical, and are ignored.
    private func observe(_ latency: UInt64, now: UInt64) {
        if isEjected { return }
        var average = average
        average.observe(Double(max(1, latency)), now: now)
        peak.store(average.peak.bitPattern, ordering: .relaxed)
        peakAt.store(average.updatedAt, ordering: .relaxed)
    }

    private func warm(now: UInt64) { warmAt.store(now + Self.slowStartMicroseconds, ordering: .relaxed) }

    // MARK: Ejection

    /// Runs `body` on the node's ejection state. If that ends the ejection, a slow start begins, and the latency is
    /// restored to its value from before the ejection. With a decayed latency the node would look fast, and all callers
    /// would choose it at once.
    /// - Returns: whether the node is ejected before and after the change, and the result of `body`.
    func ejection<Result>(now: UInt64, _ body: (inout Ejection) -> Result) -> (before: Bool, after: Bool, Result) {
        let (before, after, result) = ejection.withLock { ejection in
            let before = ejection.isEjected
            let result = body(&ejection)
            isFailing.store(ejection.isEjected || ejection.errors > 0, ordering: .relaxed)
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
