import KVCore
import KVEventLoop
import KVServerProtocol
import KVWire
import Testing

@testable import KVGRPC

/// Calls that are too old or too many, and what their stubs are told.
struct SheddingTests {
    private let driver = SessionDriver()

    @Test func aCallThatHasExpiredInTheSocketNeverReachesTheNode() {
        driver.receiveGet(age: 1000)
        driver.receiveGet(age: 999)
        #expect(driver.takeRequests().map { $0.call.waitedMilliseconds(now: SessionDriver.now) } == [999])
        #expect(driver.totals.map(\.errors) == [["DEADLINE_EXCEEDED": 1]])
    }

    @Test func aCallIsShedByItsTimeoutAndCountedOnce() throws {
        driver.receiveGet(age: 250)
        let request = try #require(driver.takeRequests().first)
        #expect(!Shedding(timeouts: 999).refuses(request))
        #expect(Shedding(timeouts: 1000).refuses(request))
        let output = OutputBuffer()
        Overload.refuse(request.requestID, to: output)
        withExtendedLifetime(output) { driver.session.deliver(output.bytes) }
        driver.receiveCancellation(of: request.requestID)
        #expect(driver.totals.map(\.errors) == [["RESOURCE_EXHAUSTED": 1]])
        #expect(driver.totals.map(\.latency.seconds) == [0.25])
    }

    @Test(arguments: [(100, "CANCELLED"), (990, "DEADLINE_EXCEEDED")] as [(UInt64, String)])
    func aCallerThatLeavesIsCounted(age: UInt64, outcome: String) throws {
        driver.receiveGet(age: age)
        driver.receiveCancellation(of: try #require(driver.takeRequests().first).requestID)
        #expect(driver.totals.map(\.errors) == [[outcome: 1]])
    }

    @Test func aShedCallIsToldWhenToComeBack() throws {
        let answer = try GRPCTestServer().get("shed")
        #expect(answer.status == "8")
        #expect(answer.headers["grpc-retry-pushback-ms"] == "\(Overload.error.retryAfterMilliseconds)")
    }

    /// A write in doubt gets UNAVAILABLE only if it has an id.
    @Test(arguments: [StatusCode.unavailable, .unknown]) func onlyAWriteWithAnIDMayBeRetriedInDoubt(code: StatusCode) {
        let trailers = RPCError(code, "in doubt", reason: .indeterminate).trailers
        #expect(trailers.first { $0.name == "grpc-retry-pushback-ms" }?.value == (code == .unknown ? "-1" : nil))
    }
}
