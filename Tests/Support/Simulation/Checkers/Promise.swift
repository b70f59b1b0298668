/// The promises of docs/concepts/consistency.md.
///
/// The injected faults decide which promises apply (`FaultLedger`, `ClockLedger`), never a server's report. Some bugs
/// only make a caller wait, and faults would excuse that, so several checkers call the healed cluster. A suite named
/// `…StoryTests` is a scripted history, where random ones do not check the promise. These are the checkers:
/// - Linearizability: `History` for Gets, Sets, Deletes and Redis' GET and EXEC; `CallHistory` for counters;
///   `RedisDataCaller` for the other Redis commands.
/// - Durability: `DiskChecker` and `HolderChecker` at each answer; `ShardChecker` at each recovery.
/// - Recovery: `ConvergenceChecker`, with one host lost; `ShardChecker`, if a shard waits for an operator.
/// - Clocks: `ShardChecker` for deadlines, `History` for answers, `ProgressChecker` for request ids.
/// - Progress, membership: `ProgressChecker`, `CommitChecker`.
/// - Isolation: `Intruders` and `RedisCallers` for permissions; `Checkers` for call ids.
/// - Convergence: `ConvergenceChecker`, which reads every key before it writes.
/// - No silent loss: `ShardChecker`.
/// - A node that stalls for a third of its time counts as healthy: `ProgressChecker`: such stalls excuse nothing.
/// - A node that is dropped loses nothing: `ShardChecker`, at its return.
/// - A lone member waits up to 3 s before another node joins it, and so do some recoveries: `LeaseChecker` and
///   `FailoverStoryTests` for the lower limit; `WaitChecker` for the upper one.
/// - A shard with one member refuses writes, and answers only committed values while it reaches the registry:
///   `DiskChecker`, `HolderChecker`, `History`; `LeaseChecker`.
/// - A disk that returns after a rollback saves the lost writes, and `status` reports the loss: `ShardChecker` for the
///   saved writes and for false alarms; `RepairStoryTests` for the report.
/// - Request ids work again after a crash of all members: `ProgressChecker`, from 20 s later.
/// - Only a member that is out of memory makes its shard refuse Sets, and a node stays out of a shard that does not
///   fit: `MemoryChecker`; `test_unfit_nodes.py` for a smaller node.
/// - A write survives while one replica lives: `ShardChecker`: only a recovery may lose it.
/// - A write takes effect once: `VersionChecker` for Sets, `CallHistory` for counters, `RedisDataCaller` for commands.
/// - A different write with a used id is refused: `SimulatedCalls.reuseID`.
/// - Versions grow, also across a loss and a rebuild: `VersionChecker`; `CallHistory` for a lock's tokens.
/// - Conditions and transactions are atomic: `History`; the audits of `SimulatedCalls`; `ShardChecker` after a crash.
/// - A transaction with a refused step writes nothing: `CallHistory` for a counter's limit; the audits for an
///   overdraft.
/// - Expired and deleted values do not come back, and a stale node does not answer: `History`, `ShardChecker`,
///   `LeaseChecker`.
/// - A scan has each lasting key, and only committed values: `SimulatedCalls.scan`; `SimulatedCalls.list` gives
///   `History` each value and each missing key as a read; the checkers of durability get each value.
/// - A watch reports only committed writes, deletes and expiries: `SimulatedWatcher`: each change must be that of an
///   entry, and is a read for `History` and the checkers of durability.
/// - Its versions never decrease, it reaches the newest state, and it drops no delete: `SimulatedWatcher`, whose copy
///   must have the existing values when they are called complete, and equal the shards before any probe writes;
///   `ChangeChecker`.
/// - It repeats a change only after a failover or a move, or if it is far behind: `ChangeChecker`, for one key.
/// - A watch restarts only after a minute, a loss, or a lack of memory: `SimulatedWatcher`, from the last time at which
///   a request showed it to be up to date.
/// - It reports an expiry at once, or for a prefix within seconds: `ExpiryChecker`, when all replicas serve again.
/// - A lock has one owner, and growing tokens: `CallHistory`.
/// - Waiters get it in the order of their tickets: `LockOrderChecker`; `LockHandoffChecker`.
/// - A waiter that has given up does not get it: `AbandonedLockChecker`.
/// - A failed write has not happened: `History`, `CallHistory`, and the Redis callers.
/// - A failover alone leaves no write in doubt: `DoubtChecker`.
/// - No write is executed more than 5 s after its timeout: `LateWriteChecker`; `LateWriteStoryTests` for the queues of
///   takeovers and locks.
/// - `contents` has every write that returned before it began: `SimulatedCalls.list`.
/// - A repair changes only what was lost: `RepairModel`.
/// - A silent node is left out only if two of the last members answer: `ShardChecker`.
/// - A backup is a snapshot of each shard; versions grow across a restore: `ShardChecker`; `SimulatedBackups`.
/// - A rollback ends at an earlier point of the history, and `status` reports it or half a transaction: `ShardChecker`.
/// - A value never expires early, and late only by the delay of its copy or by a stop: `ShardChecker`; `History`, with
///   the limits of `ClockLedger`.
/// - A wrong clock on a client only costs a round trip: `History`; `ConvergenceChecker`.
/// - `status` names a wrong clock, or `no_agreed_time`. Deadlines are corrected, and barred ids work within 30 s:
///   `ClockStoryTests`.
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
