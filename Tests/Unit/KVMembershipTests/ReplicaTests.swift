import KVCore
import KVMetadata
import KVShardMap
import Testing

@testable import KVMembership

/// The roles of n1's replica, and the views that it proposes in them.
@Suite struct ReplicaTests {
    private var known = ClusterState.ofN1()
    private var replica = Replica(shard: 1)
    private let all = ["n1", "n2", "n3"]

    init() { known.pass(1000, heard: ["n2": [], "n3": []]) }

    private var proposal: ShardView? {
        if case .change(let next) = ViewRules(replica, known).decision { next } else { nil }
    }

    @Test mutating func theViewDecidesTheRole() {
        var joining = ShardView.make(3, ["n2", "n3"])
        joining.joining = [.first("n1")]
        replica.adopt(joining, known)
        #expect(replica.joiner?.progress == .waiting(until: .zero))
        replica.adopt(.make(4, ["n2", "n3", "n1"]), known)
        #expect(replica.member != nil && !replica.isFirstMember)
        replica.adopt(.make(5, all), known)
        #expect(replica.takeover?.since == 5 && replica.primary == nil)
        replica.completeTakeover()
        replica.adopt(.make(6, ["n2", "n3", "n1"]), known)
        replica.completeHandover(in: 5)
        #expect(replica.owesHandover)
        replica.adopt(.make(7, ["n2", "n3"]), known)
        #expect(replica.outsider?.copy == .kept && replica.outsider?.joinAt == known.now + 1000)
    }

    @Test func onlyTheMapCanSayThatAShardBelongsElsewhere() throws {
        var started = ClusterState(node: "n1", process: 1, times: ReplicationTimes(), now: .zero)
        #expect(ReplicaState(replica, started, isBeingDropped: false).isWaiting)
        let map = try ShardMap(numShards: 1, nodes: ["n2": NodeAddress(host: "n2", port: 1)], members: [1: ["n2"]])
        started.roster.take(map, revision: 1)
        #expect(!ReplicaState(replica, started, isBeingDropped: false).isWaiting)
    }

    @Test mutating func aCopyLeavesASourceThatWasDropped() {
        var sources: [String?] = []
        for (number, members): (UInt64, [String]) in [(3, ["n2", "n3"]), (4, ["n3", "n2"]), (5, ["n3"])] {
            var view = ShardView.make(number, members)
            view.joining = [.first("n1")]
            replica.adopt(view, known)
            if number == 3 { replica.joiner?.progress = .copying(source: "n2", id: 1) }
            sources.append(replica.source)
        }
        #expect(sources == ["n2", "n2", nil])
    }

    /// R18
    @Test mutating func aRaisedLevelCountsAfterACommit() throws {
        replica.adopt(.make(2, all, durable: false), known)
        known.isDurable = true
        #expect(!ReplicaState(replica, known, isBeingDropped: false).role.isPrimary)
        let raised = try #require(proposal)
        replica.adopt(raised, known)
        #expect(raised.flushQuorum == 2 && raised.durableCopies == 0 && proposal == nil)
        replica.hasSeenCommit = true
        let confirmed = try #require(proposal)
        replica.adopt(confirmed, known)
        #expect(confirmed.durableCopies == 2 && !confirmed.awaitsCommit)
    }

    /// R18
    @Test mutating func aDroppedMemberIsAHolderUntilTheNextCommit() throws {
        known.isDurable = true
        replica.adopt(.make(2, all), known)
        known.restart("n3")
        let smaller = try #require(proposal)
        replica.adopt(smaller, known)
        #expect(smaller.members.count == 2 && smaller.holders.map(\.replica.node) == all && proposal == nil)
        replica.hasSeenCommit = true
        #expect(proposal == nil)
        known.pass(500, heard: ["n2": [], "n3": []])
        #expect(proposal?.holders.map(\.replica.node) == ["n1", "n2"] && proposal?.durableCopies == 2)
    }

    @Test(arguments: [[1, 1, 1], [2, 1, 2], [1, 2, 2], [3, 1, 2], [3, 3, 3], [5, 2, 4]])
    func aCommitNeedsAllDisksButOne(membersMinimumAndFlushes row: [Int]) {
        var view = ShardView.make(2, (1...row[0]).map { "n\($0)" })
        view.minMembers = row[1]
        #expect(view.flushQuorum == row[2])
    }

    /// It must not answer reads of a replication log that it has not opened, while a joining replica hangs.
    @Test func theWinnerOfARecoveryWaitsForNoTailEvenIfItSkipsItsView() {
        var view = ShardView.make(5, ["n2"]).restarted(by: .first("n1", joined: 6), at: .none, leavesGap: false)
        (view.number, view.joining) = (7, [.first("n2", joined: 7)])
        var winner = Replica(shard: 1)
        winner.adopt(view, ClusterState.ofN1())
        #expect(winner.primary != nil)
    }
}
