/// The promises of docs/concepts/consistency.md, under the names that they have there.
package enum Promise: String, Sendable, CaseIterable {
    case linearizability, durability, recovery, clocks, progress, membership, isolation, convergence
    case noSilentLoss = "no silent loss"
    case watches, scans, memory
    case expiries = "expiries in watches"
    case callIDs = "reused ids"
    case failedWrites = "writes in doubt"
    case lateWrites = "late writes"
    case redis = "Redis replies"
    case messages = "Redis messages"
    case lockOrder = "order of waiters"
    case promptChanges = "prompt changes in watches"
    case lockHandoffs = "handoffs of locks"
    case subscriberCounts = "counts of PUBLISH"
    case stores = "lookups, counts and digests"
    case drains, copies
    case resumedCopies = "resumed copies"
    case copiedCalls = "copied deduplication tables"
    case loneWaits = "waits of lone members"
    case recoveryWaits = "waits of recoveries"
    case watchRestarts = "watchers that begin again"
    case commands = "operators' commands"
    case repairs
}

/// A broken promise.
package struct Finding: Sendable, CustomStringConvertible {
    /// What a checker has seen.
    package enum Symptom: String, Sendable {
        case wrongAnswer, wrongCopy, staleLease, lowCallCutoff
        case tooFewHolders, writeOnTooFewDisks, readOnTooFewDisks, lostWrite, undoneRead
        case needlessWait, longLoneWait, longRecoveryWait
        case earlyExpiry, lateExpiryAfterRecovery, refusedRequestID
        case lateCall, lateCommit, droppedHealthyNode
        case exceededPermissions, stolenCallID
        case unhealed
        case unaskedLoss, unreportedLoss, avoidableLoss, unsavedWrite, falseAlarm
        case lateWrite, needlessDoubt, needlessRestart, lateExpiryReport
        case missedChange, overtakenWaiter, abandonedLock, needlessRefusal
        case wrongChange, lateChange, lateHandoff, wrongSubscriberCount, wrongStore, unfinishedDrain
        case wrongCommand, endlessCopy, missingCall
        case untouchedKeyChanged, laterWriteUndone, lostWriteNotRestored, wrongRepairReport

        package var promise: Promise {
            switch self {
            case .wrongAnswer, .wrongCopy, .staleLease, .lowCallCutoff: .linearizability
            case .tooFewHolders, .writeOnTooFewDisks, .readOnTooFewDisks, .lostWrite, .undoneRead: .durability
            case .needlessWait: .recovery
            case .earlyExpiry, .lateExpiryAfterRecovery, .refusedRequestID: .clocks
            case .lateCall, .lateCommit: .progress
            case .droppedHealthyNode: .membership
            case .exceededPermissions, .stolenCallID: .isolation
            case .unhealed: .convergence
            case .unaskedLoss, .unreportedLoss, .avoidableLoss, .unsavedWrite, .falseAlarm: .noSilentLoss
            case .longLoneWait: .loneWaits
            case .longRecoveryWait: .recoveryWaits
            case .needlessRestart: .watchRestarts
            case .missedChange, .wrongChange: .watches
            case .lateExpiryReport: .expiries
            case .needlessDoubt: .failedWrites
            case .lateWrite: .lateWrites
            case .overtakenWaiter: .lockOrder
            case .needlessRefusal: .memory
            case .lateChange: .promptChanges
            case .lateHandoff, .abandonedLock: .lockHandoffs
            case .wrongSubscriberCount: .subscriberCounts
            case .wrongStore: .stores
            case .unfinishedDrain: .drains
            case .wrongCommand: .commands
            case .untouchedKeyChanged, .laterWriteUndone, .lostWriteNotRestored, .wrongRepairReport: .repairs
            case .endlessCopy: .copies
            case .missingCall: .copiedCalls
            }
        }
    }

    package let symptom: Symptom
    package let text: String
    /// The faults that had been injected until then.
    package let faults: Set<Fault>

    package var description: String { "\(symptom.promise.rawValue) (\(symptom)): \(text)" }
}

/// Collects the findings of one history, and counts how often each promise was checked.
final class Verdict {
    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    /// The first one of each symptom.
    private(set) var findings: [Finding] = []
    private(set) var checks: [Promise: Int] = [:]
    private var isClosed = false

    init(_ cluster: SimulatedCluster, _ ledger: FaultLedger) { (self.cluster, self.ledger) = (cluster, ledger) }

    func count(_ promise: Promise, times: Int = 1) { checks[promise, default: 0] += times }

    /// Versions have gone back, as they may after a rebuild with a wrong clock. The checkers order entries by their
    /// versions, so their later findings mean nothing. But the healed cluster must still serve all clients.
    func close() {
        cluster.log("versions have gone back, so only convergence is checked")
        isClosed = true
    }

    func has(_ symptom: Finding.Symptom) -> Bool { findings.contains { $0.symptom == symptom } }

    func report(_ symptom: Finding.Symptom, _ text: String) {
        if isClosed && symptom != .unhealed || has(symptom) { return }
        let finding = Finding(symptom: symptom, text: text, faults: Set(ledger.counts.keys))
        cluster.log("VIOLATION of \(finding)")
        findings.append(finding)
        cluster.steps.observer?(.finding(finding))
    }

    func report(_ symptom: Finding.Symptom, _ texts: [String]) {
        if !texts.isEmpty { report(symptom, texts.prefix(3).joined(separator: "; ")) }
    }
}
