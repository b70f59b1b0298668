internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVMetadata
internal import KVNode
internal import KVRedisKeys
import KVReplica
internal import KVShardMap
internal import KVWire

/// Checks one shard against the entries that its primaries have appended, and the answers that they have given:
/// - Whenever a primary opens a view, its copy is the shard after one entry, and no deadline has moved forward. After a
///   recovery it may be an inconsistent copy instead, if the view reports that and no better copy is left.
/// - So is the copy of each new member, and each copy on a disk that claims an exact position.
/// - A new member refuses the calls that its replication log has forgotten, and would execute no other call again.
/// - A durable shard loses a write that a caller has seen only if an operator has run `recover`.
/// - A durable shard resumes without a silent member only if two of its last members run, or an operator says so.
/// - Any shard loses such a write only in a recovery that reports it, and only if no copy is left that must have it.
final class ShardChecker {
    /// A caller has been told of an entry: its writer, or a reader.
    private struct Acknowledgement {
        var version: Version
        /// Each recovery after this replication log must keep the entry.
        var logStart: UInt64
        var isRead: Bool
        var instant: UInt64
    }

    /// What was true when the views of a recovery were written.
    private struct Circumstances {
        var reported = ReportedLoss.nothing
        var copies: [Holders.Copy] = []
        /// The cluster is durable, and no operator has accepted a loss.
        var forbidsLoss = false
        var isTolerated = false
        var rollback: Rollback?
    }

    private struct Recovery {
        var logStart: UInt64
        var circumstances: Circumstances
        /// The greatest version before it.
        var oldTip: Version
        var root: Version
        var isInconsistent: Bool
        var noOp: Version?
        /// Its index in the cluster's losses.
        var loss: Int?
    }

    private let shard: Int
    private unowned let cluster: SimulatedCluster
    private let ledger: FaultLedger
    private let verdict: Verdict
    private let disks: DiskChecker
    private var tree = LogTree()
    private var holders = Holders()
    var holderChecker = HolderChecker()
    private var leases = LeaseChecker()
    private var views: [UInt64: ShardView] = [:]
    private var newestView: ShardView?
    /// The members of the last view that has accepted writes, and those that have become members since.
    private var lastMembers: [ShardView.Replica] = []
    /// The processes of members whose disks an operator has abandoned in a rebuild of the registry.
    private var abandonedMembers: Set<UInt64> = []
    /// The newest replication log that a primary has opened.
    private var openStream: UInt64 = 0
    /// When the youngest process started that has ever been a member. Earlier values may have come from its disk.
    private var lastStart: UInt64 = 0
    private var pending = Circumstances()
    private var recoveries: [Recovery] = []
    /// The rebuilds of the registry before which a snapshot had replaced the only disk with the newest views.
    private var rebuildRollbacks: [Rollback] = []
    /// The entries of the views that a rebuild did not know. No caller may be told of them.
    private var forgottenVersions: Set<Version> = []
    /// An operator has run `recover` for this shard.
    private var isGivenUp = false
    /// The last entry that each process has appended.
    private var lastEntries: [UInt64: Version] = [:]
    private var acknowledgements: [Version: Acknowledgement] = [:]
    private var answeredCalls: Set<LogTree.Call> = []
    /// The nodes that have sent a receipt for each entry.
    private var receipts: [Version: Set<String>] = [:]
    /// The recoveries, by kind.
    private(set) var counts: [String: Int] = [:]

    init(shard: Int, _ cluster: SimulatedCluster, _ ledger: FaultLedger, _ verdict: Verdict, _ disks: DiskChecker) {
        (self.shard, self.cluster, self.ledger, self.verdict, self.disks) = (shard, cluster, ledger, verdict, disks)
    }

    private func fail(_ symptom: Finding.Symptom, _ text: String) { verdict.report(symptom, "shard \(shard) \(text)") }

    /// The time up to which values may have expired.
    private var expiryTime: UInt64 { ledger.promisesDeadlines && !verdict.has(.earlyExpiry) ? cluster.now : .max - 1 }

    // MARK: Views

