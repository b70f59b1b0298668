import KVCore
import KVShardMap
import Testing

@testable import KVMembership

/// R7, as n1 sees it.
@Suite struct LeasesTests {
    private var known = ClusterState.ofN1()
    private var leases = Leases()

    private mutating func grant(from name: String) {
        let (process, now) = (known.roster.incarnation(of: name), known.now)
        known.grants.receive(.init(fresh: 1000, valid: 1000), from: name, process: process, requestedAt: now)
    }

    private mutating func renew() -> [Set<Int>: MonotonicTime] {
        Dictionary(uniqueKeysWithValues: leases.renew(known).map { ($0.shards, $0.end) })
    }

    @Test mutating func shardsWithTheSameReplicasShareALease() {
        leases.assign(1, to: .init(grantors: [.first("n2"), .first("n3")]))
        leases.assign(2, to: .init(grantors: [.first("n3", joined: 7), .first("n2")]))
        leases.assign(3, to: .init(grantors: [.first("n2")]))
        grant(from: "n2")
        #expect(renew() == [[1, 2]: .zero, [3]: known.now + 940])
        grant(from: "n3")
        #expect(renew() == [[1, 2]: known.now + 940])
        #expect(renew() == [:])

        leases.assign(1, to: nil)
        leases.assign(2, to: .init(grantors: [.first("n2")]))
        #expect(renew() == [[2, 3]: known.now + 940])
    }
}
