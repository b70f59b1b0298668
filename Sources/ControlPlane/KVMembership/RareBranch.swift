import Synchronization

/// The branches of replication and recovery that only faults or much data lead to. The simulation prints how often its
/// histories have reached each one, and names those that they have not: its checkers say nothing about those.
package enum RareBranch: Int, Sendable, CaseIterable {
    // The replication log.
    case batchOfOtherView, joinerSkipsAhead, followerAskedAgain, entriesGathered, gatherTimesOut
    case retryOfUncommittedCall, callTooOld, noMemoryForEntry, viewLacksDisks, callCeilingInherited

    // Copies.
    case digestsCompared, catchUpPointIsPurged, suspectRecord, uncertainDeadlines, copyWaitsForDisk, noMemoryForCopy
    case copyResumed, copyResumedAfterRecovery, copyResumedAfterPurge, passRestarted, holderEvicts
    case copyEvicted, copyWaitsForMemory, diskCopyCarried, diskCopyGivenUp, diskCopyReloaded, writesSaved,
        savedWritesLost

    // Views.
    case dropByAgreement, waitForDroppedLease, recoveryWaitsForLease
    case proposalInDoubt, waitForBetterGroup, spareCopyKept, failedDiskLeaves, diskOnProbationJoins

    // Recovery.
    case recoveryWithoutSilentNode, formerReplicaWins, runningHolderWins, winnerPauses, lossNeedsOperator
    case recoveryFromOlderCopy, recoveryFromInconsistentCopy, damagedHolder, holderBelowMinPosition, copyAheadOfRegistry

    // Memory.
    case recordsCompacted, journalTrimmed, journalHasManyKeys, journalSkipsWrite, oldTombstonesRemoved
    case callsForgottenEarly, noWorkingMemory

    private final class Counter: Sendable { let value = Atomic(0) }

    private static let counters = allCases.map { _ in Counter() }

    @inline(never)
    package func reach() { Self.counters[rawValue].value.add(1, ordering: .relaxed) }

    /// How often the nodes of this process have reached the branch.
    package var count: Int { Self.counters[rawValue].value.load(ordering: .relaxed) }
}
