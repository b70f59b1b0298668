import KVCore

/// Tracks how long the registry has been reachable without a break. In a partition, a replica first waits for a
/// better-connected group of replicas to act (rule R8 of docs/internals/replication.md). That wait must not count time
/// in which the registry was down. The reads also renew the leases of durable shards below their minimum of members
/// (R7).
struct RegistryContact: Sendable {
    private let times: ReplicationTimes
    private var lastRequestAt: MonotonicTime?
    /// The start and end of the latest unbroken series of responses, which came at most one lease period apart.
    private var answers: (first: MonotonicTime, last: MonotonicTime)?
    /// Until when no recovery can have committed anything in a view that this node does not know.
    private(set) var leaseEnd = MonotonicTime.zero

    init(times: ReplicationTimes) { self.times = times }

    /// Returns whether the caller should read the registry now. It limits the reads to one per `times.silence`.
    mutating func ask(now: MonotonicTime) -> Bool {
        guard lastRequestAt.map({ now >= $0 + times.silence }) ?? true else { return false }
        lastRequestAt = now
        return true
    }

    /// Records a linearizable read, whose views the node must have adopted.
    mutating func answered(askedAt: MonotonicTime, now: MonotonicTime) {
        answers = (since(now: now) ?? now, now)
        leaseEnd = max(leaseEnd, askedAt + times.registryLease)
    }

    mutating func failed() { answers = nil }

    /// Returns since when the registry has been answering, or nil if it is not answering now.
    func since(now: MonotonicTime) -> MonotonicTime? {
        answers.flatMap { now <= $0.last + times.lease ? $0.first : nil }
    }
}
