import KVCore
import KVShardMap
import Testing

@testable import KVMembership

/// R7, P1, P2
@Suite struct LeaseGrantsTests {
    private var grants = LeaseGrants()
    private let start = MonotonicTime.zero + 5000
    private let terms = LeaseGrants.Terms(fresh: 400, valid: 3000)
    private let equalTerms = LeaseGrants.Terms(fresh: 1000, valid: 1000)
    private let others: [String: UInt64] = ["n2": 2, "n3": 3]

    @Test mutating func aGrantorRemembersTheLatestEndsOfEachProcess() {
        grants.give(equalTerms, to: 2, now: start)
        grants.give(terms, to: 2, now: start + 200)
        grants.give(terms, to: 12, now: start + 500)
        #expect(grants.ends(givenTo: 2) == .init(fresh: start + 1000, valid: start + 3200))
        #expect(grants.ends(givenTo: 3) == .init())
    }

    /// The validity shrinks when the two nodes begin to share a shard whose minimum is one member.
    @Test(arguments: [nil, Ablation.longestGrant]) func shorterTermsEndNoEarlierGrant(without rule: Ablation?) {
        var grants = LeaseGrants(disabled: rule.map { [$0] } ?? [])
        grants.give(terms, to: 2, now: start)
        grants.give(LeaseGrants.Terms(fresh: 400, valid: 1000), to: 2, now: start + 200)
        let validity: UInt64 = rule == nil ? 3000 : 1200
        #expect(grants.ends(givenTo: 2).valid == start + validity)
    }

    @Test mutating func aLeaseEndsWithTheEarliestGrantOfTheReplicasOwnProcesses() {
        grants.receive(equalTerms, from: "n2", process: 2, requestedAt: start)
        #expect(grants.leaseEnd(from: others) == .zero && grants.leaseEnd(from: [:]) == .max)
        grants.receive(equalTerms, from: "n3", process: 3, requestedAt: start + 100)
        #expect(grants.leaseEnd(from: others) == start + 940)
        grants.receive(equalTerms, from: "n3", process: 13, requestedAt: start + 200)
        #expect(grants.leaseEnd(from: others) == .zero)
    }

    @Test mutating func allGrantsMustBeValidAndAllButOneFresh() {
        grants.receive(terms, from: "n3", process: 3, requestedAt: start)
        #expect(grants.leaseEnd(from: ["n3": 3]) == start + 2820)
        for (elapsed, end) in [(0, 376), (1000, 1376), (2800, 2820)] as [(UInt64, UInt64)] {
            grants.receive(terms, from: "n2", process: 2, requestedAt: start + elapsed)
            #expect(grants.leaseEnd(from: others) == start + end)
        }
    }
}
