import KVCore
import KVHistory
import KVMembership
import KVMetadata
import KVServerProtocol
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// A replica takes requests without a view to the primary. The tests play that primary where they need no real one.
@Suite struct ForwarderTests {
    private let replicas = Replicas(maxValueBytes: 4 << 20)
    private var n1: Server { replicas.n1 }
    private var n2: Server { replicas.n2 }
    private var n3: Server { replicas.n3 }

    /// The only request that n2 sends next.
    private func nextAttempt() throws -> (sent: World.Sent, set: SetRequest) {
        replicas.pass(milliseconds: 10)
        let sent = n2.world.takeSent()
        try #require(sent.count == 1)
        return (sent[0], try SetRequest(decoding: sent[0].payload))
    }

    private func tooOld(cutoff: UInt64) -> RPCError {
        var error = RPCError(
            .failedPrecondition,
            "too old",
            reason: .tooOld,
            serverTimeMilliseconds: n1.world.wall.milliseconds
        )
        error.callCutoffMilliseconds = cutoff
        return error
    }

    @Test func requestsWithoutAViewAreForwardedAndOthersAreToldTheView() {
        let write = n2.submit(SetRequest(key: [1], value: [1]))
        replicas.settle()
        n2.setLease(false)
        let read = n2.submit(GetRequest(key: [1]))
        replicas.settle()
        #expect(write.response != nil && read.response?.value == [1])
        let errors = [n2.submit(replicas.set([1], [2])).error, n2.submit(GetRequest(key: [1], view: 2)).error]
        #expect(errors.allSatisfy { $0?.reason == .wrongView && $0?.view?.members.first?.node == "n1" })
    }

    @Test(arguments: [false, true]) func theSameCallGoesOnToTheNextPrimary(hasID: Bool) throws {
        let call = hasID ? replicas.call() : .none
        let write = n2.submit(SetRequest(key: [1], value: [1], call: call))
        let first = try nextAttempt()
        #expect(first.sent.node == "n1" && !first.set.call.isNone && (first.set.call == call) == hasID)
        first.sent.complete(.failure(.connectionLost))
        replicas.publish([n3, n2])
        let second = try nextAttempt()
        #expect(second.sent.node == "n3" && second.set.call == first.set.call && second.set.view == replicas.view)
        second.sent.answer(MutationResponse())
        #expect(write.response != nil)
    }

    /// Field 99 is unknown to this release, so decoding and encoding would drop it.
    @Test func payloadsArePassedOnAsTheyAreAndEachAttemptAppendsItsFieldsOnce() throws {
        let unknownField: [UInt8] = [0x98, 0x06, 1]
        let request = SetRequest(key: [1], value: [1]).encoded() + unknownField
        let id = n2.submit(.set, request)
        let first = try nextAttempt()
        first.sent.complete(.failure(.refused))
        let second = try nextAttempt()
        #expect(first.sent.payload.starts(with: request) && second.sent.payload == first.sent.payload)
        second.sent.complete(.success((FrameHeader(type: .response), unknownField)))
        #expect(n2.answer(to: id)?.payload == unknownField)
    }

    @Test func aRefusedStepEndsTheDoubt() throws {
        let write = n2.submit(SetRequest(key: [1], value: [1]))
        try nextAttempt().sent.complete(.failure(.connectionLost))
        try nextAttempt().sent.complete(.failure(RPCError(RefusedStep(index: 3))))
        #expect(write.error == RPCError(RefusedStep(index: 3)))
    }

    @Test func aBusyPrimaryGetsOneAttemptAtATime() throws {
        let write = n2.submit(SetRequest(key: [1], value: [1]))
        let first = try nextAttempt()
        replicas.pass(milliseconds: 2000)
        n2.node.forwarder.tick()
        replicas.pass(milliseconds: 100)
        #expect(write.isWaiting && n2.world.takeSent().isEmpty)
        first.sent.complete(.failure(Overload.error))
        replicas.pass(milliseconds: 100)
        #expect(write.error?.reason == .overloaded && n2.world.takeSent().isEmpty)
    }

    @Test func aRequestLeavesASilentPrimaryWhenTheViewChanges() throws {
        let write = n2.submit(SetRequest(key: [1], value: [1]))
        let first = try nextAttempt()
        replicas.publish([n3, n2])
        let second = try nextAttempt()
        #expect(second.sent.node == "n3" && second.set.call == first.set.call)
        first.sent.complete(.failure(Overload.error))
        #expect(write.isWaiting)
        second.sent.answer(MutationResponse())
        #expect(write.response != nil)
    }

