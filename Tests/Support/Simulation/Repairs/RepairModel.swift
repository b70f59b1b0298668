/// Knows what was written, backed up and lost, and tells what a repair may make of each key. It uses no versions.
struct RepairModel {
    /// A write or a delete.
    private struct Event {
        let value: String?
        /// How many steps of the history came before it.
        let step: Int
        /// The number of the round that is sure to have it.
        var round: Int?
        var isInFullBackup = false
        /// A backup was taken after it, and before it was lost. That may have had a gap.
        var precedesBackup = false
        var isLost = false
        /// The step of the repair that has followed its loss.
        var repairedAt: Int?
        /// Whether a repair has listed its key.
        var wasNamed = false
    }

    /// What a repair has done with one key.
    struct Outcome {
        let before: String?
        let after: String?
        let isRewritten: Bool
        let isNamed: Bool
    }

    private(set) var step = 0
    /// The cluster has the tombstones of all deletes from this step on.
    private var tombstonesSince = 0
    private var events: [Int: [Event]] = [:]
    /// The steps at which shards have resumed after a loss.
    private var recoveries: [Int] = []
    private var roundCount = 0
    /// The numbers of the rounds that the folder has.
    private var rounds: [Int] = []
    /// The first step that the next round is sure to have, or nil after a gap.
    private var roundSince: Int?

    mutating func note(_ value: String?, of key: Int) {
        events[key, default: []].append(Event(value: value, step: step))
        step += 1
    }

    /// - Parameter isWhole: whether all shards have answered.
    mutating func noteRound(isWhole: Bool) {
        roundCount += 1
        rounds.append(roundCount)
        change { [roundCount, roundSince] event in
            guard !event.isLost, isWhole else { return }
            event.precedesBackup = true
            if event.step >= roundSince ?? .max { event.round = roundCount }
        }
        roundSince = isWhole ? step : nil
    }

    mutating func noteFullBackup() {
        change { if !$0.isLost { ($0.isInFullBackup, $0.precedesBackup) = (true, true) } }
    }

    /// The nodes have removed their tombstones, so the next round begins with a gap.
    mutating func notePurge() { (roundSince, tombstonesSince) = (nil, step) }

    /// - Parameter isAll: whether all rounds but the last are gone, or only the one before it.
    mutating func noteRemovedRounds(isAll: Bool) {
        let removed = rounds.dropLast().suffix(isAll ? .max : 1)
        rounds.removeAll(where: removed.contains)
        change { if isAll || $0.round.map(removed.contains) == true { $0.round = nil } }
    }

    /// A key has lost its events from this step on, and the repairs since.
    mutating func noteLoss(of key: Int, since first: Int) {
        for index in events[key]?.indices ?? 0..<0 {
            if events[key]![index].step >= first { events[key]![index].isLost = true }
            if events[key]![index].repairedAt ?? -1 >= first { events[key]![index].repairedAt = nil }
        }
    }

    /// - Parameter hasFailed: whether the repair has said that it cannot restore the key.
    mutating func noteRepair(of key: Int, _ outcome: Outcome, hasFailed: Bool, hasHole: Bool) {
        if hasFailed { events[key]?.removeAll(where: \.isLost) }
        for index in events[key]?.indices ?? 0..<0 where events[key]![index].isLost {
            events[key]![index].repairedAt = events[key]![index].repairedAt ?? step
            if hasHole { events[key]![index].precedesBackup = false }
            if outcome.isNamed { events[key]![index].wasNamed = true }
        }
        if outcome.isRewritten { note(outcome.after, of: key) } else { step += 1 }
    }

    /// - Parameter hasHole: whether the repair has reported a hole in the backups.
    func objection(to outcome: Outcome, of key: Int, hasHole: Bool) -> (Finding.Symptom, String)? {
        let history = (events[key] ?? []).filter { $0.repairedAt == nil }
        let change = "\(outcome.before ?? "nothing") becomes \(outcome.after ?? "nothing")"
        guard history.contains(where: \.isLost) else {
            return outcome.isRewritten ? (.untouchedKeyChanged, change) : nil
        }
        if outcome.before == nil, outcome.after != nil, !outcome.isNamed {
            return (.wrongRepairReport, "\(change), but is not listed")
        }
        func isBackedUp(_ event: Event) -> Bool {
            event.round != nil || event.isInFullBackup || event.precedesBackup && !hasHole
        }
        let index = history.lastIndex { !$0.isLost || isBackedUp($0) }
        let last = index.map { history[$0] }
        if history[(index ?? -1) + 1..<history.count].contains(where: { $0.value == outcome.after }) { return nil }
        guard let last, !last.isLost else {
            if outcome.after == last?.value || isExcused(outcome, after: last, in: history) { return nil }
            return (.lostWriteNotRestored, "\(change), and not \(last?.value ?? "nothing")")
        }
        if outcome.isRewritten, outcome.after != outcome.before, !isExcused(outcome, after: last, in: history) {
            return (.laterWriteUndone, change)
        }
        let lost = history.last(where: \.isLost)!
        guard lost.step < last.step, lost.value != nil, isBackedUp(lost), !outcome.isNamed, !lost.wasNamed else {
            return nil
        }
        return (.lostWriteNotRestored, "the lost \(lost.value!) is not listed")
    }

    /// A key may come back with a lost value if its delete has left no trace.
    private func isExcused(_ outcome: Outcome, after delete: Event?, in history: [Event]) -> Bool {
        guard let delete, delete.value == nil, delete.round == nil, delete.isLost || delete.step < tombstonesSince
        else { return false }
        // A full backup of the same branch shows the delete.
        let earlier = history.prefix { $0.step < delete.step }
        let isOnOtherBranch = !delete.isLost || earlier.contains { $0.isLost && $0.step < branchStart(of: delete) }
        return isOnOtherBranch && outcome.before == nil && earlier.contains { $0.isLost && $0.value == outcome.after }
    }

    mutating func noteRecovery() {
        recoveries.append(step)
        notePurge()
    }

    private func branchStart(of event: Event) -> Int { recoveries.last { $0 <= event.step } ?? 0 }

    private mutating func change(_ body: (inout Event) -> Void) {
        for key in events.keys { for index in events[key]!.indices { body(&events[key]![index]) } }
    }
}
