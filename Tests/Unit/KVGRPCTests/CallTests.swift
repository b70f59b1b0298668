import KVCore
import KVEventLoop
import KVServerProtocol
import KVWire
import Synchronization
import Testing

@testable import KVGRPC

struct CallTests {
    @Test func callsAreAnsweredAtOnceOrLateOrInSteps() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        #expect(try client.get("here").value == "here")
        let late = client.send("/kv.Kv/Get", GetRequest(key: Array("late".utf8)).encoded())
        #expect(client.answer(to: client.send("/kv.Kv/GetShardContents", [])).value == "steps")
        server.shared.answerLate()
        #expect(client.answer(to: late).value == "late")
        #expect(try client.get("elsewhere").status == "14")
        #expect(client.answer(to: client.send("/kv.Kv/Delete", [], [("grpc-timeout", "1H")])).value == "60 min")
        #expect(client.answer(to: client.send("/kv.Kv/Delete", [], [("grpc-timeout", "0m")])).status == "4")
        let answer = try client.get("big1000000")
        #expect(answer.value?.utf8.count == 1_000_000)
        #expect(answer.status == "0")
    }

    @Test func errorsTellWhyAndWhenToComeBack() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        let busy = client.answer(to: client.send("/kv.Kv/Set", SetRequest(key: [1], value: []).encoded()))
        #expect(busy.status == "8")
        #expect(busy.headers["grpc-message"] == "busy")
        #expect(busy.headers["grpc-retry-pushback-ms"] == "1020")
        #expect(busy.headers["grpc-status-details-bin"] != nil)
        let malformed = client.answer(to: client.send("/kv.Kv/Get", [0xff]))
        #expect(malformed.status == "3")
        #expect(malformed.headers["grpc-message"] == "no Get: 100 %25 wrong")
        let unknown = client.answer(to: client.send("/kv.PeerService/Store", []))
        #expect(unknown.status == "12")
        #expect(try client.get("here").value == "here")
    }

    @Test func whatIsNoCallIsRefusedAsHTTP() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        let fields = [(":method", "GET"), (":scheme", "http"), (":authority", "test"), (":path", "/")]
        let flags = HTTP2Probe.endHeaders | HTTP2Probe.endStream
        let frame = HTTP2Probe.Frame(type: 1, flags: flags, stream: 1, payload: HTTP2Probe.block(fields))
        client.send(frame.bytes)
        #expect(client.answer(to: 1).headers[":status"] == "415")
    }

    @Test func healthFollowsTheNode() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 1]])
        let watch = client.send("/grpc.health.v1.Health/Watch", [])
        var states: [UInt8] = []
        while states.count < 2, let frame = client.receive() {
            guard frame.stream == watch, frame.type == HTTP2Probe.FrameType.data else { continue }
            states.append(frame.payload.last!)
            server.server.setServing(false)
        }
        #expect(states == [1, 2])
        #expect(client.answer(to: client.send("/grpc.health.v1.Health/Check", [])).messages == [[8, 2]])
    }

    @Test func aDrainingServerAnswersTheCallsUnderWay() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        _ = client.send("/grpc.health.v1.Health/Watch", [])
        let late = client.send("/kv.Kv/Get", GetRequest(key: Array("late".utf8)).encoded())
        #expect(try client.get("here").value == "here")
        server.server.beginDraining()
        while let frame = client.receive(), frame.type != HTTP2Probe.FrameType.goAway {}
        #expect(eventually { server.server.owesAnswers })
        server.shared.answerLate()
        #expect(client.answer(to: late).value == "late")
        while client.receive() != nil {}
        #expect(client.isAtEnd)
    }

    @Test func aDrainWaitsForARequestThatIsStillArriving() throws {
        let server = try GRPCTestServer { $0.threadCount = 1 }
        let client = try HTTP2Probe(server.address)
        let (stream, bytes) = client.call("/kv.Kv/Get", GetRequest(key: Array("slow".utf8)).encoded())
        _ = client.send(Array(bytes.dropLast()))
        // Another connection's answer shows that the loop has read the first one.
        #expect(try server.get("here").value == "here")
        server.server.beginDraining()
        while let frame = client.receive(), frame.type != HTTP2Probe.FrameType.goAway {}
        #expect(eventually { server.server.owesAnswers })
        _ = client.send([bytes.last!])
        #expect(client.answer(to: stream).value == "slow")
    }

    /// The client may repeat such a call elsewhere, so it must not be executed here.
    @Test func aCallBehindTheLastStreamOfGoAwayIsNotExecuted() throws {
        for isDraining in [false, true] {
            let driver = SessionDriver()
            if isDraining { driver.session.beginDraining() }
            driver.receiveGet()
            #expect(driver.takeRequests().count == (isDraining ? 0 : 1))
        }
    }

    @Test(arguments: [("1H", 3_600_000), ("2M", 120_000), ("3S", 3000), ("4m", 4), ("5001u", 6), ("1n", 1), ("0m", 0)])
    func timeoutsAreRoundedUp(text: String, milliseconds: UInt64) {
        #expect(Array(text.utf8).withUnsafeBytes { GRPCTimeout.milliseconds($0) } == milliseconds)
    }

    @Test(arguments: ["", "m", "5", "-1S", "123456789S", "1 S", "1x"])
    func otherTimeoutsAreNone(text: String) {
        #expect(Array(text.utf8).withUnsafeBytes { GRPCTimeout.milliseconds($0) } == nil)
    }
}
