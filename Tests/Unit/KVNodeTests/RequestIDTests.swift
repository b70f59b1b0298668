import KVCore
import KVMembership
import KVMetadata
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// S5 for callers that identify their writes by `request_id`.
struct RequestIDTests {
    private let replicas = Replicas()
    private var n1: Server { replicas.n1 }

    private func id(ageMilliseconds: Int = 0) -> String {
        let time = String(Int(n1.world.wall.milliseconds) - ageMilliseconds, radix: 16)
        return String(repeating: "0", count: 12 - time.count) + time + "7000"
            + String(UInt64.random(in: 1 << 63 ... .max), radix: 16)
    }

    private func increment(_ id: String) -> IncrementRequest { IncrementRequest(key: [1], amount: 1, requestID: id) }

    private func send(_ request: some MutationRequest, to server: Server? = nil) -> (
        response: MutationResponse?, error: RPCError?
    ) {
        let call = (server ?? n1).submit(request)
        replicas.settle()
        return (call.response, call.error)
    }

    @Test func aUUIDv7CarriesItsTime() throws {
        // The example of RFC 9562.
        let call = try #require(CallID(requestID: "017F22E2-79B0-7CC3-98C4-DC0C0C07398F"))
        #expect(call.began == 1_645_557_742_000 && call == CallID(requestID: "017f22e279b07cc398c4dc0c0c07398f"))
        #expect(call != CallID(requestID: "017f22e279b07cc398c4dc0c0c07398e"))
    }

    @Test func anIDThatCannotCountIsRefused() {
        for text in ["order-17", String(id().dropLast()), id() + "0", id() + "\n", id().dropLast() + "g"] {
            #expect(send(increment(text)).error?.code == .invalidArgument, "\(text)")
        }
        let both = IncrementRequest(key: [1], amount: 1, call: replicas.call(), requestID: id())
        let inner = TransactRequest(then: [.init(request: .increment(increment(id())))])
        #expect(send(both).error?.code == .invalidArgument && send(inner).error?.code == .invalidArgument)
        #expect(n1.record([1]) == nil)
    }

    @Test func aRetryGetsTheFirstResultAtAnyNodeAndAfterAFailover() {
        let request = increment(id())
        for server in [replicas.n2, n1, replicas.n3] { #expect(send(request, to: server).response?.counter == 1) }
        replicas.publish([replicas.n2, replicas.n3])
        #expect(send(request, to: replicas.n2).response?.counter == 1)
        let other = IncrementRequest(key: [1], amount: 2, requestID: request.requestID)
        #expect(send(other, to: replicas.n3).error?.reason == .idReused)
        #expect(send(increment(id()), to: replicas.n2).response?.counter == 2)
    }

    @Test func eachDifferentRequestWithAUsedIDIsRefused() {
        func requests(_ id: String) -> [any MutationRequest] {
            let delete = TransactRequest.Operation(request: .delete(DeleteRequest(key: [1])))
            return [
                IncrementRequest(key: [3], amount: 1, requestID: id),
                IncrementRequest(key: [3], amount: 1, limit: 0, requestID: id),
                SetRequest(key: [1], value: [1], requestID: id), SetRequest(key: [1], value: [2], requestID: id),
                SetRequest(key: [2], value: [1], requestID: id),
                SetRequest(key: [1], value: [1], ttlMilliseconds: 9000, requestID: id),
                SetRequest(key: [1], value: [1], condition: .value([1]), requestID: id),
                SetRequest(key: [1], value: [1], condition: .value([2]), requestID: id),
                DeleteRequest(key: [1], requestID: id), TouchRequest(key: [1], requestID: id, persist: true),
                LockRequest(key: [4], owner: [1], ttlMilliseconds: 9000, requestID: id),
                LockRequest(key: [4], owner: [2], ttlMilliseconds: 9000, requestID: id),
                TransactRequest(then: [delete], requestID: id), TransactRequest(otherwise: [delete], requestID: id),
            ]
        }
        for first in requests("").indices {
            let all = requests(id())
            #expect(send(all[first]).response != nil)
            for second in all.indices {
                #expect(send(all[second]).error?.reason == (first == second ? nil : .idReused), "\(first), \(second)")
            }
        }
    }

    @Test func aCallIDWithAnotherTimeIsNoRetry() {
        var set = replicas.set([1], [1])
        #expect(send(set).response != nil)
        set.call.began += 1
        #expect(send(set).error?.reason == .idReused)
    }

    @Test func aWrongClockIsNamed() {
        #expect(send(increment(id(ageMilliseconds: -6000))).error?.reason == .wrongClock)
        let behind = send(increment(id(ageMilliseconds: 600_000))).error
        #expect(behind?.code == .unknown && behind?.message.contains("clock is behind") == true)
        #expect(n1.record([1]) == nil)
    }

    @Test(arguments: [false, true])
    func aRestartedShardRunsNoRetryAndWaitsOnlyIfItsCopyMayLackCalls(hasGap: Bool) {
        let earlier = increment(id())
        #expect(send(earlier).response?.counter == 1)
        n1.node.replicas.drop(1)
        replicas.publish([n1]) { ($0.logStart, $0.hasEarlierLog, $0.isAfterGap) = ($0.view, true, hasGap) }
        let retry = send(earlier).error
        #expect(retry?.code == .unknown && retry?.reason == .tooOld)
        if hasGap {
            #expect(send(increment(id())).error?.reason == .tooOld)
            replicas.pass(milliseconds: DeduplicationTimeouts.afterLoss)
        }
        #expect(send(increment(id())).response?.counter == 2)
    }

    @Test func aRefusalOfACallIDVouchesOnlyForTheTimeSinceTheShardForgotIt() {
        let earlier = IncrementRequest(key: [1], amount: 1, call: replicas.call())
        #expect(send(earlier).response?.counter == 1)
        replicas.pass(milliseconds: 700)
        n1.node.replicas.drop(1)
        replicas.publish([n1]) { ($0.logStart, $0.hasEarlierLog, $0.isAfterGap) = ($0.view, true, true) }
        replicas.pass(milliseconds: 300)
        let refusal = send(earlier).error
        #expect(refusal?.reason == .tooOld && refusal?.refusedForMilliseconds == 300)

        // A delayed copy of a call that is ahead of the clock may still run.
        var ahead = IncrementRequest(key: [1], amount: 1, call: replicas.call())
        ahead.call.began += 3_600_000
        let temporary = send(ahead).error
        #expect(temporary?.reason == .tooOld && temporary?.refusedForMilliseconds == 0)
    }

    @Test func aCleanStopKeepsTheCeilings() {
        #expect(CleanStop(CleanStop(intactSince: 3, callCeilings: [0, nil, 7]).bytes)?.callCeilings == [0, nil, 7])
    }

    @Test func anOmittedFieldDoesNoHarm() {
        replicas.store([1], [0x31], ttl: 9000)
        let touch = TouchRequest(key: [1])
        let requests: [any MutationRequest] = [
            touch, TransactRequest(then: [.init(request: .touch(touch))]), IncrementRequest(key: [1]),
            TouchRequest(key: [1], ttlMilliseconds: 1, persist: true),
        ]
        for request in requests { #expect(send(request).error?.code == .invalidArgument) }
        #expect(n1.submit(RecoverRequest(shard: 1, isConfirmed: true)).error?.code == .invalidArgument)
        #expect(send(IncrementRequest(key: [1], zeroAllowed: true)).response?.counter == 1)
        #expect(n1.record([1])?.deadline != 0)
        #expect(send(TouchRequest(key: [1], persist: true)).response != nil && n1.record([1])?.deadline == 0)
    }
}
