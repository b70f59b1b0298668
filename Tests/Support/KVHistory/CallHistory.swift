/// What the callers of counters, transactions, locks and scans saw. Each has a rule of its own, because the versions in
/// the answers already give the order that `OrderSearch` would look for.
package struct CallHistory: Sendable {
    /// An Increment of the one counter, by an amount that is not negative.
    package struct Increment: Sendable {
        package enum Outcome: Sendable {
            case added(counter: Int64, version: UInt64)
            case refused(counter: Int64)
            case unknown
        }

        package var amount: Int64
        package var limit: Int64?
        package var outcome: Outcome
        package var span: Span

        package init(amount: Int64, limit: Int64? = nil, _ outcome: Outcome, _ span: Span) {
            self.amount = amount
            self.limit = limit
            self.outcome = outcome
            self.span = span
        }
    }

    /// A caller had the one lock.
    package struct Turn: Sendable {
        package var token: UInt64
        /// Of the call that got the lock.
        package var call: Span
        /// Until it began to release the lock, or its time to live may have ended.
        package var until: UInt64

        package init(token: UInt64, call: Span, until: UInt64) {
            self.token = token
            self.call = call
            self.until = until
        }
    }

    /// Something was wrong, unless the shard lost its memory within the span.
    package struct Doubt: Sendable {
        package var text: String
        package var span: Span
        /// Only an inconsistent copy would explain it, and a prefix of the replication log would not.
        package var needsOlderRecords: Bool

        package init(_ text: String, _ span: Span, needsOlderRecords: Bool = false) {
            self.text = text
            self.span = span
            self.needsOlderRecords = needsOlderRecords
        }
    }

    package var increments: [Increment] = []
    package var turns: [Turn] = []
    package var doubts: [Doubt] = []
    /// For losses that name the keys which they have changed.
    package var counterKey: [UInt8] = []
    /// The wall clocks were good enough that a lock keeps its deadline through a recovery from disks.
    package var keepsDeadlines = false

    package init() {}

    /// - Parameter losses: of the shards that the keys are in.
    package func violations(losses: [Loss]) -> [String] {
        let harmful = losses.filter { $0.remains != .all || $0.repeatsCalls }
        let unexplained = doubts.filter { doubt in
            !harmful.contains { $0.overlaps(doubt.span) && ($0.remains.mayBeInconsistent || !doubt.needsOlderRecords) }
        }
        let ofCounter = losses.filter { $0.remains.concerns(counterKey) || $0.repeatsCalls }
        let ofLock = keepsDeadlines ? harmful : losses
        return [counterViolation(ofCounter), lockViolation(ofLock), unexplained.first?.text].compactMap(\.self)
    }

    /// The counter is the sum of the increments that were done, and of some of those in doubt.
    private func counterViolation(_ losses: [Loss]) -> String? {
        var added: [(call: Increment, counter: Int64, version: UInt64)] = []
        var inDoubt: Int64 = 0
        for call in increments {
            switch call.outcome {
            case .unknown: inDoubt += call.amount
            case .refused(let counter):
                if counter + call.amount <= call.limit ?? .max { return "the limit refused a sum within it: \(call)" }
            case .added(let counter, let version):
                if counter > call.limit ?? .max { return "the counter passed its limit: \(call)" }
                added.append((call, counter, version))
            }
        }
        var before = (counter: Int64(0), begin: UInt64(0), latestBegin: UInt64(0))
        for (call, counter, _) in added.sorted(by: { $0.version < $1.version }) {
            if call.span.end < before.latestBegin { return "a later increment has a lower version than \(call)" }
            defer { before = (counter, call.span.begin, max(before.latestBegin, call.span.begin)) }
            let span = Span(min(before.begin, call.span.begin), call.span.end)
            if losses.contains(where: { $0.overlaps(span) }) { continue }
            let gap = counter - call.amount - before.counter
            inDoubt -= gap
            if gap < 0 || inDoubt < 0 { return "the counter was \(before.counter) before \(call)" }
        }
        return nil
    }

    /// No two callers have the lock at once, and tokens grow.
    private func lockViolation(_ losses: [Loss]) -> String? {
        for first in turns {
            for second in turns where first.call.end < second.call.end {
                if first.token == second.token || first.call.precedes(second.call) && first.token > second.token {
                    return "the token does not grow from \(first) to \(second)"
                }
                // After a loss a time to live goes on by the wall clock, if the lock is there at all.
                let span = Span(min(first.call.begin, second.call.begin), second.call.end)
                guard second.call.end < min(first.until, second.until), !losses.contains(where: { $0.overlaps(span) })
                else { continue }
                return "two callers have the lock: \(first) and \(second)"
            }
        }
        return nil
    }
}

extension Loss {
    package func overlaps(_ other: Span) -> Bool { !span.precedes(other) && !other.precedes(span) }
}