    func note(_ view: ShardView, by author: UInt64?) {
        if let old = newestView, view.logStart != old.logStart {
            if pending.reported > .nothing, !pending.forbidsLoss { cluster.noteSupersededRecovery(of: shard) }
            pending.reported = max(pending.reported, view.reportedLoss)
            pending.copies = holders.copies(in: cluster)
            pending.forbidsLoss = ledger.isDurable && !isGivenUp
            pending.isTolerated = ledger.promisesDurability
            if let name = author.flatMap(cluster.living)?.name ?? view.primary?.node, pending.rollback == nil {
                pending.rollback = Rollback(
                    after: old,
                    by: name,
                    from: view.primary?.node,
                    heard: heardMembers,
                    holderChecker,
                    cluster,
                    ledger
                )
            }
            if pending.forbidsLoss, old.durableCopies > 0 { checkSilentMembers(of: old) }
            if mustRecover { verdict.count(.recovery) }
        }
        if let old = newestView {
            leases.note(view, after: old, by: author, in: cluster)
            for member in view.members where old.joining.contains(member) { checkCopy(of: member) }
        }
        for member in view.members { lastStart = max(lastStart, cluster.starts[member.process] ?? 0) }
        if view.loss?.kind == .savedWrites, ledger.rolledBackDisks.isEmpty, ledger.isTolerated {
            fail(
                .falseAlarm,
                "reports that \(view.loss?.source ?? "") has saved lost writes, but no disk was rolled back"
            )
        }
        (views[view.number], newestView) = (view, view)
        let earlier = view.lastWritable == view.number ? [] : lastMembers.filter { view.member($0.node) == nil }
        lastMembers = earlier + view.members
        holders.note(view, of: shard, isOpen: view.logStart == openStream, in: cluster)
        holderChecker.note(view)
        checkHolders()
        checkLeases()
    }

    /// The last members that may have answered a recovery: they run, or a process has started on their machines since.
    private var heardMembers: [String] {
        lastMembers.filter { cluster.lastProcesses[$0.node] != $0.process || cluster.living($0.process) != nil }.map(
            \.node
        )
    }

    private func checkSilentMembers(of view: ShardView) {
        let heard = heardMembers
        let silent = view.members.filter { !abandonedMembers.contains($0.process) && !heard.contains($0.node) }
        guard !silent.isEmpty, view.lastWritable > 0 else { return }
        verdict.count(.noSilentLoss)
        if heard.count < 2 { fail(.unaskedLoss, "resumes without \(silent.map(\.node)), on the word of \(heard)") }
    }

    /// Whether the shard must resume by itself although this node stays silent: two of its last members have intact
    /// disks.
    func mustRecover(without node: String) -> Bool {
        let others = lastMembers.filter { $0.node != node && !ledger.harmedDisks.contains($0.node) }
        return mustRecover && (others.count >= 2 || !lastMembers.contains { $0.node == node })
    }

    func checkLeases() {
        if let text = leases.violation(of: shard, log: tree, in: cluster) { fail(.staleLease, text) }
    }

    private func checkHolders() {
        guard let text = holderChecker.violation(in: cluster) else { return }
        // A view cannot claim copies of a write that a snapshot has cost. `checkSaved` covers that loss.
        let rollbacks = ([pending] + recoveries.map(\.circumstances)).compactMap(\.rollback) + rebuildRollbacks
        if !rollbacks.contains(where: { $0.explains(lossOf: holderChecker.newestTold) }) { fail(.tooFewHolders, text) }
    }

    func note(_ map: ShardMap) { if let newestView { holders.note(wanted: map.members(of: shard), newestView) } }

    /// A rebuild of the registry is about to write this view.
    func noteRebuild(_ view: ShardView) {
        guard let old = newestView else { return }
        if let name = view.primary?.node,
            let rollback = Rollback(
                after: old,
                by: name,
                from: name,
                heard: heardMembers,
                holderChecker,
                cluster,
                ledger
            )
        {
            rebuildRollbacks.append(rollback)
        }
        holders.noteRebuild(view, after: old, in: cluster)
        forgetViews(after: view.number)
    }

