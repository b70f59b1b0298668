import KVCore
import KVRegistry
import Testing

@testable import KVMembership

/// R2, P4
@Suite struct ProposalsTests {
    private var proposals = Proposals()

    private mutating func resign(from shards: Int...) {
        for shard in shards { _ = proposals.add(.make(3, ["n2", "n3"]), of: shard, replacing: 7, resigns: true) }
    }

    private mutating func fail(isInDoubt: Bool) {
        _ = proposals.end(.failure(RegistryError(.unavailable, "away", isInDoubt: isInDoubt)), now: .zero)
    }

    @Test mutating func aResignationLastsUntilItHasFailedOrItsViewIsAdopted() {
        resign(from: 1, 2)
        _ = proposals.end(.success([.conflict(nil), .written(revision: 8)]), now: .zero)
        #expect(!proposals.isResigning(from: 1) && proposals.isResigning(from: 2) && !proposals.isBusy)
        proposals.viewChanged(2)
        #expect(!proposals.isResigning(from: 2))
    }

    @Test mutating func aBatchStaysInFlightUntilTheLastSliceOfItsOutcomes() {
        resign(from: 1, 2, 3)
        let first = proposals.end(.success([.conflict(nil), .conflict(nil)]), now: .zero).map(\.0)
        #expect(first == [1, 2] && !proposals.isInFlight(2))
        #expect(proposals.isBusy && proposals.isInFlight(3) && proposals.isResigning(from: 3))
        let last = proposals.end(.success([.conflict(nil)]), now: .zero).map(\.0)
        #expect(last == [3] && !proposals.isBusy)
    }

    @Test mutating func aLostAnswerLeavesTheProposalOpenThroughLaterFailures() {
        resign(from: 1)
        fail(isInDoubt: false)
        #expect(!proposals.isResigning(from: 1) && proposals.isPausing(at: .zero + 99))
        for isInDoubt in [true, false] {
            resign(from: 1)
            fail(isInDoubt: isInDoubt)
            #expect(proposals.isInDoubt(1) && proposals.isResigning(from: 1))
        }
        proposals.viewChanged(1)
        #expect(!proposals.isInDoubt(1) && !proposals.isResigning(from: 1))
    }
}
