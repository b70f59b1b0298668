internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVNode
internal import KVSharding
internal import KVWire

/// Checks one shard against the entries that its primaries have appended, and the answers that they have given:
/// - Whenever a primary opens a view, its copy is the shard after one entry. After a recovery it may be a mixed copy
///   instead, if the view reports that and no better copy is left.
/// - An acknowledged write is lost only in a recovery that reports it, and only if no copy is left that must have it.
final class ShardChecker {
    private struct Acknowledgement {
        var version: Version
        var stream: UInt64
        var isDurable: Bool
        var instant: UInt64
    }

    /// What was true when the views of a recovery were written.
    private struct Circumstances {
        var reported = ReportedLoss.nothing
        var copies: [Holders.Copy] = []
        /// The shard is durable, and has waited long enough to go on without absent nodes.
        var hasWaited = false
    }

    private struct Recovery {
        var stream: UInt64
        var circumstances: Circumstances
        /// The greatest version before it.
        var oldTip: Version
        var root: Version
        var isMixed: Bool
        var opening: Version?
    }

    private let shard: Int
    private unowned let cluster: SimulatedCluster
    private var tree = StreamTree()
    private var holders = Holders()
    private var views: [UInt64: ShardView] = [:]
    private var newestView: (view: ShardView, writtenAt: UInt64)?
    /// The newest stream that a primary has opened.
    private var openStream: UInt64 = 0
    private var pending = Circumstances()
    private var recoveries: [Recovery] = []
    /// The last entry that each process has appended.
    private var lastEntries: [UInt64: Version] = [:]
    private var acknowledgements: [Acknowledgement] = []
    private var answeredCalls: Set<StreamTree.Call> = []
    /// The nodes that have sent a receipt for each entry.
    private var receipts: [Version: Set<String>] = [:]
    private var failures: [String] = []
    /// The recoveries, by kind.
    private(set) var counts: [String: Int] = [:]

    init(shard: Int, _ cluster: SimulatedCluster) {
        self.shard = shard
        self.cluster = cluster
    }

    private func fail(_ text: String) {
        cluster.log("VIOLATION: shard \(shard) \(text)")
        failures.append("shard \(shard) \(text)")
    }

    // MARK: Views

    func note(_ view: ShardView) {
        if let (old, writtenAt) = newestView, view.streamStart != old.streamStart {
            pending.reported = max(pending.reported, view.reportedLoss)
            pending.copies = holders.copies(in: cluster)
            // A node's clock may be 2 % fast.
            let hasWaited = cluster.now >= writtenAt + cluster.times.absence * 97 / 100
            if old.durableWrites != .onRequest, hasWaited { pending.hasWaited = true }
        }
        views[view.number] = view
        newestView = (view, cluster.now)
        holders.note(view, of: shard, isOpen: view.streamStart == openStream, in: cluster)
    }

    func note(_ map: ShardMap) {
        if let view = newestView?.view { holders.note(wanted: map.members(of: shard), view) }
    }

    func giveUp(_ node: String) { holders.giveUp(node) }

    // MARK: Entries

    func willOpen(stream: UInt64, after last: Version, values: [ObservedRecord], on node: String) {
        guard let copy = tree.state(of: values) else { return fail("has a value on \(node) that no entry wrote") }
        guard let entry = tree.entries[last] else { return begin(stream, at: last, with: copy, on: node) }
        let keys = tree.differences(of: copy, from: entry.state, now: cluster.now)
        if !keys.isEmpty { fail("differs on \(node) from its stream at \(last.place) in \(tree.names(of: keys))") }
    }

    private func begin(_ stream: UInt64, at root: Version, with copy: StreamTree.State, on node: String) {
        let (oldTip, prefix) = (tree.tip, tree.newestEntry(with: copy, now: cluster.now))
        tree.addRoot(root, stream: stream, state: copy, after: prefix)
        guard stream > openStream else { return }
        if !oldTip.isNone {
            cluster.log("shard \(shard) goes on from \(prefix?.place ?? "a mixed copy"), of \(oldTip.place)")
            if prefix == nil { checkMixedCopy(on: node, stream: stream) }
            recoveries.append(
                Recovery(stream: stream, circumstances: pending, oldTip: oldTip, root: root, isMixed: prefix == nil)
            )
            counts["reporting \(pending.reported)", default: 0] += 1
            if pending.hasWaited { counts["after waiting for absent nodes", default: 0] += 1 }
        }
        openStream = stream
        guard let view = newestView?.view, view.streamStart == stream else { return }
        pending = Circumstances()
        holders.note(view, of: shard, isOpen: true, in: cluster)
    }

    private func checkMixedCopy(on node: String, stream: UInt64) {
        let subject = "is no prefix of its stream after the recovery of view \(stream)"
        guard pending.reported >= .mixedCopy else { return fail("\(subject), and does not report it") }
        guard holders.isCatchingUp(node, in: cluster) else {
            return fail("\(subject), though \(node) was not catching up")
        }
        let until = holders.lastMemberships[node] ?? 0
        let better = pending.copies.first { $0.node != node && $0.hasAllLevels && !$0.mayBeMixed && $0.until > until }
        if let better, !pending.hasWaited { fail("\(subject), though \(better.node) has a newer exact copy") }
    }

