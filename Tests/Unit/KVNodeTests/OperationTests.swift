import KVCore
import KVDiskLog
import KVMembership
import KVWire
import SimulatedDisk
import TestTiers
import Testing

@testable import KVNode

/// Increment, Touch, conditions and transactions, as one node executes them.
@Suite struct OperationTests {
    private let server = Server(shardCount: 1)
    private let key = Array("key".utf8)
    private let other = Array("other".utf8)

    private func get(_ key: [UInt8]) throws -> GetResponse { try server.call(GetRequest(key: key, withMetadata: true)) }

    private func code(_ request: some RequestMessage) -> StatusCode {
        do { _ = try server.call(request) } catch { return error.code }
        return .ok
    }

    @Test func aCounterKeepsItsFirstTimeToLiveAndItsLimit() throws {
        var request = IncrementRequest(key: key, amount: 2, ttlMilliseconds: 1000, limit: 5)
        #expect(try server.call(request).counter == 2)
        server.now = server.now + 400
        let second = try server.call(request)
        #expect(second.counter == 4 && second.ttlMillisecondsRemaining == 600)
        let refused = try server.call(request)
        #expect(refused.isConditionFailed && refused.counter == 4 && refused.version == second.version)
        (request.amount, request.limit) = (-5, 0)
        #expect(try server.call(request).isConditionFailed)
        #expect(try get(key).value == Array("4".utf8))
        server.now = server.now + 600
        #expect(try server.call(IncrementRequest(key: key, amount: -1)).counter == -1)
    }

    @Test func whatIsNoCounterStaysAsItIs() throws {
        for (text, expected) in [
            ("x", StatusCode.failedPrecondition), ("", .failedPrecondition), ("\(Int64.max)", .outOfRange),
        ] {
            _ = try server.call(SetRequest(key: key, value: Array(text.utf8)))
            #expect(code(IncrementRequest(key: key, amount: 1)) == expected)
            #expect(try get(key).value == Array(text.utf8))
        }
    }

    @Test func aTouchRenewsAValueAndRevivesNone() throws {
        _ = try server.call(SetRequest(key: key, value: [1], ttlMilliseconds: 100))
        let touch = TouchRequest(key: key, withValue: true, ttlMilliseconds: 500)
        #expect(try server.call(touch).value == [1])
        #expect(try get(key).ttlMillisecondsRemaining == 500)
        server.now = server.now + 500
        #expect(try !server.call(touch).wasFound)
        #expect(try !get(key).wasFound)
    }

    @Test func writesTellWhatTheKeyHad() throws {
        #expect(try !server.call(DeleteRequest(key: key)).wasFound)
        _ = try server.call(SetRequest(key: key, value: [1], ttlMilliseconds: 100))
        let set = try server.call(SetRequest(key: key, value: [2], withOldValue: true, keepTTL: true))
        #expect(set.wasFound && set.value == [1])
        #expect(try get(key).ttlMillisecondsRemaining == 100)
        #expect(try server.call(DeleteRequest(key: key, condition: .value([1]))).isConditionFailed)
        #expect(try server.call(DeleteRequest(key: key, condition: .value([2]), withOldValue: true)).value == [2])
    }

    @Test(arguments: [WriteCondition(), .version(.none), WriteCondition(test: .absent(false))])
    func anEmptyConditionRemovesNothing(condition: WriteCondition) throws {
        _ = try server.call(SetRequest(key: key, value: [1]))
        #expect(code(DeleteRequest(key: key, condition: condition)) == .invalidArgument)
        #expect(try get(key).wasFound)
    }

    @Test func aTransactionRunsOneBranchAndSeesItsOwnWrites() throws {
        let request = TransactRequest(
            checks: [.init(key: key, condition: .absent)],
            then: [
                .init(request: .set(SetRequest(key: key, value: Array("7".utf8)))),
                .init(request: .increment(IncrementRequest(key: key, amount: 1))),
                .init(request: .set(SetRequest(key: other, value: [1]))),
            ],
            otherwise: [.init(request: .delete(DeleteRequest(key: other))), .init(request: .get(GetRequest(key: key)))]
        )
        let first = try server.call(request)
        #expect(!first.isConditionFailed && first.results.map(\.counter) == [0, 8, 0])
        #expect(try get(key).version == first.version && get(other).version == first.version)
        let second = try server.call(request)
        #expect(second.isConditionFailed && second.results.map(\.value) == [[], Array("8".utf8)])
        #expect(try !get(other).wasFound)
    }

