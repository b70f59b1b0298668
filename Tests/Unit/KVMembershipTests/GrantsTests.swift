import KVCore
import KVSharding
import Testing

@testable import KVMembership

/// R7
@Suite struct GrantsTests {
    private var grants = Grants(times: ReplicationTimes())
    private let start = MonotonicTime.zero + 5000

    @Test mutating func aGrantHoldsForALeaseAndForOneProcess() {
        grants.give(to: 2, now: start)
        grants.give(to: 12, now: start + 500)
        let valid = [999, 1000].map { grants.isValid(for: .first("n2"), at: start + $0) }
        #expect(valid == [true, false] && !grants.isValid(for: .first("n3"), at: start))
    }

    @Test mutating func aLeaseEndsWithTheEarliestGrantOfTheReplicasOwnProcesses() {
        let others: [String: UInt64] = ["n2": 2, "n3": 3]
        grants.receive(from: "n2", process: 2, requestedAt: start, now: start + 300)
        #expect(grants.leaseEnd(from: others) == .zero && grants.leaseEnd(from: [:]) == .max)
        grants.receive(from: "n3", process: 3, requestedAt: start + 100, now: start + 300)
        #expect(grants.leaseEnd(from: others) == start + 940)
        grants.receive(from: "n3", process: 13, requestedAt: start + 200, now: start + 300)
        #expect(grants.leaseEnd(from: others) == .zero)
    }
}
