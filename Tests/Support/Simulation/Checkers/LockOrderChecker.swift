internal import KVCore
internal import KVNode
import KVReplica
internal import KVWire

/// Checks that waiters get the lock in the order of their tickets: no primary grants it while a request with an earlier
/// ticket waits there. It sees the requests that reach each process, their answers, and the entries; never a queue.
final class LockOrderChecker {
    static let key = Array("{n}lock".utf8)

    /// One request at one process. Retries and forwarding give a call several.
    final class Attempt {
        fileprivate let request: LockRequest
        fileprivate let process: UInt64
        /// The view of the last entry that the process had appended, or nil if there was none.
        fileprivate let view: UInt64?
        fileprivate let arrival: Int
        /// The earliest time at which its wait may end, by the process's clock.
        fileprivate let waitEnd: MonotonicTime
        fileprivate var isOpen = true
        fileprivate var overtaker: [UInt8]?

        fileprivate init(_ request: LockRequest, process: UInt64, view: UInt64?, arrival: Int, waitEnd: MonotonicTime) {
            self.request = request
            self.process = process
            self.view = view
            self.arrival = arrival
            self.waitEnd = waitEnd
        }
    }

    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    private let shard: Int
    /// The attempts of each call, by its owner, which no other call has.
    private var attempts: [[UInt8]: [Attempt]] = [:]
    private var lastArrival = 0
    /// The attempt at whose arrival each ticket was issued, where that is certain.
    private var origins: [UInt64: Attempt] = [:]
    /// The view of each process's last entry.
    private var views: [UInt64: UInt64] = [:]
    private var executed: Set<LogTree.Call> = []

    init(_ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict) {
        self.cluster = cluster
        self.ledger = ledger
        self.verdict = verdict
        shard = cluster.shard(of: Self.key)
    }

    /// A process is about to read a request. Returns nil unless that is a Lock of the callers' key.
    func noteArrival<Request: RequestMessage>(
        of request: Request,
        at process: SimulatedProcess,
        timeoutMilliseconds: UInt64
    ) -> Attempt? {
        guard Request.method == .lock,
            let lock = ((request as? any EnvelopedRequest)?.original ?? request) as? LockRequest, lock.key == Self.key
        else { return nil }
        lastArrival += 1
        let attempt = Attempt(
            lock,
            process: process.number,
            view: views[process.number],
            arrival: lastArrival,
            // A server keeps up to a quarter of the timeout for its answer.
            waitEnd: process.now + min(UInt64(lock.waitMilliseconds), timeoutMilliseconds * 3 / 4)
        )
        attempts[lock.owner, default: []].append(attempt)
        return attempt
    }

    func noteAnswer(to attempt: Attempt, _ result: Result<some Any, RPCError>) {
        attempt.isOpen = false
        // A request that is refused may never have been queued.
        if case .failure(let error) = result, error.reason != .lockIsHeld { return }
        if let response = try? result.get() as? MutationResponse, response.isConditionFailed,
            attempt.request.ticket == 0, attempts[attempt.request.owner]?.count == 1
        {
            origins[response.ticket] = attempt
        }
        guard let overtaker = attempt.overtaker else { return }
        let names = [overtaker, attempt.request.owner].map { String(decoding: $0, as: UTF8.self) }
        verdict.report(.overtakenWaiter, "\(names[0]) gets the lock while \(names[1]) waits with an earlier ticket")
    }

    func didAppend(_ entry: ObservedEntry, of shard: Int, by number: UInt64) {
        guard shard == self.shard else { return }
        views[number] = entry.version.view
        let isNew = executed.insert(LogTree.Call(client: entry.call.client, number: entry.call.number)).inserted
        // A server that drains ends all waits.
        guard isNew, let record = entry.records.first, record.key == Self.key, let owner = record.value,
            let process = cluster.living(number), !process.isEnding,
            let winner = attempts[owner]?.filter({ $0.process == number })
        else { return }
        for call in attempts.values where call.contains(where: \.isOpen) {
            // A retry may inherit the ticket and the end of the wait from any earlier attempt (L2).
            let waiter = call.filter { $0.process == number }
            guard let last = waiter.last, last.isOpen, last.view == entry.version.view,
                !executed.contains(LogTree.Call(client: last.request.call.client, number: last.request.call.number)),
                waiter.allSatisfy({ process.now < $0.waitEnd })
            else { continue }
            if precedes(waiter, winner) { last.overtaker = owner }
            if precedes(waiter, winner) || precedes(winner, waiter) { verdict.count(.lockOrder) }
        }
    }

    private func precedes(_ one: [Attempt], _ other: [Attempt]) -> Bool {
        one.allSatisfy { first in other.allSatisfy { precedes(first, $0) } }
    }

    /// Whether the first ticket is certainly the earlier one.
    private func precedes(_ one: Attempt, _ other: Attempt) -> Bool {
        let tickets = [one, other].map(\.request.ticket)
        // A node replaces a ticket that is days away from its own time.
        if tickets != [0, 0], !ledger.wrongClocks.isEmpty { return false }
        if !tickets.contains(0) {
            // With tokens, a ticket ends in a signature of 24 bits, and its time wraps around.
            let mask = UInt64.max << (cluster.hasTokens ? 24 : 0)
            return Int64(bitPattern: (tickets[0] & mask) &- (tickets[1] & mask)) < 0
        }
        guard let first = origin(of: one), let second = origin(of: other) else { return false }
        return first.process == second.process && first.arrival < second.arrival
    }

    private func origin(of attempt: Attempt) -> Attempt? {
        attempt.request.ticket == 0 ? attempt : origins[attempt.request.ticket]
    }
}
