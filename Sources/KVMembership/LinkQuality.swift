import KVCore

/// How well another node has answered in the last seconds. No rule of replication depends on it.
struct LinkQuality: Sendable {
    /// A link is unstable for so long after its last fault.
    private static let memoryMilliseconds: UInt64 = 10_000
    /// Two outages within this time make a link unstable. A single outage is over when it ends.
    private static let outagesMilliseconds: UInt64 = 25_000
    /// Failures that begin within this time are one outage.
    private static let oneOutageMilliseconds: UInt64 = 1500
    /// So many slow answers make a link unstable.
    private static let slowAnswersLimit = 6

    /// The last heartbeat has failed.
    private(set) var isFailing = false
    /// The other machine said that no process listens at the port.
    private(set) var isRefused = false
    private var failedAt = MonotonicTime.zero
    /// When the last two outages began, and when the last slow answers came.
    private var outages: [MonotonicTime] = []
    private var slowAnswers: [MonotonicTime] = []

    mutating func noteAnswer(isSlow: Bool, now: MonotonicTime) {
        (isFailing, isRefused) = (false, false)
        if isSlow { slowAnswers = slowAnswers.suffix(Self.slowAnswersLimit - 1) + [now] }
    }

    /// - Parameter isOutage: false = the link is not to blame, because this process stood still or has just started.
    mutating func noteFailedHeartbeat(isRefused: Bool, isOutage: Bool, now: MonotonicTime) {
        if isOutage { noteOutage(now: now) }
        (isFailing, self.isRefused) = (true, isRefused)
    }

    mutating func noteOutage(now: MonotonicTime) {
        failedAt = now
        guard !isFailing, outages.last.map({ now > $0 + Self.oneOutageMilliseconds }) ?? true else { return }
        outages = outages.suffix(1) + [now]
    }

    /// The other node has a new process, so its restart says nothing of the link.
    mutating func forgetFaults() { (outages, slowAnswers) = ([], []) }

    func isUnstable(now: MonotonicTime) -> Bool {
        let flaps =
            outages.count == 2 && outages[1] <= outages[0] + Self.outagesMilliseconds
            && now <= failedAt + Self.memoryMilliseconds
            && now <= outages[1] + Self.outagesMilliseconds
        return flaps || slowAnswers.count == Self.slowAnswersLimit && now <= slowAnswers[0] + Self.memoryMilliseconds
    }
}
