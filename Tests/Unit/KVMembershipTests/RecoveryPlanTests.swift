import KVCore
import KVMetadata
import KVShardMap
import Testing

@testable import KVMembership

/// R10. Unless a test says otherwise, n1, n2 and n3 have crashed as members of view 5, and are back with their disks.
@Suite struct RecoveryPlanTests {
    private var known = ClusterState.ofN1()
    private let all = ["n1", "n2", "n3"]

    private func at(_ view: UInt64, _ count: UInt32, inconsistent: Bool = false, intact: Bool = false) -> CopyReport {
        let position = CopyPosition(version: Version(view: view, count: count), isInconsistent: inconsistent)
        let copy = CopyState(position: position)
        return CopyReport(incarnation: 0, intactSince: intact ? 0 : .max, copy: copy)
    }

    private func plan(_ view: ShardView, _ reports: [String: CopyReport], without nodes: Set<String> = [])
        -> RecoveryPlan
    {
        RecoveryPlan(view, of: 1, reports: reports, writeOffs: .init(nodes: nodes), known)
    }

    /// The winner and the loss, or the awaited nodes.
    private func outcome(_ plan: RecoveryPlan) -> String {
        if !plan.awaited.isEmpty {
            return "\(plan.mayLeaveOutAwaited ? "briefly waits" : "waits") \(plan.awaited.listed)"
        }
        if !plan.missingDisks.isEmpty { return "misses \(plan.missingDisks.listed)" }
        return [plan.winner?.node, plan.winner?.loss?.rawValue].compactMap(\.self).joined(separator: " ")
    }

    @Test mutating func theGreatestPositionWinsAndTheMapBreaksTies() {
        known.restart("n1", "n2", "n3")
        let longest = plan(.make(5, all), ["n1": at(5, 7), "n2": at(4, 90), "n3": at(5, 8)])
        #expect(outcome(longest) == "n3" && !longest.leavesGap)
        #expect(outcome(plan(.make(5, all), ["n1": at(5, 7), "n2": at(5, 8), "n3": at(5, 8)])) == "n2")
    }

    @Test mutating func onlyAnIntactCopyVouchesForWritesThatAreNotDurable() {
        known.restart("n1", "n2", "n3")
        let view = ShardView.make(5, all, durable: false)
        #expect(outcome(plan(view, ["n1": at(5, 7), "n2": at(5, 8), "n3": at(5, 6)])) == "n2 recentWrites")
        #expect(outcome(plan(view, ["n1": at(5, 7), "n2": at(5, 8), "n3": at(5, 6, intact: true)])) == "n2")
    }

    @Test mutating func twoOfThreeSufficeOnlyForDurableWrites() {
        known.restart("n1", "n2")
        let reports = ["n1": at(5, 7), "n2": at(5, 8)]
        #expect(outcome(plan(.make(5, all), reports)) == "briefly waits n3" && !plan(.make(5, all), reports).leavesGap)
        #expect(outcome(plan(.make(5, all, durable: false), reports)) == "waits n3")
        #expect(outcome(plan(.make(5, all), ["n1": at(5, 7), "n2": at(0, 0, inconsistent: true)])) == "waits n3")
    }

    /// The disk of n1 may be a snapshot, or may have lost its last flush. Only n2 could tell.
    @Test mutating func aSilentNodeIsLeftOutOnlyIfTwoOfTheLastMembersReport() {
        known.restart("n1", "n3")
        let duringRestart = ShardView.make(6, ["n1", "n2"], former: ["n3": 6])
        #expect(outcome(plan(duringRestart, ["n1": at(6, 7), "n3": at(5, 9)])) == "waits n2")
        #expect(outcome(plan(duringRestart, ["n1": at(6, 7, intact: true), "n3": at(5, 9)])) == "waits n2")
        #expect(outcome(plan(duringRestart, ["n1": at(6, 7), "n3": at(5, 9)], without: ["n2"])) == "n1")
        known.restart("n2", hasDisk: false)
        #expect(outcome(plan(duringRestart, ["n1": at(6, 7), "n2": at(0, 0), "n3": at(5, 9)])) == "n1")
    }

    /// P5: n3 was dropped just before the crash, and is no former replica, because the map no longer wants it.
    @Test mutating func aDroppedProcessMayReadUntilItAnswersOrTheViewCommits() {
        known.restart("n1", "n2")
        var view = ShardView.make(6, ["n1", "n2"])
        view.dropped = [.first("n3")]
        let reports = ["n1": at(5, 7), "n2": at(5, 8)]
        #expect(outcome(plan(view, reports)) == "n2" && plan(view, reports).leavesOutGrantee)
        #expect(!plan(view, reports.merging(["n3": at(5, 7)]) { $1 }).leavesOutGrantee)
        view.noteCommit()
        #expect(!plan(view, reports).leavesOutGrantee)
    }

