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

    @Test(arguments: [31, 32], [100, 600])
    func nearlyExpiredCallsAreRefusedOnACrowdedConnectionWithTimeouts(timeouts: Int, openCalls: Int) {
        for _ in 0..<timeouts { driver.receiveGet(age: 1000) }
        for _ in 0..<openCalls {
            driver.receiveGet()
            #expect(driver.takeRequests().count == 1)
        }
        driver.receiveGet(timeout: "99m")
        driver.receiveGet(timeout: "100m")
        let expected: [UInt32] = timeouts == 32 && openCalls == 600 ? [100] : [99, 100]
        #expect(driver.takeRequests().map(\.call.timeoutMilliseconds) == expected)
    }

    @Test func staleCallsAreResetAsUnprocessedAndLeaveNothingBehind() {
        for _ in 0..<32 { driver.receiveGet(age: 1000) }
        for _ in 0..<600 {
            driver.receiveGet()
            _ = driver.takeRequests()
        }
        _ = driver.session.write(to: OutputBuffer(), limit: 1 << 20)
        let heldBytes = driver.session.heldBytes
        driver.receiveGet(timeout: "1m")
        let output = OutputBuffer()
        _ = driver.session.write(to: output, limit: 1 << 20)
        let refusal = HTTP2Probe.Frame(type: HTTP2Probe.FrameType.reset, stream: 2 * 632 + 1, payload: [0, 0, 0, 7])
        #expect(withExtendedLifetime(output) { Array(output.bytes) } == refusal.bytes)
        #expect(driver.totals.map(\.errors) == [["DEADLINE_EXCEEDED": 32, "UNAVAILABLE": 1]])
        // No number of refusals ends the connection.
        for _ in 0..<12_000 {
            driver.receiveGet(timeout: "1m")
            _ = driver.session.write(to: OutputBuffer(), limit: 1 << 20)
        }
        #expect(driver.takeRequests().isEmpty && driver.session.heldBytes == heldBytes && !driver.session.isOver)
    }

    /// A proxy sends the calls of many clients on one connection.
    @Test(arguments: ["Lock", "Watch", "WatchStream"]) func longPollsDoNotCrowdAConnection(method: String) {
        for _ in 0..<600 {
            driver.receiveCall(method)
            #expect(driver.takeRequests().count == 1)
        }
        for _ in 0..<32 { driver.receiveGet(age: 1000) }
        #expect(driver.takeRequests().isEmpty)
        driver.receiveGet(timeout: "50m")
        #expect(driver.takeRequests().count == 1)
    }

    @Test(arguments: [49, 50]) func aSecondConnectionIsThrottledIfHalfOfItsCallsAreShed(shedCount: Int) {
        let port = GRPCPort()
        let drivers = [SessionDriver(port: port, connection: 1), SessionDriver(port: port, connection: 2)]
        for driver in drivers {
            for _ in 0..<100 { driver.receiveGet() }
            let output = OutputBuffer()
            for request in (0..<13).flatMap({ _ in driver.takeRequests() }).prefix(shedCount) {
                Overload.refuse(request.requestID, to: output)
            }
            withExtendedLifetime(output) { driver.session.deliver(output.bytes) }
            driver.receiveGet()
        }
        #expect(drivers.map(\.session.needsTimer) == [false, shedCount == 50])
    }

    @Test func staleCallFilterEndsASecondAfterTheTimeouts() {
        var filter = StaleCallFilter()
        filter.beginRead(now: .zero)
        for _ in 0..<32 { filter.noteTimeout() }
        let reads: [(UInt64, UInt32)] = [(1, 0), (2, 100), (101, 100), (950, 0), (1000, 100), (1001, 0)]
        for (time, expected) in reads {
            filter.beginRead(now: .zero + time)
            #expect(filter.minTimeoutMilliseconds == expected)
            filter.endRead(excessCalls: 1, now: .zero + time) { 0 }
        }
    }

    /// A client resets each call that times out.
    @Test func manyResetsDoNotEndAConnection() throws {
        for _ in 0..<3000 {
            driver.receiveGet()
            driver.receiveCancellation(of: try #require(driver.takeRequests().first).requestID)
            _ = driver.session.write(to: OutputBuffer(), limit: 1 << 20)
        }
        #expect(!driver.session.isOver)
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