    /// The cluster never accepts this node's disk again (R19), so its members have nothing left to say. They count as
    /// restarted with an empty disk, and every write must still survive.
    func noteAbandonedDisk(of node: String) {
        abandonedMembers.formUnion(lastMembers.filter { $0.node == node }.map(\.process))
    }

    /// A clock that was far ahead may have numbered views of which no process and no disk is left. A rebuild cannot
    /// exceed those numbers. It need not either, if the views have neither acknowledged nor lost a write.
    private func forgetViews(after number: UInt64) {
        let later = recoveries.filter { $0.logStart > number }
        guard tree.tip.view > number, newestAcknowledged.view <= number, !ledger.wrongClocks.isEmpty,
            lastEntries.allSatisfy({ $0.value.view <= number || cluster.living($0.key) == nil }),
            cluster.disks.values.allSatisfy({ holderChecker.position(of: $0).view <= number }),
            later.allSatisfy({ keepsAcknowledgedWrites(of: $0.oldTip, in: $0.root) })
        else { return }
        forgottenVersions.formUnion(tree.removeEntries(afterView: number))
        recoveries.removeLast(later.count)
        openStream = tree.entries[tree.tip]?.logStart ?? 0
        for (version, write) in acknowledgements where write.logStart > number {
            acknowledgements[version]?.logStart = openStream
        }
    }

    /// An operator has accepted a loss, and has declared the copies of these nodes lost.
    func giveUp(_ nodes: [String], isByName: Bool = false) {
        isGivenUp = true
        for node in nodes { holders.giveUp(node, isByName: isByName) }
    }

    /// Whether the shard must resume by itself once the nodes with intact disks run.
    var mustRecover: Bool { ledger.promisesDurability && !isGivenUp }

    func noteWaitForOperator() {
        if mustRecover { fail(.needlessWait, "waits for an operator; lost disks: \(ledger.harmedDisks.sorted())") }
    }

    // MARK: Copies

    private func checkCopy(of member: ShardView.Replica) {
        guard let node = cluster.living(member.process)?.node, let position = node.loggedPosition(of: shard),
            let values = node.observedValues(of: shard)
        else { return }
        checkCopy(values, at: position, on: member.node)
        if !position.isInconsistent { checkCalls(of: node, named: member.node) }
        // Each replica lowers a cutoff that only a wrong clock explains.
        guard ledger.wrongClocks.isEmpty, !position.isInconsistent, let entry = tree.entries[position.version] else {
            return
        }
        let cutoff = node.observedReplica(of: shard).callCutoff
        guard cutoff < entry.lastingCutoff else { return }
        fail(.lowCallCutoff, "has the call cutoff \(entry.callCutoff), but its new member \(member.node) has \(cutoff)")
    }

    /// A new member has copied the whole deduplication table (S5). A replica that has already ended has no last entry.
    private func checkCalls(of node: Node, named name: String) {
        let calls = tree.recentCalls(through: node.observedReplica(of: shard).last)
        if calls.isEmpty { return }
        verdict.count(.copiedCalls)
        let missing = node.newCalls(among: calls, of: shard)
        guard let call = missing.first else { return }
        fail(.missingCall, "has a new member \(name) that lacks \(missing.count) of \(calls.count) calls: \(call)")
    }

    /// A consistent copy is the shard after the entry at its position (R10).
    func checkCopy(_ values: [ObservedRecord], at position: CopyPosition, on place: String) {
        guard !position.isInconsistent, let entry = tree.entries[position.version] else { return }
        guard let copy = tree.state(of: values) else {
            return fail(.wrongCopy, "has a value on \(place) that no entry wrote")
        }
        let keys = tree.differences(of: copy, from: entry.state, now: expiryTime)
        if keys.isEmpty { return }
        fail(.wrongCopy, "differs on \(place) from its history at \(position.version.place) in \(tree.names(of: keys))")
    }

