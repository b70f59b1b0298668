import KVCore
import KVMembership
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// How a follower answers a replicating client's copy of a write (S10).
@Suite struct ReceiptTests {
    private func receipts<Write: MutationRequest>(match write: Write, _ replicas: Replicas) throws {
        var write = write
        (write.view, write.call) = (replicas.view, replicas.call())
        let early = replicas.n2.submit(ReplicateRequest(write, shard: 1))
        let answer = replicas.n1.submit(write)
        #expect(early.isWaiting)
        replicas.deliver(from: replicas.n1, to: [replicas.n2])
        let receipt = try #require(early.response)
        #expect(answer.isWaiting && receipt.version == replicas.n1.last)
        replicas.settle()
        #expect(replicas.n3.submit(ReplicateRequest(write, shard: 1)).response == receipt)
        #expect(try MutationResponse(decoding: receipt.response) == answer.response)
    }

    @Test func aReceiptHasThePrimarysResultBeforeThePrimaryAnswers() throws {
        let replicas = Replicas()
        try receipts(match: SetRequest(key: [1], value: [0x31], withVersion: true), replicas)
        try receipts(match: SetRequest(key: [1], value: [2], condition: .absent), replicas)
        try receipts(match: IncrementRequest(key: [1], amount: 5), replicas)
        try receipts(match: TouchRequest(key: [1], withValue: true, ttlMilliseconds: 9000), replicas)
        try receipts(match: TransactRequest(then: [.init(request: .get(GetRequest(key: [1])))]), replicas)
        try receipts(match: DeleteRequest(key: [1], withOldValue: true), replicas)
        try receipts(match: LockRequest(key: [1], owner: [1], ttlMilliseconds: 9000), replicas)
    }

    @Test func aCopyAloneIsNeverExecutedAndWaitsOnlyBriefly() {
        let replicas = Replicas()
        let copies = (0...SliceSizes().waitersOfShard).map { _ in
            replicas.n2.submit(ReplicateRequest(replicas.set([1], [1]), shard: 1))
        }
        replicas.settle()
        #expect(copies.filter { $0.isWaiting }.count == SliceSizes().waitersOfShard)
        replicas.pass(milliseconds: replicas.n2.node.times.silence)
        replicas.settle()
        #expect(copies.allSatisfy { $0.response == Receipt(view: replicas.view) })
        #expect(replicas.all.allSatisfy { $0.record([1]) == nil })
    }

    @Test func thePrimaryAnotherRequestAndAnotherViewGetNoReceipt() {
        let replicas = Replicas()
        let write = replicas.set([1], [1])
        _ = replicas.n1.submit(write)
        replicas.settle()
        var (otherValue, otherView) = (write, write)
        otherValue.value = [2]
        otherView.view += 1
        for (server, request) in [(replicas.n1, write), (replicas.n2, otherValue), (replicas.n2, otherView)] {
            #expect(server.submit(ReplicateRequest(request, shard: 1)).response == Receipt(view: replicas.view))
        }
    }

    @Test func aNewViewEndsTheWait() {
        let replicas = Replicas()
        let waiting = replicas.n2.submit(ReplicateRequest(replicas.set([1], [1]), shard: 1))
        replicas.publish(replicas.all)
        replicas.settle()
        #expect(waiting.response == Receipt(view: replicas.view))
    }

    @Test func aLargeResultIsLeftToThePrimary() {
        let replicas = Replicas()
        _ = replicas.n1.submit(replicas.set([1], Array(repeating: 1, count: ShardReplica.maxReceiptBytes)))
        let write = DeleteRequest(key: [1], view: replicas.view, call: replicas.call(), withOldValue: true)
        _ = replicas.n1.submit(write)
        replicas.settle()
        #expect(replicas.n2.submit(ReplicateRequest(write, shard: 1)).response == Receipt(view: replicas.view))
    }

    @Test func onlyAWriteWithAnIDAndItsShardIsValid() {
        let replicas = Replicas()
        let valid = ReplicateRequest(replicas.set([1], [1]), shard: 1)
        var invalid = [Method.get, .appendEntries, .run, .replicate].map {
            ReplicateRequest(shard: 1, writeMethod: Int($0.rawValue), write: valid.write)
        }
        invalid.append(ReplicateRequest(shard: 1, writeMethod: 0x10001, write: valid.write))
        invalid.append(ReplicateRequest(SetRequest(key: [1]), shard: 1))
        invalid.append(ReplicateRequest(replicas.set([1], [1]), shard: 2))
        for request in invalid { #expect(replicas.n2.submit(request).error?.code == .invalidArgument) }
    }
}
