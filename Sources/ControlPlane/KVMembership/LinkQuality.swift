import KVCore

/// Statistics on another node's recent heartbeat responses. They identify unstable and slow links, but never cause a
/// replica to be dropped.
struct LinkQuality: Sendable {
    /// How long a link counts as unstable after its last fault.
    private static let memoryMilliseconds: UInt64 = 10_000
    /// Two outages that begin within this time make a link unstable. A single outage does not.
    private static let outagesMilliseconds: UInt64 = 25_000
    /// Failures that begin within this time are one outage.
    private static let oneOutageMilliseconds: UInt64 = 1500
    /// The number of late responses within `memoryMilliseconds` that makes a link unstable.
    private static let deferredResponsesLimit = 6
    /// The number of responses whose median gives a link's delay. Collecting them takes about five lease periods.
    private static let delaySamples = 25

    /// The peer's median delay beyond its fastest round trip, including its flush time. It is nil until there are
    /// enough samples.
    private(set) var delayMilliseconds: UInt64?
    private var delays: [UInt64] = []
    private var fastestRoundTrip = UInt64.max
    /// Whether the last heartbeat failed.
    private(set) var isFailing = false
    /// Whether the last heartbeat's connection was refused, which means that no process listens at the peer's port.
    private(set) var isRefused = false
    private var failedAt = MonotonicTime.zero
    /// The start times of the last two outages, and the arrival times of the most recent late responses.
    private var outages: [MonotonicTime] = []
    private var deferredResponses: [MonotonicTime] = []

    mutating func noteAnswer(isLate: Bool, now: MonotonicTime) {
        isFailing = false
        isRefused = false
        if isLate { deferredResponses = deferredResponses.suffix(Self.deferredResponsesLimit - 1) + [now] }
    }

    /// Records a latency sample, in milliseconds. The fastest round trip is subtracted, as network distance is not a
    /// fault.
    mutating func noteDelay(roundTrip: UInt64, flush: UInt64) {
        fastestRoundTrip = min(fastestRoundTrip, roundTrip)
        delays.append(roundTrip - fastestRoundTrip + flush)
        guard delays.count == Self.delaySamples else { return }
        delayMilliseconds = delays.sorted()[Self.delaySamples / 2]
        delays.removeFirst(Self.delaySamples / 5)
    }

    /// Records a failed heartbeat.
    /// - Parameter isOutage: false if the link is not to blame, because this process was paused or has never reached
    ///   the peer.
    mutating func noteFailedHeartbeat(isRefused: Bool, isOutage: Bool, now: MonotonicTime) {
        if isOutage { noteOutage(now: now) }
        isFailing = true
        self.isRefused = isRefused
    }

    mutating func noteOutage(now: MonotonicTime) {
        failedAt = now
        guard !isFailing, outages.last.map({ now > $0 + Self.oneOutageMilliseconds }) ?? true else { return }
        outages = outages.suffix(1) + [now]
    }

    /// Resets the statistics after the peer has restarted, because that outage was not the link's fault.
    mutating func forgetFaults() {
        outages = []
        deferredResponses = []
        delays = []
        delayMilliseconds = nil
        fastestRoundTrip = .max
    }

    func isUnstable(now: MonotonicTime) -> Bool {
        let flaps =
            outages.count == 2 && outages[1] <= outages[0] + Self.outagesMilliseconds
            && now <= failedAt + Self.memoryMilliseconds
            && now <= outages[1] + Self.outagesMilliseconds
        return flaps
            || deferredResponses.count == Self.deferredResponsesLimit
                && now <= deferredResponses[0] + Self.memoryMilliseconds
    }
}