    /// A backup has the shard after one entry, and each write that was acknowledged before it began. A stale one may
    /// have any values that were written. No backup has published messages.
    func checkBackup(_ values: [ShardValue], begunAt begin: UInt64, isStale: Bool) {
        if values.contains(where: { $0.key.withUnsafeBytes(RecordGroup.init(ofRecord:))?.kind == .message }) {
            fail(.wrongCopy, "has a backup with a published message")
        }
        guard let copy = tree.state(of: values) else { return fail(.wrongCopy, "has a backup that no entries wrote") }
        if isStale || tree.tip.isNone { return }
        guard let entry = tree.newestEntry(with: copy, now: expiryTime, hasMessages: false) else {
            return fail(.wrongCopy, "has a backup that shows it after no entry")
        }
        let missing = acknowledgements.values.filter { $0.instant < begin && $0.version > entry }
        guard let write = missing.min(by: { $0.version < $1.version }) else { return }
        fail(.wrongCopy, "has a backup that lacks \(describe(write))")
    }

    var liveBytes: Int { tree.liveBytes }

    /// The newest version that a response has shown to be committed.
    var newestAcknowledged: Version { holderChecker.newestTold }

    /// The watched keys in which a watcher's copy differs from the shard after its newest entry.
    func differences(of copy: [[UInt8]: Version], where isWatched: ([UInt8]) -> Bool) -> [String] {
        guard let tip = tree.entries[tree.tip] else { return [] }
        var state = tip.state
        for (index, key) in tree.keys.enumerated() where isWatched(key) { state[index] = copy[key] ?? .none }
        return tree.names(of: tree.differences(of: state, from: tip.state, now: expiryTime))
    }

    /// Whether an entry has made exactly this change.
    func hasEntry(for change: WatchResponse.Change) -> Bool {
        guard let key = tree.index(of: change.key, writtenBy: change.version) else { return false }
        guard let value = tree.value(writtenTo: key, by: change.version) else { return change.deleted }
        return !change.deleted && value.summary == Contents.summary(of: change.value)
            && (value.ttlMilliseconds == 0) == (change.ttlMillisecondsRemaining == 0)
    }

    /// The values that never expire, that a caller had been told of before this instant, and that are unchanged since.
    func settledValues(before instant: UInt64) -> [(key: [UInt8], version: Version)] {
        guard let tip = tree.entries[tree.tip] else { return [] }
        return tree.keys.indices.map { (key: tree.keys[$0], version: tree.lasting($0, in: tip.state)) }
            .filter { acknowledgements[$0.version]?.instant ?? .max < instant }
    }

    // MARK: Entries

    func willBeginView(logStart: UInt64, after last: Version, values: [ObservedRecord], on node: String) {
        guard let copy = tree.state(of: values) else {
            return fail(.wrongCopy, "has a value on \(node) that no entry wrote")
        }
        for value in values where value.ttlMilliseconds != 0 { checkDeadline(of: value, on: node) }
        guard tree.entries[last] != nil else { return begin(logStart, at: last, with: copy, on: node) }
        checkCopy(values, at: CopyPosition(version: last), on: node)
    }

    private func checkDeadline(of record: ObservedRecord, on node: String) {
        guard ledger.promisesDeadlines, let value = tree.value(of: record) else { return }
        if !ledger.wrongClocks.isEmpty { verdict.count(.clocks) }
        let end = cluster.now + UInt64(max(0, record.ttlMilliseconds))
        let earliest = max(value.earliestEnd, earliestEndInMemory(of: value) ?? 0)
        guard end < earliest else { return }
        fail(.earlyExpiry, "ends \(String(decoding: record.key, as: UTF8.self)) \(earliest - end) ms early on \(node)")
    }

    /// A deadline that has never been read from a disk does not depend on wall clocks. Its time to live has shrunk at
    /// most at the pace of the fastest steady clock, and by some rounding. Returns nil for other deadlines.
    private func earliestEndInMemory(of value: LogTree.Value) -> UInt64? {
        guard value.ttlMilliseconds > 0, !cluster.hasDisks || value.writtenAt > lastStart else { return nil }
        let used = (cluster.now - value.writtenAt) * fastestPace / 1000 + 5
        return cluster.now + value.ttlMilliseconds - min(value.ttlMilliseconds, used)
    }

