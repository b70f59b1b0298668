package import KVCore
import KVMembership
package import KVStorage

/// The steps that remain until a node's copy of a shard matches an in-sync replica (rule R9 of
/// docs/internals/replication.md). This state is kept with the records when the replica is dropped, so that the next
/// replica can resume. The first copy of a shard is a catch-up that starts empty.
///
/// A joining replica receives all new entries. Each time it joins, it has therefore missed only the changes since
/// `version`, and fetches those before it resumes the older steps. The size of this state is independent of the size of
/// the shard.
///
/// Tables track the newest version of each segment, so the time of that added pass depends on the number of changes. It
/// is at most one scan of the shard, which must fit between two drops. If the replica lacks some records of a page of
/// summaries, it asks for that page again, without those that it has.
///
/// A key from a dropped tail is compared unless the replica has since stored a newer record. An older record proves
/// nothing: it may be from an earlier dropped tail, if the later entry was a renewal that did not apply to that record.
///
/// A node keeps no tombstones when it loads its disk, so a watcher that is a second behind would have to restart (W3).
/// If the member still has some of those tombstones, the replica copies them, and takes over the member's tombstone
/// purge version.
package struct CatchUp: Sendable {
    package enum Step: Sendable {
        case fetch(CopyPass)
        /// Finds the buckets in which a record may be wrong.
        case compareDigests
        /// Marks the old records of those buckets as suspects. A pass over the buckets then confirms or replaces them.
        case markSuspects(BucketSet, from: ScanCursor)
        /// Removes the suspects that the source did not have.
        case removeSuspects(from: ScanCursor)
    }

    /// Once this many steps are pending, a rejoining replica extends the newest pass instead of adding another.
    private static let maxSteps = 4

    /// The catch-up point: the records and the steps cover all changes up to it, if `isExact` is set.
    var version: Version
    /// Whether `version` is reliable. If not, any record may be wrong or missing, and only a comparison can tell.
    private(set) var isExact: Bool
    /// The keys and versions of the writes that were unreplicated when a replica was dropped, and that no page has
    /// settled since. The shard may never have committed them.
    var tailSuspects: [[UInt8]: Version] = [:]
    /// Whether the copy has expiry times that came from the disk.
    package private(set) var hasDiskDeadlines: Bool
    /// Whether the copy may lack tombstones up to `version`, beside those that its tombstone purge version covers.
    package var mayLackTombstones = false
    /// An upper bound on the start times of all calls applied to the copy, in wall-clock milliseconds, or nil if it is
    /// unknown. If the shard is recovered from the copy, a call that began later cannot be a retry of one of them (S5).
    package var callCeiling: UInt64?

    /// The stack of pending steps. The last element runs next.
    package private(set) var steps: [Step] = []
    /// Whether the steps cover every change that the current replica has not received as a log entry.
    private(set) var hasBegun = false
    /// The newest tombstone that a source or this replica may have removed during the catch-up.
    private(set) var purgeVersion = Version.none
    /// Whether a pass has brought all tombstones above `purgeVersion`.
    private(set) var hasAllTombstones = false
    private let isFromDisk: Bool

    /// Starts from a copy that was loaded from disk. `version` is the version of the copy's newest entry.
    package init(version: Version, hasDiskDeadlines: Bool) {
        self.version = version
        self.hasDiskDeadlines = hasDiskDeadlines
        isExact = false
        isFromDisk = true
    }

    /// Starts from a copy that is in memory.
    init(version: Version, isExact: Bool) {
        self.version = version
        self.isExact = isExact
        hasDiskDeadlines = false
        isFromDisk = false
    }

    /// The catch-up of a replica that starts empty, and must fetch all records.
    static var fromNothing: CatchUp {
        var catchUp = CatchUp(version: .none, isExact: true)
        catchUp.steps = [.fetch(CopyPass(.all))]
        catchUp.hasBegun = true
        return catchUp
    }

    /// Whether the copy may have records that the shard has since deleted or replaced.
    var hasOldRecords: Bool {
        !hasBegun || !isExact
            || steps.contains { step in
                guard case .fetch(let pass) = step else { return true }
                return pass.records != .all && pass.records != .tombstones
            }
    }

    // MARK: Joining and leaving

    /// Adds the pass that fetches what the node has missed, unless this replica has already done so.
    /// - Parameter logStart: the view of the shard's last recovery, which may have undone replicated entries.
    mutating func begin(logStart: UInt64) {
        if hasBegun { return }
        hasBegun = true
        if version.view < logStart { isExact = false }
        if !steps.isEmpty { RareBranch.copyResumed.reach() }
        if !steps.isEmpty, version.view < logStart { RareBranch.copyResumedAfterRecovery.reach() }
        var pass = CopyPass(.changes(since: version))
        if case .fetch(let newest)? = steps.last, case .changes(let since) = newest.records,
            !newest.hasPages || steps.count >= Self.maxSteps
        {
            steps.removeLast()
            pass = CopyPass(
                .changes(since: min(since, version)),
                comparesFirst: newest.hasPages || newest.comparesFirst
            )
        }
        steps.append(.fetch(pass))
    }

    /// Records that the replica was dropped. Replicated entries count as progress: only a recovery can undo them.
    mutating func interrupt(replicated: Version) {
        if hasBegun { version = replicated }
        hasBegun = false
    }

    // MARK: Steps

    /// Returns the next step, or nil if the records are complete.
    mutating func nextStep(for store: ShardStore) -> Step? {
        if steps.isEmpty { plan(for: store) }
        return steps.last
    }

    private mutating func plan(for store: ShardStore) {
        guard isExact else {
            steps.append(.compareDigests)
            return
        }
        planComparison(BucketSet(bits: []), in: store)
        // A node keeps no tombstones when it loads its disk, but a watcher that is a few seconds behind needs them.
        if steps.isEmpty, isFromDisk, !hasAllTombstones, store.purgeVersion > purgeVersion || mayLackTombstones {
            steps.append(.fetch(CopyPass(.tombstones)))
        }
    }

    /// Plans the comparison of these buckets, and of those with the remaining `tailSuspects`.
    private mutating func planComparison(_ buckets: BucketSet, in store: ShardStore) {
        var buckets = buckets
        for (key, version) in tailSuspects {
            // Only a newer record clears a key. An older one may be from an earlier lost tail, because a renewal does
            // not apply to a wrong value. A key without a record may have had a wrong tombstone.
            let storedVersion: Version? = store.withRecord(key, \.version)
            if let storedVersion, storedVersion > version { continue }
            key.withUnsafeBytes { store.addBucket(of: $0, to: &buckets) }
        }
        tailSuspects = [:]
        if !buckets.isEmpty { steps.append(.markSuspects(buckets, from: .start)) }
    }

    /// Records the buckets whose digests differ from the source's, and plans their repair.
    mutating func noteDifferences(_ buckets: BucketSet, in store: ShardStore) {
        let currentStep = steps.popLast()
        guard case .compareDigests? = currentStep else { preconditionFailure("the next step is a comparison") }
        isExact = true
        planComparison(buckets, in: store)
    }

    /// Records that one slice of a scan over the local records is done.
    /// - Parameter next: where the scan continues, or nil if it is complete.
    mutating func noteSlice(next: ScanCursor?) {
        let currentStep = steps.removeLast()
        switch (currentStep, next) {
        case (.markSuspects(let buckets, _), let next?): steps.append(.markSuspects(buckets, from: next))
        case (.markSuspects(let buckets, _), nil):
            steps.append(.fetch(CopyPass(.buckets(buckets), comparesFirst: true)))
        case (.removeSuspects, let next?): steps.append(.removeSuspects(from: next))
        case (.removeSuspects, nil): hasDiskDeadlines = false
        default: preconditionFailure("the next step scans the replica's own records")
        }
    }

    /// Records that a page has been merged.
    /// - Parameters:
    ///   - pass: the pass after that page.
    ///   - purgeVersion: the source's tombstone purge version.
    mutating func notePage(of pass: CopyPass, purgeVersion: Version, detectsPurge: Bool) {
        let currentStep = steps.popLast()
        guard case .fetch? = currentStep else { preconditionFailure("the next step is a pass") }
        notePurge(through: purgeVersion)
        if case .changes(let since) = pass.records, purgeVersion > since, isExact, detectsPurge {
            RareBranch.catchUpPointIsPurged.reach()
            if !steps.isEmpty { RareBranch.copyResumedAfterPurge.reach() }
            isExact = false
        }
        guard pass.isComplete else {
            steps.append(.fetch(pass))
            return
        }
        if case .buckets = pass.records { steps.append(.removeSuspects(from: .start)) }
        if pass.records == .tombstones { hasAllTombstones = true }
    }

    mutating func notePurge(through version: Version) { purgeVersion = max(purgeVersion, version) }
}