    @Test mutating func aLoneMemberIsLeftOutOnlyByNodesThatCanCommit() {
        known.restart("n1", "n2")
        let (view, reports) = (
            ShardView.make(6, ["n3"], former: ["n1": 5, "n2": 6]), ["n1": at(4, 9), "n2": at(5, 1)]
        )
        #expect(outcome(plan(view, reports)) == "waits n3", "n1 has missed the last writes, and confirms nothing")
        let together = plan(.make(6, ["n3"], former: ["n1": 6, "n2": 6]), reports)
        #expect(outcome(together) == "briefly waits n3" && together.leavesOutReader)
        #expect(outcome(plan(view, ["n2": at(5, 1)], without: ["n1"])) == "waits n3")
        let logged = ShardView.make(6, ["n3"], former: ["n1": 5, "n2": 6], durable: false)
        #expect(outcome(plan(logged, reports)) == "waits n3")
        #expect(outcome(plan(view, reports, without: ["n3"])) == "n2")
        #expect(outcome(plan(view, ["n1": at(4, 9)], without: ["n2", "n3"])) == "n1 olderCopy")
    }

    /// n3 has created the shard alone, and is lost before n1 and n2 have finished their first catch-up.
    @Test mutating func aShardThatNeverAcceptedWritesResumesFromAnEmptyCopy() {
        known.restart("n1", "n2")
        let empty = at(0, 0, inconsistent: true)
        let reports = ["n1": empty, "n2": empty]
        var view = ShardView.make(6, ["n3"])
        #expect(outcome(plan(view, reports)) == "waits n3", "an earlier view has accepted writes")
        view.lastWritable = 0
        #expect(outcome(plan(view, reports)) == "briefly waits n3")
        #expect(outcome(plan(view, reports, without: ["n3"])) == "n1")
        let ahead = ["n1": empty, "n2": at(9, 4, inconsistent: true)]
        #expect(outcome(plan(view, ahead)) == "waits n3", "the registry may have lost views")
    }

    /// n3 has created the shard alone, and has logged its no-op entry. One of the two joiners is lost.
    @Test mutating func aShardThatNeverAcceptedWritesResumesFromItsOnlyMember() {
        known.restart("n1", "n3")
        var view = ShardView.make(6, ["n3"])
        view.joining = [.first("n1"), .first("n2")]
        let reports = ["n1": at(0, 0, inconsistent: true), "n3": at(6, 1)]
        #expect(outcome(plan(view, reports)) == "waits n2", "an earlier view has accepted writes")
        view.lastWritable = 0
        #expect(outcome(plan(view, reports)) == "briefly waits n2")
        let ahead = reports.merging(["n3": at(9, 4)]) { $1 }
        #expect(outcome(plan(view, ahead)) == "waits n2", "the registry may have lost views")
    }

    /// Such a shard has been recovered from the copy of n1, which has crashed before it could begin the new log.
    @Test mutating func aShardThatNeverAcceptedWritesResumesAgain() {
        known.restart("n1", "n2")
        let empty = at(0, 0, inconsistent: true)
        var first = ShardView.make(6, ["n3"], former: ["n3": 7])
        first.lastWritable = 0
        var member = ShardView.Replica.first("n1")
        member.joined = 7
        var view = first.restarted(by: member, at: .none, leavesGap: false)
        #expect(view.holders.count == 2)
        #expect(outcome(plan(view, ["n1": empty, "n2": empty], without: ["n3"])) == "n1")
        view.lastWritable = 6
        #expect(outcome(plan(view, ["n1": empty, "n2": empty], without: ["n3"])) == "n1 everything")
    }

    @Test mutating func aFormerReplicaIsAwaitedWhileItMayHaveMore() {
        known.restart("n1", "n2")
        let view = ShardView.make(5, ["n1", "n2"], former: ["n3": 5], durable: false)
        #expect(outcome(plan(view, ["n1": at(4, 7), "n2": at(4, 8)])) == "waits n3")
        #expect(outcome(plan(view, ["n1": at(5, 1), "n2": at(4, 8)])) == "n1 recentWrites")
    }

    @Test mutating func anInconsistentCopyWinsOnlyIfNoExactOneHasAllWrites() {
        known.restart("n1", "n2")
        let reports = ["n1": at(5, 9, inconsistent: true), "n2": at(5, 3, intact: true)]
        let vouched = ShardView.make(6, ["n3"], former: ["n1": 6, "n2": 6])
        #expect(outcome(plan(vouched, reports, without: ["n3"])) == "n2")
        let older = ShardView.make(7, ["n3"], former: ["n1": 7, "n2": 6])
        #expect(outcome(plan(older, reports, without: ["n3"])) == "n1 mixedCopy")
    }