    private func begin(_ logStart: UInt64, at root: Version, with copy: LogTree.State, on node: String) {
        let (oldTip, prefix) = (tree.tip, tree.newestEntry(with: copy, now: expiryTime))
        let mayBeInconsistent =
            pending.reported >= .inconsistentCopy && !pending.forbidsLoss && holders.isCatchingUp(node, in: cluster)
        tree.addRoot(root, logStart: logStart, state: copy, after: prefix, mayBeInconsistent: mayBeInconsistent)
        guard logStart > openStream else { return }
        if !oldTip.isNone {
            cluster.log("shard \(shard) goes on from \(prefix?.place ?? "an inconsistent copy"), of \(oldTip.place)")
            if prefix == nil { checkInconsistentCopy(on: node, logStart: logStart) }
            recoveries.append(
                Recovery(
                    logStart: logStart,
                    circumstances: pending,
                    oldTip: oldTip,
                    root: root,
                    isInconsistent: prefix == nil
                )
            )
            counts["reporting \(pending.reported)", default: 0] += 1
        }
        openStream = logStart
        guard let view = newestView, view.logStart == logStart else { return }
        pending = Circumstances()
        holders.note(view, of: shard, isOpen: true, in: cluster)
    }

    private func checkInconsistentCopy(on node: String, logStart: UInt64) {
        let subject = "is no prefix of its replication log after the recovery of view \(logStart)"
        guard pending.reported >= .inconsistentCopy else {
            return fail(.unreportedLoss, "\(subject), and does not report it")
        }
        if pending.forbidsLoss { return fail(.unaskedLoss, "\(subject), and no operator has accepted that") }
        guard holders.isCatchingUp(node, in: cluster) || ledger.harmedDisks.contains(node) else {
            return fail(.avoidableLoss, "\(subject), though \(node) was not catching up")
        }
        let until = holders.lastMemberships[node] ?? 0
        let better = pending.copies.first {
            $0.node != node && $0.isComplete && !$0.mayBeInconsistent && $0.until > until
        }
        if let better { fail(.avoidableLoss, "\(subject), though \(better.node) has a newer exact copy") }
    }

    /// The milliseconds that the fastest monotonic clock counts in a second, but at least 1,000.
    private var fastestPace: UInt64 { cluster.clocks.values.reduce(1000) { max($0, $1.pace) } }

    func didAppend(_ entry: ObservedEntry, by process: UInt64) {
        let maxDrift = (cluster.now - cluster.awake) * (fastestPace - 1000) / 1000
        if let fault = tree.append(entry, now: cluster.now, maxDrift: maxDrift) {
            return fail(.wrongCopy, "has an entry that \(fault)")
        }
        lastEntries[process] = entry.version
        guard entry.isNoOp, let recovery = recoveries.last, recovery.noOp == nil,
            tree.entries[entry.version]?.logStart == recovery.logStart
        else { return }
        recoveries[recoveries.count - 1].noOp = entry.version
        let remains = remains(after: recovery, noOp: entry.version)
        recoveries[recoveries.count - 1].loss = cluster.noteRecovery(of: shard, remains: remains)
        // If this recovery reports a loss, it may return to the older copy that an earlier one had left out.
        let isLossless = recovery.circumstances.reported == .nothing
        for recovery in recoveries where recovery.circumstances.forbidsLoss {
            guard recovery.circumstances.rollback == nil || isLossless && isUndone(recovery, by: entry.version)
            else { continue }
            if let loss = recovery.loss { cluster.requireInvisible(loss: loss) }
        }
    }

    /// Whether a later recovery has brought back all acknowledged writes that this one had lost. That is right only if
    /// no caller has seen the loss.
    private func isUndone(_ recovery: Recovery, by noOp: Version) -> Bool {
        guard let undone = recovery.noOp, !tree.contains(undone, in: tree.branch(to: noOp)) else { return false }
        return keepsAcknowledgedWrites(of: recovery.oldTip, in: noOp)
    }