    @Test func aTransactionWithAnErrorWritesNothing() throws {
        let operations: [TransactRequest.Operation] = [
            .init(request: .set(SetRequest(key: key, value: [1]))),
            .init(request: .increment(IncrementRequest(key: key, amount: 1))),
        ]
        #expect(code(TransactRequest(then: operations)) == .failedPrecondition)
        #expect(try !get(key).wasFound)
    }

    @Test(arguments: [false, true]) func aRefusedStepWritesNothing(isInOtherwise: Bool) throws {
        _ = try server.call(SetRequest(key: key, value: Array("30".utf8), ttlMilliseconds: 900))
        let before = try get(key)
        let steps: [(request: TransactRequest.Operation.Request, counter: Int64?)] = [
            (.increment(IncrementRequest(key: key, amount: -50, limit: 0)), 30),
            (.set(SetRequest(key: key, value: [1], condition: .absent)), nil),
            (.delete(DeleteRequest(key: key, condition: .value([1]))), nil),
            (.touch(TouchRequest(key: other, ttlMilliseconds: 1, condition: .absent)), nil),
        ]
        for (step, counter) in steps {
            let credit = TransactRequest.Operation(request: .increment(IncrementRequest(key: other, amount: 50)))
            let operations = [credit, .init(request: step), credit]
            let check = TransactRequest.Check(key: key, condition: isInOtherwise ? .absent : .present)
            let request = TransactRequest(checks: [check], then: operations, otherwise: operations)
            let error = #expect(throws: RPCError.self) { try server.call(request) }
            var expected = RefusedStep(isInOtherwise: isInOtherwise, index: 1, counter: counter)
            if counter != nil { expected.ttlMillisecondsRemaining = 900 }
            #expect(error?.code == .failedPrecondition && error?.reason == .stepRefused)
            #expect(error?.refusedStep == expected)
            #expect(try get(key) == before && !get(other).wasFound)
        }
    }

    @Test func keysOfTwoShardsAreNamed() {
        let server = Server()
        let checks = [1, 2].map { TransactRequest.Check(key: server.key(shard: $0), condition: .absent) }
        let error = #expect(throws: RPCError.self) { try server.call(TransactRequest(checks: checks)) }
        #expect(error?.message.contains("is in shard 2") == true && error?.message.contains("hashTags") == true)
    }

    @Test func aResultIsLimited() throws {
        _ = try server.call(SetRequest(key: key, value: Array(repeating: 1, count: 600_000)))
        let read = TransactRequest.Operation(request: .get(GetRequest(key: key)))
        #expect(code(TransactRequest(then: [read])) == .ok)
        #expect(code(TransactRequest(then: [read, read])) == .resourceExhausted)
    }

    @Test(.slow) func aFullServerTakesWhatNeedsNoMoreMemory() throws {
        let server = Server(shardCount: 1, memoryLimitBytes: 4 << 20)
        _ = try server.call(LockRequest(key: key, owner: [1], ttlMilliseconds: 100))
        _ = try server.call(IncrementRequest(key: other, amount: 1))
        var count = 0
        while (try? server.call(SetRequest(key: Array("\(count)".utf8), value: [1]))) != nil { count += 1 }
        #expect(try server.call(TouchRequest(key: key, ttlMilliseconds: 500, condition: .value([1]))).wasFound)
        #expect(try server.call(IncrementRequest(key: other, amount: 1)).counter == 2)
        let large = [key, other].map {
            TransactRequest.Operation(request: .set(SetRequest(key: $0, value: Array(repeating: 0, count: 400_000))))
        }
        let error = #expect(throws: RPCError.self) { try server.call(TransactRequest(then: large)) }
        #expect(error?.reason == .memoryFull)
    }
}

/// The same calls with three replicas.
@Suite struct ReplicatedOperationTests {
    private func transaction(_ replicas: Replicas, value: [UInt8], keys: Range<UInt8> = 1..<3) -> TransactRequest {
        let sets = keys.map { TransactRequest.Operation(request: .set(SetRequest(key: [$0], value: value))) }
        return TransactRequest(then: sets, view: replicas.view, call: replicas.call())
    }

