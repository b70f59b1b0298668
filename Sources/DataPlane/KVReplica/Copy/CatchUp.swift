package import KVCore
import KVMembership
package import KVStorage

/// What a node must still do until its records of a shard are those of a member (rule R9 of docs/replication.md). It
/// stays with the records when their replica is dropped, so the next replica resumes. A first copy is a catch-up from
/// nothing.
///
/// A joining replica receives all new entries. So each time that it joins, it has missed only the changes since
/// `version`, and fetches those before it goes on with its older steps. Its size does not depend on the shard's.
package struct CatchUp: Sendable {
    package enum Step: Sendable {
        case fetch(CopyPass)
        /// Finds the buckets in which a record may be wrong.
        case compareDigests
        /// Marks the old records of those buckets as suspects. A pass over the buckets then confirms or replaces them.
        case markSuspects(BucketSet, from: ScanCursor)
        /// Removes the suspects that the member has not had.
        case removeSuspects(from: ScanCursor)
    }

    /// From so many steps on, a replica that joins extends the newest pass instead of adding one.
    private static let maxSteps = 4

    /// The catch-up point: the records and the steps cover all changes up to it, if `isExact` is set.
    var version: Version
    /// If it is false, any record may be wrong or missing, and only a comparison can tell.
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

    /// The steps that are under way. The last one is next.
    package private(set) var steps: [Step] = []
    /// Whether the steps cover all that the present replica has not received as entries.
    private(set) var hasBegun = false
    /// The newest tombstone that a source or this replica may have removed during the catch-up.
    private(set) var purgeVersion = Version.none
    /// Whether a pass has brought all tombstones above `purgeVersion`.
    private(set) var hasAllTombstones = false
    private let isFromDisk: Bool

    /// For a copy from the disk, whose newest entry has this version.
    package init(version: Version, hasDiskDeadlines: Bool) {
        self.version = version
        self.hasDiskDeadlines = hasDiskDeadlines
        isExact = false
        isFromDisk = true
    }

    /// For a copy in memory.
    init(version: Version, isExact: Bool) {
        self.version = version
        self.isExact = isExact
        hasDiskDeadlines = false
        isFromDisk = false
    }

    /// For a replica that has begun empty.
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
        if exchange(&hasBegun, with: true) { return }
        if version.view < logStart { isExact = false }
        if !steps.isEmpty { RareBranch.copyResumed.reach() }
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

    /// Notes that the replica is dropped. Only a recovery can undo a replicated entry, so those count as progress.
    mutating func interrupt(replicated: Version) {
        if exchange(&hasBegun, with: false) { version = replicated }
    }

    // MARK: Steps

    /// Returns the next step, or nil if the records are complete.
    mutating func nextStep(for store: ShardStore) -> Step? {
        if steps.isEmpty { plan(for: store) }
        return steps.last
    }

    private mutating func plan(for store: ShardStore) {
        guard isExact else { return steps.append(.compareDigests) }
        suspect(BucketSet(bits: []), in: store)
        // A node keeps no tombstones when it loads its disk, but a watcher that is a few seconds behind needs them.
        if steps.isEmpty, isFromDisk, !hasAllTombstones, store.purgeVersion > purgeVersion || mayLackTombstones {
            steps.append(.fetch(CopyPass(.tombstones)))
        }
    }

    /// Plans the comparison of these buckets, and of those with the remaining `tailSuspects`.
    private mutating func suspect(_ buckets: BucketSet, in store: ShardStore) {
        var buckets = buckets
        for (key, version) in exchange(&tailSuspects, with: [:]) {
            // A key without a record may have had a wrong tombstone.
            guard store.withRecord(key, \.version) ?? version == version else { continue }
            key.withUnsafeBytes { store.addBucket(of: $0, to: &buckets) }
        }
        if !buckets.isEmpty { steps.append(.markSuspects(buckets, from: .start)) }
    }

    mutating func noteDifferences(_ buckets: BucketSet, in store: ShardStore) {
        guard case .compareDigests? = steps.popLast() else { preconditionFailure("the next step is a comparison") }
        isExact = true
        suspect(buckets, in: store)
    }

    /// - Parameter next: where the step's scan goes on, or nil if it has ended.
    mutating func noteSlice(next: ScanCursor?) {
        switch (steps.removeLast(), next) {
        case (.markSuspects(let buckets, _), let next?): steps.append(.markSuspects(buckets, from: next))
        case (.markSuspects(let buckets, _), nil):
            steps.append(.fetch(CopyPass(.buckets(buckets), comparesFirst: true)))
        case (.removeSuspects, let next?): steps.append(.removeSuspects(from: next))
        case (.removeSuspects, nil): hasDiskDeadlines = false
        default: preconditionFailure("the next step scans the replica's own records")
        }
    }

    /// Notes that a page is merged.
    /// - Parameters:
    ///   - pass: the pass after that page.
    ///   - purgeVersion: the source's tombstone purge version.
    mutating func notePage(of pass: CopyPass, purgeVersion: Version, detectsPurge: Bool) {
        guard case .fetch? = steps.popLast() else { preconditionFailure("the next step is a pass") }
        notePurge(through: purgeVersion)
        if case .changes(let since) = pass.records, purgeVersion > since, isExact, detectsPurge {
            RareBranch.catchUpPointIsPurged.reach()
            isExact = false
        }
        guard pass.isComplete else { return steps.append(.fetch(pass)) }
        if case .buckets = pass.records { steps.append(.removeSuspects(from: .start)) }
        if pass.records == .tombstones { hasAllTombstones = true }
    }

    mutating func notePurge(through version: Version) { purgeVersion = max(purgeVersion, version) }
}
