import KVCore
import KVMembership
import KVWire
import Testing

@testable import KVNode

/// The servers' side of the replicating client (S10 to S12).
@Suite struct WitnessTests {
    private let replicas = Replicas()
    private var n1: Server { replicas.n1 }
    private var n2: Server { replicas.n2 }
    private var n3: Server { replicas.n3 }

    private func isTaken(_ set: SetRequest, by server: Server) -> Bool? {
        server.submit(ReplicateSetRequest(set)).response?.isTaken
    }

    @Test func allAnswerAtOnceAndTheStreamEndsTheWitnessing() {
        let set = replicas.set([1], [1])
        #expect(replicas.all.allSatisfy { isTaken(set, by: $0) == true })
        #expect(n2.witnessedCount == 1 && n2.record([1]) == nil)
        replicas.deliver(from: n1, to: [n2])
        #expect(n2.witnessedCount == 0 && n2.record([1])?.value == [1] && n3.witnessedCount == 1)
        #expect(isTaken(set, by: n2) == true && n2.witnessedCount == 0)
    }

    @Test func aWitnessPassesReadsOfItsKeyToThePrimary() {
        let set = replicas.set([1], [1])
        for server in replicas.all { _ = isTaken(set, by: server) }
        let read = n2.submit(GetRequest(key: [1]))
        #expect(read.isWaiting && n2.submit(GetRequest(key: [2])).response?.wasFound == false)
        #expect(n2.submit(GetRequest(key: [1], view: 2)).error?.reason == .wrongView)
        replicas.settle()
        #expect(read.response?.value == [1])
    }

    /// A backup that begins after the Set is done must have it.
    @Test func aWitnessBeginsNoScan() {
        let set = replicas.set([1], [1])
        for server in replicas.all { _ = isTaken(set, by: server) }
        #expect(n2.submit(GetShardContentsRequest(shard: 1)).error?.reason == .notReady)
        replicas.settleCommits()
        #expect(n2.submit(GetShardContentsRequest(shard: 1)).response?.values.count == 1)
    }

    @Test func itDeclinesAnotherViewAndASecondSetOfAKey() {
        for view: UInt64 in [0, 1, 3] {
            var set = replicas.set([1], [1])
            set.view = view
            #expect(isTaken(set, by: n1) == false && isTaken(set, by: n2) == false)
        }
        #expect(isTaken(replicas.set([1], [1]), by: n2) == true)
        #expect(isTaken(replicas.set([1], [2]), by: n2) == false)
        #expect(isTaken(replicas.set([2], [2]), by: n2) == true)
    }

    @Test func itKeepsFewSets() {
        let taken = (0..<200).filter { isTaken(replicas.set([UInt8($0)], [1]), by: n2) == true }
        #expect(taken.count == WitnessedSets.maxCount)
    }

    @Test func onlyPlainSetsWithAnIDGoThisWay() {
        var sets = (0..<3).map { _ in replicas.set([1], [1]) }
        sets[0].call = .none
        sets[1].withVersion = true
        sets[2].condition = .absent
        for set in sets { #expect(n1.submit(ReplicateSetRequest(set)).error?.code == .invalidArgument) }
        var durable = replicas.set([1], [1])
        durable.durability = .durable
        #expect(isTaken(durable, by: n1) == false && n1.record([1]) == nil)
    }

    @Test func aSetThatThePrimaryMissedIsPassedOnEvenIfItRefusesOthers() {
        #expect(isTaken(replicas.set([1], [1]), by: n2) == true)
        replicas.publish(replicas.all, isNew: false) { $0.role.isFull = true }
        #expect(n1.submit(replicas.set([2], [2])).error?.reason == .memoryFull)
        n2.node.tickStreams()
        #expect(n2.world.takeSent().isEmpty)
        replicas.pass(milliseconds: WitnessedSets.waitMilliseconds)
        n2.node.tickStreams()
        replicas.deliver(from: n2, to: [n1])
        #expect(n1.record([1])?.value == [1] && n2.witnessedCount == 1)
        replicas.settle()
        #expect(n2.witnessedCount == 0 && n3.record([1])?.value == [1])
    }

    @Test func aWitnessForgetsACallThatItsClientHasClosed() {
        let given = replicas.set([1], [1])
        #expect(isTaken(given, by: n2) == true)
        var next = replicas.set([2], [2])
        next.call.firstOpen = next.call.number
        _ = n1.submit(next)
        replicas.settle()
        #expect(n2.witnessedCount == 0 && isTaken(given, by: n2) == false)
    }

    /// The later call closes the earlier one, so it must not be executed first.
    @Test func aNewPrimaryExecutesWhatItHasWitnessedInOrder() {
        let first = replicas.set([1], [1])
        var second = replicas.set([2], [2])
        second.call.firstOpen = second.call.number
        #expect(isTaken(second, by: n2) == true && isTaken(first, by: n2) == true)
        replicas.publish([n2, n3]) { $0.tooFewMembers = "too few" }
        replicas.settle([n2, n3])
        #expect(n3.record([1])?.value == [1] && n3.record([2])?.value == [2] && n2.witnessedCount == 0)
    }
}
