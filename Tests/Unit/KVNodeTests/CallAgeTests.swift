import KVCore
import KVServerProtocol
import KVWire
import Testing

@testable import KVNode

/// A call's age decides whether it may write (S11), and shows in its latency.
struct CallAgeTests {
    private let set = SetRequest(key: [1], value: [1])

    @Test func aWriteExpiresWithItsTimeoutButAReadDoesNot() {
        let server = Server()
        #expect(server.submit(set, timeout: 1000, age: 1000).error?.reason == .notReady)
        #expect(server.submit(GetRequest(key: [1]), timeout: 1000, age: 1000).response?.wasFound == false)
        #expect(server.submit(set, timeout: 1000, age: 999).response != nil)
    }

    @Test(arguments: [0, 1000] as [UInt32]) func afterAStallAnOldConnectionMustCatchUp(timeout: UInt32) {
        let server = Server()
        server.now += 20_000
        let first = server.submit(set, timeout: timeout)
        server.now += 499
        let second = server.submit(set, timeout: timeout)
        #expect(first.isWaiting, "a retry would come too early")
        for timer in server.world.takeTimers() { timer() }
        #expect(first.error?.reason == .notReady)
        #expect(second.error?.reason == .notReady)
        server.now += 1
        #expect(server.submit(set, timeout: timeout).response != nil)
    }

    @Test func afterAStallANewConnectionWritesAtOnce() {
        let server = Server()
        server.now += 20_000
        server.handler.accepted(connection: 1, from: "10.0.0.9")
        #expect(server.submit(set, timeout: 1000).response != nil)
    }

    @Test func aForwardedCallIsCountedOnceWithAllItsWaits() throws {
        let replicas = Replicas()
        let write = replicas.n2.submit(set, timeout: 5000, age: 300)
        for _ in 1...2 {
            try #require(replicas.n2.world.takeSent().first).complete(.failure(.refused))
            replicas.pass(milliseconds: 100)
        }
        try #require(replicas.n2.world.takeSent().first).answer(MutationResponse())
        #expect(write.response != nil)
        let total = try #require(replicas.n2.node.callTotals.first { $0.command == "Set" })
        #expect(total.errors.isEmpty)
        #expect(total.latency.count == 1)
        #expect(total.latency.seconds == 0.5)
    }
}