    func didAppend(_ entry: ObservedEntry, by process: UInt64) {
        if let fault = tree.append(entry, now: cluster.now) { return fail("has an entry that \(fault)") }
        lastEntries[process] = entry.version
        guard entry.isOpening, let recovery = recoveries.last, recovery.opening == nil,
            tree.entries[entry.version]?.stream == recovery.stream
        else { return }
        recoveries[recoveries.count - 1].opening = entry.version
        cluster.noteRecovery(of: shard, remains: remains(after: recovery, opening: entry.version))
    }

    /// The keys that a recovery has changed, or whose last writes it has undone, with their values after it.
    private func remains(after recovery: Recovery, opening: Version) -> Loss.Remains {
        guard let old = tree.entries[recovery.oldTip], let new = tree.entries[opening] else { return .all }
        let changed = tree.branch(to: recovery.oldTip).versions.symmetricDifference(tree.branch(to: opening).versions)
        let keys = Set(changed.flatMap { tree.entries[$0]!.keys })
            .union(tree.differences(of: new.state, from: old.state, now: cluster.now))
        if keys.isEmpty { return .all }
        let values = keys.map { (tree.keys[$0], tree.value(of: $0, new.state[$0])) }
        return .exactly(Dictionary(uniqueKeysWithValues: values), isMixed: recovery.isMixed)
    }

    // MARK: Answers

    /// A process has answered a call. The first answer is that of a primary that has executed it, or has its entry.
    func noteAnswer(to call: StreamTree.Call, by process: UInt64) {
        guard var versions = tree.versionsOfCalls[call], answeredCalls.insert(call).inserted else { return }
        if versions.count > 1 {
            let branch = tree.branch(to: lastEntries[process] ?? .none)
            versions = versions.filter(branch.versions.contains)
        }
        if let version = versions.max() { noteAnswer(with: version) }
    }

    func noteAnswer(with version: Version) {
        guard let entry = tree.entries[version], !entry.keys.isEmpty else { return }
        // If the cluster's level has changed since the write was executed, the lower one counts.
        let isDurable = cluster.durableSince ?? .max < entry.time
        acknowledgements.append(
            Acknowledgement(version: version, stream: entry.stream, isDurable: isDurable, instant: cluster.instant())
        )
    }

    /// S10: a write is acknowledged when all followers of a view have sent a receipt.
    func note(_ receipt: Receipt, by node: String) {
        guard !receipt.version.isNone, receipts[receipt.version, default: []].insert(node).inserted,
            let view = views[receipt.view], receipts[receipt.version] == Set(view.members.dropFirst().map(\.node))
        else { return }
        noteAnswer(with: receipt.version)
    }

    // MARK: The verdict

    /// The first thing that is wrong. Call it when all replicas serve, and no more writes come.
    /// - Parameter contents: a member's values that never expire.
    func firstFailure(contents: [[UInt8]: Version]?) -> String? {
        var kept = acknowledgements
        for recovery in recoveries {
            let branch = tree.branch(to: recovery.opening ?? recovery.root)
            kept.removeAll { write in
                guard write.stream < recovery.stream, !has(write, branch) else { return false }
                if let objection = objection(toLossOf: write, recovery.circumstances) {
                    fail("loses \(describe(write)) in the recovery of view \(recovery.stream), \(objection)")
                }
                return true
            }
        }
        guard let contents, let last = tree.entries[tree.tip] else { return failures.first }
        let branch = tree.branch(to: tree.tip)
        if let lost = kept.first(where: { !has($0, branch) }) { fail("loses \(describe(lost)) without a recovery") }
        let keys = tree.keys.indices.filter { contents[tree.keys[$0]] ?? .none != tree.lasting($0, in: last.state) }
        if !keys.isEmpty { fail("differs in the end from its stream in \(tree.names(of: keys))") }
        return failures.first
    }

    private func objection(toLossOf write: Acknowledgement, _ circumstances: Circumstances) -> String? {
        let copy = circumstances.copies.first { copy in
            copy.until > write.instant && (write.isDurable || copy.hasAllLevels && !circumstances.hasWaited)
        }
        if let copy { return "though \(copy.node) has it \(copy.hasAllLevels ? "with all writes" : "on its disk")" }
        let isReported = circumstances.reported > (write.isDurable ? .recentWrites : .nothing)
        return isReported ? nil : "and does not report it"
    }

    private func has(_ write: Acknowledgement, _ branch: StreamTree.Branch) -> Bool {
        tree.contains(write.version, in: branch)
    }

    private func describe(_ write: Acknowledgement) -> String {
        let version = write.version
        let keys = tree.names(of: tree.entries[version]?.keys ?? [])
        return "the \(write.isDurable ? "durable " : "")write \(version.place) of \(keys) "
            + "(acknowledged at \(write.instant / 1000 - SimulatedCluster.beginning))"
    }
}