    /// Whether each acknowledged write in the branch of `old` is also in that of `new`.
    private func keepsAcknowledgedWrites(of old: Version, in new: Version) -> Bool {
        let (before, now) = (tree.branch(to: old), tree.branch(to: new))
        return acknowledgements.keys.allSatisfy { !tree.contains($0, in: before) || tree.contains($0, in: now) }
    }

    /// The keys that a recovery has changed, or whose last writes it has undone, with their values after it.
    private func remains(after recovery: Recovery, noOp: Version) -> Loss.Remains {
        guard let old = tree.entries[recovery.oldTip], let new = tree.entries[noOp] else { return .all }
        let changed = tree.branch(to: recovery.oldTip).versions.symmetricDifference(tree.branch(to: noOp).versions)
        // A reported loss also takes the values that are about to expire.
        let now = recovery.circumstances.reported > .nothing ? 0 : expiryTime
        let keys = Set(changed.flatMap { tree.entries[$0]!.keys })
            .union(tree.differences(of: new.state, from: old.state, now: now))
        if keys.isEmpty { return .all }
        let values = keys.map { (tree.keys[$0], tree.value(of: $0, new.state[$0])) }
        return .exactly(Dictionary(uniqueKeysWithValues: values), isInconsistent: recovery.isInconsistent)
    }

    // MARK: Answers

    /// A process has answered a call. The first answer is that of a primary that has executed it, or has its entry.
    func noteAnswer(to call: LogTree.Call, by process: UInt64) {
        guard var versions = tree.versionsOfCalls[call], answeredCalls.insert(call).inserted else { return }
        if versions.count > 1 {
            let branch = tree.branch(to: lastEntries[process] ?? .none)
            versions = versions.filter(branch.versions.contains)
        }
        if let version = versions.max() { noteAnswer(with: version) }
    }

    func hasEntry(of call: LogTree.Call) -> Bool { tree.versionsOfCalls[call] != nil }

    func isEntry(_ version: Version, of call: LogTree.Call) -> Bool {
        tree.versionsOfCalls[call]?.contains(version) == true
    }

    /// A write is acknowledged when all followers of a view have sent a receipt.
    func note(_ receipt: Receipt, by node: String) {
        guard !receipt.version.isNone, receipts[receipt.version, default: []].insert(node).inserted,
            let view = views[receipt.view], receipts[receipt.version] == Set(view.members.dropFirst().map(\.node))
        else { return }
        noteAnswer(with: receipt.version)
    }

    /// The records of the Redis port's feeds are not always those of their versions' entries.
    func noteRead(of key: [UInt8], at version: Version) {
        guard tree.index(of: key, writtenBy: version) != nil || forgottenVersions.contains(version) else { return }
        noteAnswer(with: version, isRead: true)
    }

    func noteAbsence(of key: [UInt8]) { holderChecker.noteAbsence(after: tree.lastRemoval(of: key)) }

    func noteAnswer(with version: Version, isRead: Bool = false) {
        if forgottenVersions.contains(version) { fail(.lostWrite, "shows \(version.place), which a rebuild has lost") }
        guard let entry = tree.entries[version], let key = entry.keys.first else { return }
        holderChecker.noteAnswer(with: version)
        checkHolders()
        if let known = acknowledgements[version], isRead || !known.isRead { return }
        // Below `durable`, and after an accepted loss, a lone survivor shows values that only it has.
        if isRead, !ledger.isDurable || isGivenUp { return }
        acknowledgements[version] = Acknowledgement(
            version: version,
            logStart: acknowledgements[version]?.logStart ?? streamThatShows(version, writtenIn: entry.logStart),
            isRead: isRead,
            instant: cluster.instant()
        )
        guard !isGivenUp, let tip = tree.entries[tree.tip], tree.lasting(key, in: tip.state) == version else { return }
        disks.check(tree.keys[key], at: version, isRead: isRead)
    }

