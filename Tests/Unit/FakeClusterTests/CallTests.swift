import KVCore
import KVWire
import Testing

@testable import FakeCluster

/// The fake cluster treats call ids as servers do, and notices those that break the rules.
@Suite struct CallTests {
    private func set(
        _ number: UInt64,
        client: UInt64 = 7,
        firstOpen: UInt64? = nil,
        began: UInt64 = 100,
        ttl: Int64 = 0,
        view: UInt64 = 2
    ) -> AskedRequest {
        let call = CallID(client: client, number: number, firstOpen: firstOpen ?? number, began: began)
        let set = SetRequest(key: [1], value: [2], ttlMilliseconds: ttl, view: view, call: call, withVersion: true)
        return AskedRequest(FrameHeader(type: .request, code: Method.set.rawValue), set.encoded())!
    }

    @Test func aCallTakesEffectOnceUntilItIsClosed() throws {
        var store = FakeStore()
        let answers = try [set(1), set(1), set(2)].map { try store.write($0, shard: 1, clock: 100) }
        #expect(answers[0] == answers[1] && answers[2].version > answers[0].version)
        #expect(throws: RPCError.self) { try store.write(set(1), shard: 1, clock: 100) }
        _ = try store.write(set(1), shard: 2, clock: 100)
    }

    @Test func aCallBeginsAboveTheCutoffAndNotFarAhead() throws {
        var store = FakeStore()
        #expect(throws: RPCError.self) { try store.write(set(1, began: 5101), shard: 1, clock: 100) }
        _ = try store.write(set(1, began: 5100), shard: 1, clock: 100)
        store.restart(clock: 100)
        for began: UInt64 in [5100, 10_100, 10_102] {
            let error = #expect(throws: RPCError.self) { try store.write(set(1, began: began), shard: 1, clock: 100) }
            #expect(error?.reason == .tooOld && error?.callCutoffMilliseconds == 10_100)
        }
        _ = try store.write(set(2, began: 10_101), shard: 1, clock: 100)
    }

    @Test func theAuditNoticesEachFault() {
        func passes(_ second: AskedRequest, shard: Int = 1) -> Bool {
            var audit = CallAudit()
            return audit.fault(of: set(1), shard: 1) == nil && audit.fault(of: second, shard: shard) == nil
        }
        #expect(passes(set(1, view: 0)) && passes(set(2, ttl: 5)))
        #expect(passes(set(1, client: 8, ttl: 5), shard: 2) && !passes(set(1, ttl: 5), shard: 2))
        #expect(!passes(set(2, client: 0)) && !passes(set(2, client: 8)) && !passes(set(2, firstOpen: 1)))
        #expect(!passes(set(1, ttl: 5)) && !passes(set(1, began: 101)))
    }
}