    @Test func theNextPrimaryRepeatsAResultAndNotItsEffect() {
        let replicas = Replicas()
        let request = IncrementRequest(key: [1], amount: 5, view: replicas.view, call: replicas.call())
        let first = replicas.n1.submit(request)
        #expect(first.isWaiting)
        replicas.settle()
        replicas.publish([replicas.n2, replicas.n3])
        replicas.settle([replicas.n2, replicas.n3])
        let second = replicas.n2.submit(request)
        #expect(first.response?.counter == 5 && second.response == first.response)
        #expect(replicas.n3.record([1])?.value == Array("5".utf8))
    }

    /// It writes the key 2, and then needs a value in the key 1.
    private func guarded(_ replicas: Replicas) -> TransactRequest {
        let sets = [SetRequest(key: [2], value: [2]), SetRequest(key: [1], value: [2], condition: .present)]
        return TransactRequest(then: sets.map { .init(request: .set($0)) }, view: replicas.view, call: replicas.call())
    }

    @Test func aRefusedStepIsCommittedBeforeItIsReportedAndStaysRefused() {
        let replicas = Replicas()
        let request = guarded(replicas)
        let first = replicas.n1.submit(request)
        let retry = replicas.n1.submit(request)
        let copy = replicas.n2.submit(ReplicateRequest(request, shard: 1))
        #expect(first.isWaiting && retry.isWaiting)
        replicas.settle()
        #expect(first.error?.refusedStep == RefusedStep(index: 1) && retry.error == first.error)
        #expect(copy.response == Receipt(view: replicas.view))

        // A new execution would succeed now.
        replicas.store([1], [1])
        replicas.publish([replicas.n2, replicas.n3])
        replicas.settle([replicas.n2, replicas.n3])
        #expect(replicas.n2.submit(request).error == first.error)
        #expect(replicas.all.allSatisfy { $0.record([2]) == nil })
    }

    @Test func aValueWhoseExpiryHasRefusedAStepNeverReturns() {
        let replicas = Replicas()
        replicas.store([1], [1], ttl: 100)
        replicas.n1.now += 100
        let write = replicas.n1.submit(guarded(replicas))
        let version = replicas.n1.last
        replicas.settle()
        #expect(write.error?.reason == .stepRefused)
        #expect(replicas.n2.record([1])?.value == nil && replicas.n2.record([1])?.version == version)
    }

    @Test func anyReplicaTakesAWriteToThePrimary() {
        let replicas = Replicas()
        let write = replicas.n3.submit(IncrementRequest(key: [1], amount: 5))
        replicas.settle()
        #expect(write.response?.counter == 5)
    }

    @Test func aFullReplicaStopsOnlyWhatGrows() {
        let replicas = Replicas()
        replicas.store([1], [1])
        replicas.publish(replicas.all, isNew: false) { $0.role.isFull = true }
        let touch = TouchRequest(key: [1], ttlMilliseconds: 500, view: replicas.view, call: replicas.call())
        let (renewed, same) = (replicas.n1.submit(touch), replicas.n1.submit(replicas.set([1], [2])))
        #expect(replicas.n1.submit(replicas.set([1], [2, 2])).error?.reason == .memoryFull)
        #expect(replicas.n1.submit(transaction(replicas, value: [1])).error?.reason == .memoryFull)
        replicas.settle()
        #expect(renewed.response?.wasFound == true && same.response != nil)
    }

    /// The transactions are more than the write-ahead log keeps in memory, so it drops frames.
    @Test func aDiskHasAllOfATransactionOrNothing() throws {
        let replicas = Replicas(hasDisks: true)
        for first in stride(from: 0 as UInt8, to: 70, by: 7) {
            let value = [UInt8](repeating: 1, count: 150)
            _ = replicas.n1.submit(transaction(replicas, value: value, keys: first..<first + 7))
        }
        replicas.n1.node.flushLog()
        let logReplay = try LogReplay(disk: replicas.disks[0], identity: LogIdentity(cluster: "test", node: "n1"))
        var counts: [Version: Int] = [:]
        while logReplay.loadNext({ if case .record(let record) = $0 { counts[record.version, default: 0] += 1 } }) {}
        #expect(Set(counts.values) == [7] && counts.count < 10)
    }
}