    /// The replication log from which callers first learn of an entry. A recovery may leave out a write in doubt, and
    /// the next one bring it back from another disk if nothing was committed between them. No caller can tell.
    private func streamThatShows(_ version: Version, writtenIn logStart: UInt64) -> UInt64 {
        logStart < openStream && tree.contains(version, in: tree.branch(to: tree.tip)) ? openStream : logStart
    }

    // MARK: The end

    /// Call it when no more writes come.
    /// - Parameter contents: a member's values that never expire, or nil if not all replicas serve.
    func finish(contents: [[UInt8]: Version]?) {
        var kept = acknowledgements.values.sorted { $0.version < $1.version }
        for recovery in recoveries {
            let (branch, circumstances) = (tree.branch(to: recovery.noOp ?? recovery.root), recovery.circumstances)
            verdict.count(circumstances.forbidsLoss && circumstances.isTolerated ? .durability : .noSilentLoss)
            kept.removeAll { write in
                guard write.logStart < recovery.logStart, !tree.contains(write.version, in: branch) else {
                    return false
                }
                if !recovery.isInconsistent, tree.wasRemoved(write.version, before: recovery.root) { return true }
                guard let (symptom, reason) = objection(toLossOf: write, circumstances) else { return true }
                if let rollback = circumstances.rollback, rollback.explains(lossOf: write.version) {
                    checkSaved(write, by: rollback.absentHolders(of: write.version, in: cluster), after: recovery)
                } else {
                    fail(symptom, "loses \(describe(write)) in the recovery of view \(recovery.logStart), \(reason)")
                }
                return true
            }
        }
        guard let contents, let last = tree.entries[tree.tip] else { return }
        let branch = tree.branch(to: tree.tip)
        if let lost = kept.first(where: { !tree.contains($0.version, in: branch) }) {
            fail(.wrongCopy, "loses \(describe(lost)) without a recovery")
        }
        let keys = tree.keys.indices.filter { contents[tree.keys[$0]] ?? .none != tree.lasting($0, in: last.state) }
        if !keys.isEmpty { fail(.wrongCopy, "differs in the end from its history in \(tree.names(of: keys))") }
    }

    /// A snapshot has cost a write. The nodes that were absent with it must have saved its values,
    /// unless later writes have replaced those.
    private func checkSaved(_ write: Acknowledgement, by nodes: [String], after recovery: Recovery) {
        guard let state = tree.entries[recovery.oldTip]?.state else { return }
        let keys = (tree.entries[write.version]?.keys ?? []).filter { state[$0] == write.version }
        for node in nodes {
            verdict.count(.noSilentLoss)
            let saved = (try? cluster.keysQuarantined(on: node)) ?? []
            if keys.allSatisfy({ saved.contains(String(decoding: tree.keys[$0], as: UTF8.self)) }) { continue }
            fail(.unsavedWrite, "loses \(describe(write)) to a snapshot, and \(node) does not save it")
        }
    }

    private func objection(toLossOf write: Acknowledgement, _ circumstances: Circumstances) -> (
        Finding.Symptom, String
    )? {
        if circumstances.forbidsLoss {
            let symptom: Finding.Symptom = circumstances.isTolerated ? .lostWrite : .unaskedLoss
            return (write.isRead ? .undoneRead : symptom, "and no operator has accepted that")
        }
        // A durable write is on the disks of all members but one.
        let copies = circumstances.copies.filter { $0.until > write.instant }
        if copies.contains(where: \.isComplete) || ledger.isDurable && copies.count > 1 {
            return (write.isRead ? .undoneRead : .avoidableLoss, "though the copies of \(copies.map(\.node)) are left")
        }
        if circumstances.reported > (ledger.isDurable ? .recentWrites : .nothing) { return nil }
        return (write.isRead ? .undoneRead : .unreportedLoss, "and does not report it")
    }

    private func describe(_ write: Acknowledgement) -> String {
        let keys = tree.names(of: tree.entries[write.version]?.keys ?? [])
        return "the \(ledger.isDurable ? "durable " : "")write \(write.version.place) of \(keys) "
            + "(\(write.isRead ? "read" : "acknowledged") at \(write.instant / 1000 - cluster.beginning))"
    }
}