    @Test mutating func aFormerMembersMissingVolumeIsAwaitedWhileItMayHaveMore() {
        known.restart("n1", "n2", hasDisk: false)
        var view = ShardView.make(7, ["n3"], former: ["n1": 5, "n2": 6])
        (view.lastWritable, view.minMembers, view.durableCopies) = (7, 1, 1)
        #expect(outcome(plan(view, ["n1": at(0, 0), "n2": at(0, 0)], without: ["n3"])) == "misses n1 and n2")
        #expect(outcome(plan(view, ["n1": at(5, 2), "n2": at(0, 0)], without: ["n3"])) == "misses n2")
    }

    @Test mutating func missingVolumesAreAwaitedUnlessNothingIsLost() {
        known.restart("n1", "n2", hasDisk: false)
        known.restart("n3")
        let reports = ["n1": at(0, 0), "n2": at(0, 0), "n3": at(4, 2)]
        #expect(outcome(plan(.make(5, ["n1", "n2"], former: ["n3": 5]), reports)) == "misses n1 and n2")
        #expect(outcome(plan(.make(5, all), reports)) == "misses n1 and n2", "one disk of three proves nothing")
        let logged = ShardView.make(5, all, durable: false)
        #expect(outcome(plan(logged, reports)) == "misses n1 and n2", "they may have closed their logs")
        #expect(outcome(plan(logged, reports, without: ["n1", "n2"])) == "n3 recentWrites")
        #expect(outcome(plan(.make(5, ["n3"], former: ["n1": 5], durable: false), reports)) == "misses n1")
        #expect(outcome(plan(.make(5, ["n1", "n3"]), reports)) == "n3", "both of two members flush")
    }

    @Test mutating func aDiskFromBeforeTheReplicaJoinedVouchesForNothing() {
        known.restart("n1", "n2", "n3")
        var view = ShardView.make(9, all)
        view.members = all.map { .first($0, joined: 7) }
        #expect(outcome(plan(view, ["n1": at(5, 7), "n2": at(5, 8), "n3": at(5, 6)])) == "n2 olderCopy")
    }

    @Test mutating func anInconsistentHolderIsMissingOnlyIfItWasAheadOfTheWinner() {
        known.restart("n1", "n2")
        let view = ShardView.make(6, ["n3"], former: ["n1": 6, "n2": 6])
        #expect(outcome(plan(view, ["n1": at(5, 3, inconsistent: true), "n2": at(5, 3)])) == "briefly waits n3")
        #expect(outcome(plan(view, ["n1": at(5, 4, inconsistent: true), "n2": at(5, 3)])) == "waits n3")
    }

    @Test mutating func aFormerHolderIsNotMissingForACopyOfALaterView() {
        known.restart("n1")
        var view = ShardView.make(6, ["n1", "n2"], former: ["n3": 6])
        view.former[0].minPosition = Version.none
        #expect(outcome(plan(view, ["n1": at(5, 9)], without: ["n2", "n3"])) == "n1 olderCopy")
        #expect(outcome(plan(view, ["n1": at(6, 1)], without: ["n2", "n3"])) == "n1")
    }

    @Test mutating func anOperatorAcceptsOnlyTheLossThatWasShown() {
        known.restart("n1", "n2", "n3")
        var recovery = ShardRecovery(.make(5, all), of: 1, learnedAt: known.now, known)
        func report(_ copy: CopyReport, from name: String) {
            var copy = copy
            copy.incarnation = known.roster.incarnation(of: name)
            recovery.take(copy, from: name, now: known.now)
            _ = recovery.advance(known)
        }
        for name in all { report(name == "n1" ? at(5, 7) : at(0, 0, inconsistent: true), from: name) }
        #expect(recovery.decision(known) == nil && recovery.plan.incompleteDisks == ["n2", "n3"])
        recovery.writeOff(nil, known)
        #expect(recovery.decision(known)?.loss == .olderCopy && recovery.plan.leavesGap)
        report(at(0, 0, inconsistent: true), from: "n1")
        #expect(recovery.decision(known) == nil)
    }

    @Test mutating func theAbsentNodeGetsItsTime() {
        known.restart("n1", "n2")
        var recovery = ShardRecovery(.make(5, all), of: 1, learnedAt: known.now, known)
        #expect(recovery.advance(known) == ["n1", "n2"] && recovery.advance(known).isEmpty)
        for name in ["n1", "n2"] {
            var report = at(5, 7)
            report.incarnation = known.roster.incarnation(of: name)
            recovery.take(report, from: name, now: known.now)
        }
        var winners: [String?] = []
        for milliseconds: UInt64 in [0, 29_900, 100] {
            known.pass(milliseconds, heard: ["n2": []])
            _ = recovery.advance(known)
            winners.append(recovery.decision(known)?.node)
        }
        #expect(winners == [nil, nil, "n1"])
        known.restart("n2")
        #expect(recovery.advance(known) == ["n2"] && recovery.decision(known) == nil, "a new process is asked again")
    }
}