    @Test func aNewViewEndsTheBackoff() throws {
        _ = n2.submit(SetRequest(key: [1], value: [1]))
        try nextAttempt().sent.complete(.failure(.refused))
        let backoffs = n2.world.takeTimers()
        replicas.publish([n3, n2])
        #expect(try nextAttempt().sent.node == "n3")
        for timer in backoffs { timer() }
        #expect(backoffs.count == 1 && n2.world.takeSent().isEmpty)
    }

    @Test func aFormerPrimaryMayFinishAWriteThatCannotBeResent() throws {
        let write = n2.submit(SetRequest(key: [1], value: [UInt8](repeating: 1, count: 3 << 20)))
        let first = try nextAttempt()
        replicas.publish([n3, n2, n1])
        replicas.pass(milliseconds: 10)
        first.sent.answer(MutationResponse())
        #expect(write.response != nil)
    }

    @Test(arguments: [1 << 20, 3 << 20]) func aLargeWriteIsResentOnlyIfItHasNotArrived(bytes: Int) throws {
        let write = n2.submit(SetRequest(key: [1], value: [UInt8](repeating: 1, count: bytes)))
        for error in [RPCError.refused, .connectionLost] { try nextAttempt().sent.complete(.failure(error)) }
        replicas.pass(milliseconds: 10)
        let attempts = n2.world.takeSent().count
        #expect(bytes == 1 << 20 ? attempts == 1 : attempts == 0 && write.error?.reason == .indeterminate)
    }

    @Test func aRefusalSpeaksOnlyOfItsOwnAttempt() throws {
        let full = RPCError(.resourceExhausted, "full", reason: .memoryFull)
        for (earlier, code) in [(RPCError.refused, StatusCode.resourceExhausted), (.connectionLost, .unknown)] {
            let write = n2.submit(SetRequest(key: [1], value: [1]))
            for error in [earlier, full] { try nextAttempt().sent.complete(.failure(error)) }
            #expect(write.error?.code == code)
        }
    }

    @Test func aCallThatIsTooOldBeginsAnewUnlessItIsInDoubt() throws {
        let write = n2.submit(SetRequest(key: [1], value: [1]))
        let first = try nextAttempt()
        first.sent.complete(.failure(tooOld(cutoff: 5_000_000)))
        let second = try nextAttempt()
        #expect(second.set.call.began == 5_000_001 && second.set.call.firstOpen > first.set.call.number)
        second.sent.complete(.failure(.connectionLost))
        try nextAttempt().sent.complete(.failure(tooOld(cutoff: 6_000_000)))
        #expect(write.error?.code == .unknown)
    }

    /// A primary refuses a call id with FAILED_PRECONDITION, and a request id with UNKNOWN.
    @Test(arguments: [StatusCode.failedPrecondition, .unknown], [false, true])
    func tooOldIsRelayedOnlyIfNoAttemptIsInDoubt(code: StatusCode, isInDoubt: Bool) throws {
        let write = n2.submit(SetRequest(key: [1], value: [1], call: replicas.call()))
        try nextAttempt().sent.complete(.failure(isInDoubt ? .connectionLost : .refused))
        try nextAttempt().sent.complete(.failure(RPCError(code, "too old", reason: .tooOld)))
        #expect(write.error?.code == (isInDoubt ? .unknown : code))
        #expect(write.error?.reason == (isInDoubt ? .indeterminate : .tooOld))
    }

    /// Only a caller that has assigned an id to its call can repeat it.
    @Test(arguments: [false, true], [false, true])
    func atItsDeadlineTheCallerLearnsWhetherItIsInDoubt(hasID: Bool, isInDoubt: Bool) throws {
        let write = n2.submit(SetRequest(key: [1], value: [1], call: hasID ? replicas.call() : .none))
        try nextAttempt().sent.complete(.failure(isInDoubt ? .connectionLost : .refused))
        replicas.pass(milliseconds: 5000)
        #expect(write.error?.reason == (isInDoubt ? .indeterminate : .notReady))
        #expect(write.error?.code == (isInDoubt && !hasID ? .unknown : .unavailable))
        #expect(n2.world.takeSent().isEmpty)
    }

    /// The call has spent a quarter of its timeout in the socket.
    @Test(arguments: [400, 4000] as [UInt64], [false, true])
    func theLastRefusalLeavesBeforeTheDeadline(timeout: UInt64, isInDoubt: Bool) throws {
        let deadline = n2.now + timeout * 3 / 4
        let write = n2.submit(SetRequest(key: [1], value: [1]), timeout: UInt32(timeout), age: timeout / 4)
        let refusal = RPCError(.unavailable, "too few members", reason: .notReady)
        try nextAttempt().sent.complete(.failure(isInDoubt ? .connectionLost : refusal))
        while write.isWaiting, n2.now < deadline {
            replicas.pass(milliseconds: 10)
            for attempt in n2.world.takeSent() { attempt.complete(.failure(refusal)) }
        }
        #expect((timeout / 16...timeout / 4).contains(deadline.milliseconds(since: n2.now)))
        #expect(write.error?.reason == (isInDoubt ? .indeterminate : .notReady))
        #expect(write.error?.message.hasSuffix(refusal.message) == true)
    }

