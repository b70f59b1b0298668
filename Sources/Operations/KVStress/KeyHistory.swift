/// The consistency checker for one key. It records the key's Sets and Gets, and models the key as a register. An
/// acknowledged Set took effect at one moment between its start and its end. A failed or running Set may take effect at
/// any moment after its start, or never. A Get's answer is correct if some choice of these moments explains it.
///
/// Times are in nanoseconds on one monotonic clock. The starts of requests must be reported in time order.
package struct KeyHistory {
    package struct Rules: Sendable, Hashable {
        /// Whether a value that outlived its TTL is a wrong answer.
        package var checksTTL = true
        /// The clock skew between servers and tester that is tolerated when a TTL expires, in nanoseconds.
        package var ttlBuffer: UInt64 = 10_000_000
    }

    /// How a Set ended.
    enum Outcome: Sendable, Hashable {
        case acknowledged
        /// The Set failed, but may have taken effect or may still do so.
        case indeterminate
        /// The Set failed, and certainly did not take effect.
        case refused
    }

    /// What a Get returned.
    enum Answer: Sendable, Hashable {
        case notFound
        /// The value written by this key's Set with the given sequence number.
        case value(sequence: UInt64)
        /// A value of this key that somebody else wrote, perhaps an earlier run.
        case foreign
        /// Bytes that no tester wrote to this key.
        case corrupt
    }

    private struct Write {
        let sequence: UInt64
        let began: UInt64
        /// When the Set ended, or nil while it is running.
        var ended: UInt64?
        var isAcknowledged = false
        /// The TTL in nanoseconds, or 0 if the value never expires.
        let ttl: UInt64

        /// The latest time at which the Set can have taken effect.
        var latest: UInt64 { isAcknowledged ? ended! : .max }
    }

    /// The sequence number of the newest Set. The first Set has number 1.
    private(set) var lastSequence: UInt64 = 0
    /// The writes that an answer can still depend on.
    private var writes: [Write] = []
    private var begunGets: [UInt64] = []

    mutating func beginSet(at now: UInt64, ttl: UInt64) -> UInt64 {
        lastSequence += 1
        writes.append(Write(sequence: lastSequence, began: now, ttl: ttl))
        return lastSequence
    }

    mutating func endSet(sequence: UInt64, outcome: Outcome, at now: UInt64) {
        // The Set must still be listed, because running Sets are never pruned.
        let index = writes.firstIndex { $0.sequence == sequence }!
        switch outcome {
        case .refused:
            writes.remove(at: index)
        case .acknowledged, .indeterminate:
            writes[index].ended = now
            writes[index].isAcknowledged = outcome == .acknowledged
            forgetOverwritten(now: now)
        }
    }

    mutating func beginGet(at now: UInt64) {
        begunGets.append(now)
    }

    /// Records the end of a Get, and checks its answer.
    /// - Parameter answer: the Get's answer, or nil if the Get failed.
    /// - Returns: the violation, or nil if the answer is correct.
    mutating func endGet(began: UInt64, answer: Answer?, at now: UInt64, rules: Rules) -> WrongAnswer? {
        begunGets.remove(at: begunGets.firstIndex(of: began)!)
        defer { forgetOverwritten(now: now) }
        switch answer {
        case nil: return nil
        case .corrupt: return .corrupt
        case .foreign: return overwritten(before: began).map { .foreign(newer: $0.sequence) }
        case .notFound: return mayBeAbsent(began: began, ended: now, rules: rules) ? nil : .missing
        case .value(let sequence): return check(sequence: sequence, began: began, ended: now, rules: rules)
        }
    }

    private func check(sequence: UInt64, began: UInt64, ended: UInt64, rules: Rules) -> WrongAnswer? {
        guard let write = writes.first(where: { $0.sequence == sequence }), write.began <= ended else {
            return sequence <= lastSequence ? .stale(sequence: sequence, newer: nil) : .corrupt
        }
        if let newer = overwritten(before: began), newer.began > write.latest {
            return .stale(sequence: sequence, newer: newer.sequence)
        }
        if rules.checksTTL, write.ttl != 0, let end = write.ended {
            let deadline = end.addingSaturated(write.ttl).addingSaturated(rules.ttlBuffer)
            if began > deadline { return .expired(sequence: sequence, late: began - deadline) }
        }
        return nil
    }

    /// Whether the key may have had no value at some moment of a Get.
    private func mayBeAbsent(began: UInt64, ended: UInt64, rules: Rules) -> Bool {
        // A value is most likely to have expired just before it is overwritten. So it is enough to test the ends of the
        // Sets that were acknowledged during the Get, and the end of the Get.
        let moments =
            writes.filter { $0.isAcknowledged && $0.latest >= began && $0.latest < ended }.map(\.latest) + [ended]
        return moments.contains { moment in
            guard let floor = overwritten(before: moment)?.began else { return true }
            // A TTL may count from the start of its Set, even if the Set takes effect much later.
            return writes.contains { write in
                write.ttl != 0 && write.began <= moment && write.latest >= floor
                    && moment.addingSaturated(rules.ttlBuffer) >= write.began.addingSaturated(write.ttl)
            }
        }
    }

    /// Returns the last-started Set among those acknowledged before `moment`. Any write that took effect before that
    /// Set started has been overwritten.
    private func overwritten(before moment: UInt64) -> Write? {
        writes.filter { $0.isAcknowledged && $0.latest < moment }.max { $0.began < $1.began }
    }

    /// Prunes the writes that no running or future Get can observe.
    private mutating func forgetOverwritten(now: UInt64) {
        guard writes.count > 1, let floor = overwritten(before: begunGets.min() ?? now)?.began else { return }
        writes.removeAll { $0.latest < floor }
    }
}

extension UInt64 {
    func addingSaturated(_ other: UInt64) -> UInt64 {
        let (sum, overflow) = addingReportingOverflow(other)
        return overflow ? .max : sum
    }
}
