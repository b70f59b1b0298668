import KVCore

/// For how long the registry has answered this node without a break. A member that lets a better group act first needs
/// to know that (R8): while the registry is away, that group cannot act.
struct RegistryContact: Sendable {
    private let times: ReplicationTimes
    private var askedAt: MonotonicTime?
    /// The first and the last of the latest answers that came at most a lease apart.
    private var answers: (first: MonotonicTime, last: MonotonicTime)?

    init(times: ReplicationTimes) { self.times = times }

    /// - Returns: whether the caller should read the registry now.
    mutating func ask(now: MonotonicTime) -> Bool {
        guard askedAt.map({ now >= $0 + times.silence }) ?? true else { return false }
        askedAt = now
        return true
    }

    mutating func answered(now: MonotonicTime) { answers = (since(now: now) ?? now, now) }

    mutating func failed() { answers = nil }

    /// Nil = it does not answer now.
    func since(now: MonotonicTime) -> MonotonicTime? {
        answers.flatMap { now <= $0.last + times.lease ? $0.first : nil }
    }
}