    @Test func aCallWithAnIDMayBeRetriedAfterADoubtAndAnOverload() throws {
        let write = n2.submit(SetRequest(key: [1], value: [1], call: replicas.call()))
        for error in [RPCError.connectionLost, Overload.error] { try nextAttempt().sent.complete(.failure(error)) }
        #expect(write.error?.code == .unavailable)
        #expect(write.error?.reason == .indeterminate)
    }

    @Test func nothingIsRepeatedForACallerThatHasLeft() throws {
        _ = n2.submit(SetRequest(key: [1], value: [1]))
        n2.handler.ended(connection: 1)
        try nextAttempt().sent.complete(.failure(.refused))
        replicas.pass(milliseconds: 10)
        #expect(n2.world.takeSent().isEmpty)
    }

    @Test(arguments: [false, true])
    func aFormerPrimaryRepeatsNothingAfterAConnectionIsReset(hasRepeatedOnce: Bool) throws {
        _ = n1.submit(SetRequest(key: [1], value: [1]))
        if !hasRepeatedOnce { n1.handler.ended(connection: 1) }
        replicas.publish([n2, n3])
        n1.node.replicas.drop(1)
        n1.node.replicas.publish(1, ReplicaState(redirect: try #require(n2.node.directory.view(of: 1))))
        n1.run()
        if hasRepeatedOnce {
            let attempt = try #require(n1.world.takeSent().first { $0.method == .set })
            n1.handler.ended(connection: 1)
            attempt.complete(.failure(.refused))
        }
        replicas.pass(milliseconds: 10)
        #expect(!n1.world.takeSent().contains { $0.method == .set })
    }

    @Test func aPrimaryThatLeavesRetriesTheWritesWhoseIDsItAssigned() throws {
        let absent = WriteCondition.absent
        let write = n1.submit(SetRequest(key: [1], value: [1], condition: absent))
        replicas.deliver(from: n1, to: [n2])
        replicas.publish([n2, n3])
        n1.node.replicas.drop(1)
        n1.node.replicas.publish(1, ReplicaState(redirect: try #require(n2.node.directory.view(of: 1))))
        replicas.settle()
        #expect(write.response?.isConditionFailed == false && n3.record([1])?.version.view == 2)
    }

    /// A page token holds only at the server that gave it.
    @Test func aForwardedScanGoesOnAtThePrimary() throws {
        for key: UInt8 in 1...3 { replicas.store([key], [1]) }
        n2.setLease(false)
        let first = n2.route(GetShardContentsRequest(shard: 1, maxPageBytes: 1))
        replicas.settle()
        n2.setLease(true)
        let token = try #require(first.response).nextPageToken
        let second = n2.route(GetShardContentsRequest(shard: 1, pageToken: token, maxPageBytes: 1000))
        replicas.settle()
        #expect(first.response?.values.count == 1 && second.response?.values.count == 2)
    }

    @Test func oneCallerLeavesRoomForTheRequestsOfOthers() throws {
        let replicas = Replicas(memoryLimitBytes: 8 << 20)
        let (forwarder, callers) = (replicas.n2.node.forwarder, replicas.n2.node.context.callers)
        let other = try #require(callers.caller(encodedGrant: CallerGrant(name: "other").encoded()))
        let write = SetRequest(key: [1], value: Array(repeating: 1, count: 20_000))
        #expect((0..<100).map { _ in replicas.n2.submit(write) }.last?.error?.reason == .overloaded)
        #expect(forwarder.hasRoom(for: 20_000, of: other))
    }

    @Test func largeRequestsThatWaitKeepOutOnlyLargeOnes() {
        let replicas = Replicas(memoryLimitBytes: 8 << 20)
        let large = SetRequest(key: [1], value: Array(repeating: 1, count: 400_000))
        let writes = (0..<5).map { _ in replicas.n2.submit(large) }
        #expect(writes.map { $0.error?.reason } == [nil, nil, nil, nil, .overloaded])
        #expect(replicas.n2.submit(SetRequest(key: [1], value: [1])).isWaiting)
        replicas.settle()
        #expect(replicas.n2.submit(large).isWaiting)
    }
}
