import KVCore
import Testing

@testable import FakeCluster

/// Each check passes for what it asks, and for nothing else.
@Suite struct ExpectationCheckerTests {
    private func request(
        _ node: String,
        _ event: NodeEvent = .set,
        at arrivedAt: UInt64 = 0,
        answeredAt: UInt64? = nil,
        timeout: UInt32 = 1000,
        call: UInt64 = 9
    ) -> FakeCluster.Request {
        FakeCluster.Request(
            command: 1,
            node: node,
            event: event,
            arrivedAt: arrivedAt,
            answeredAt: answeredAt,
            timeoutMilliseconds: timeout,
            call: CallID(client: 1, number: call, firstOpen: call, began: 1)
        )
    }

    private func passes(
        _ check: ClientExpectation.Check,
        _ requests: [FakeCluster.Request] = [],
        reply: String? = "OK",
        store: FakeStore = FakeStore()
    ) -> Bool {
        ExpectationChecker(reply: reply.map { Array($0.utf8) }, requests: requests, store: store, clock: 1000).fault(
            check
        ) == nil
    }

    @Test func replies() {
        #expect(passes(.reply(Array("OK".utf8))))
        #expect(!passes(.reply(Array("OK".utf8)), reply: "OK ") && !passes(.reply(Array("OK".utf8)), reply: nil))
        #expect(passes(.fails(codes: ["A", "B"]), reply: "ERROR B why"))
        #expect(!passes(.fails(codes: ["A"]), reply: "ERROR B why") && !passes(.fails(codes: ["A"])))
        #expect(!passes(.fails(codes: ["A"]), reply: nil))
    }

    @Test func counts() {
        let requests = [request("n1"), request("n2"), request("n1"), request("n3", .get)]
        #expect(passes(.asked(.named("n1"), [.set], 2...2), requests))
        #expect(!passes(.asked(.named("n1"), [.set], 1...1), requests))
        #expect(passes(.asked(.first, [.set, .get], 2...2), requests))
        #expect(passes(.asked(.first, [.set], 2...2), [request("n2", .view)] + requests))
        #expect(passes(.asked(.others, [.set, .get], 2...2), requests))
        #expect(passes(.asked(.any, [.delete], 0...0), requests) && !passes(.asked(.any, [.delete], 1...9), requests))
        #expect(passes(.eachOnce([.get]), requests) && !passes(.eachOnce([.set]), requests))
    }

    @Test func calls() {
        #expect(passes(.calls(1...1), [request("n1"), request("n2"), request("n3", .get, call: 0)]))
        #expect(!passes(.calls(1...1)))
        let two = [request("n1"), request("n2", call: 8)]
        #expect(passes(.calls(2...2), two) && !passes(.calls(1...1), two))
    }

    @Test func times() {
        let waited = [request("n1", answeredAt: 10), request("n2", at: 12), request("n1", at: 60)]
        #expect(passes(.waited(.any, [.set], milliseconds: 50), waited))
        #expect(!passes(.waited(.any, [.set], milliseconds: 70), waited))
        #expect(passes(.waited(.named("n2"), [.set], milliseconds: 70), waited))
        #expect(passes(.timeout([.set], maxMilliseconds: 1000), waited))
        #expect(!passes(.timeout([.set], maxMilliseconds: 999), waited))
        #expect(!passes(.timeout([.set], maxMilliseconds: 1000), [request("n1", timeout: 0)]))
    }

    @Test func whatIsStored() {
        var store = FakeStore()
        store.put([1], [2])
        store.put([3], [4], expiresAt: 1000)
        #expect(passes(.stored(key: [1], value: [2]), store: store))
        #expect(
            !passes(.stored(key: [1], value: [3]), store: store) && !passes(.stored(key: [1], value: nil), store: store)
        )
        #expect(passes(.stored(key: [3], value: nil), store: store), "it has expired")
        #expect(passes(.stored(key: [5], value: nil), store: store))
    }
}
