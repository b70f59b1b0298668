import Glibc
import KVEventLoop
import KVShardMap
import KVWire
import Testing

@testable import KVGRPC

/// What may arrive on an open port. Afterwards the server serves others, and holds nothing of it.
struct HostileTests {
    private typealias Frame = HTTP2Probe.Frame
    private typealias FrameType = HTTP2Probe.FrameType

    private func expectItServes(_ server: GRPCTestServer) throws {
        #expect(try server.get("still there").value == "still there")
    }

    @Test func garbageHurtsNobody() throws {
        let server = try GRPCTestServer()
        let request = Array("GET / HTTP/1.1\r\nHost: x\r\n\r\n".utf8)
        let wrong = try HTTP2Probe(server.address, settings: nil)
        wrong.send(request)
        while wrong.receive() != nil {}
        #expect(wrong.isAtEnd)
        var random = SeededRandom(seed: 7)
        for round in 0..<300 {
            let client = try HTTP2Probe(server.address, settings: round % 3 == 0 ? nil : [])
            var bytes: [UInt8] = []
            // Frames that are right but for one part.
            for _ in 0..<Int.random(in: 0..<20, using: &random) {
                let count = Int.random(in: 0..<200, using: &random)
                let payload = (0..<count).map { _ in UInt8.random(in: .min ... .max, using: &random) }
                let frame = Frame(
                    type: .random(in: 0..<12, using: &random),
                    flags: .random(in: .min ... .max, using: &random),
                    stream: .random(in: 0..<8, using: &random),
                    payload: payload
                )
                bytes += Bool.random(using: &random) ? frame.bytes : client.call("/kv.Kv/Get", payload).bytes
            }
            client.send(bytes)
        }
        try expectItServes(server)
    }

    @Test func headersAreBounded() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        let fields = HTTP2Probe.callFields("/kv.Kv/Get") + Array(repeating: ("a", "b"), count: 600)
        client.send(Frame(type: FrameType.headers, flags: 5, stream: 1, payload: HTTP2Probe.block(fields)).bytes)
        #expect(client.answer(to: 1).headers["reset"] != nil)
        // Headers without an end.
        let flood = try HTTP2Probe(server.address)
        flood.send(Frame(type: FrameType.headers, stream: 1, payload: HTTP2Probe.block([("a", "b")])).bytes)
        let more = Frame(type: FrameType.continuation, stream: 1, payload: HTTP2Probe.block([("a", "b")])).bytes
        for _ in 0..<10_000 where !flood.send(more) { break }
        while flood.receive() != nil {}
        #expect(flood.isAtEnd)
        try expectItServes(server)
    }

    /// A name that announces 65,000 bytes, and never ends. After the invalid field `A: b`, nghttp2 ignores the block.
    @Test(arguments: [[], [0, 1, 0x41, 1, 0x62]]) func aHeaderFieldIsBoundedBeforeItIsWhole(first: [UInt8]) throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        let start: [UInt8] = [0, 0x7F, 0xE9, 0xFA, 0x03]
        let letters = [UInt8](repeating: 0x61, count: 16_000)
        client.send(Frame(type: FrameType.headers, stream: 1, payload: first + start + letters).bytes)
        client.send(Frame(type: FrameType.continuation, stream: 1, payload: letters).bytes)
        while client.receive() != nil {}
        #expect(client.isAtEnd)
    }

    @Test(arguments: [1, 2, 7, 1000]) func headerBlocksAreMeasuredHoweverTheyArrive(step: Int) {
        let frames = [
            (FrameType.headers, 60), (FrameType.data, 300), (FrameType.headers, 50), (FrameType.continuation, 50),
        ]
        let bytes =
            [UInt8](repeating: 1, count: 24)
            + frames.flatMap { Frame(type: $0, stream: 1, payload: .init(repeating: 9, count: $1)).bytes }
        for limit in [99, 100] {
            var meter = HeaderBlockMeter()
            let fits = stride(from: 0, to: bytes.count, by: step).allSatisfy {
                bytes[$0...].prefix(step).withUnsafeBytes { meter.follow($0, limit: limit) }
            }
            #expect(fits == (limit == 100))
        }
    }

    @Test func messagesAreBounded() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        let headers = HTTP2Probe.block(HTTP2Probe.callFields("/kv.Kv/Get"))
        client.send(Frame(type: FrameType.headers, flags: 4, stream: 1, payload: headers).bytes)
        client.send(Frame(type: FrameType.data, stream: 1, payload: [0, 0xff, 0xff, 0xff, 0xff, 1]).bytes)
        #expect(client.answer(to: 1).status == "8")
        try expectItServes(server)
    }

    @Test func callsThatAreGivenUpCostNothingLater() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        for _ in 0..<20_000 {
            let call = client.call("/kv.Kv/Get", GetRequest(key: Array("big100000".utf8)).encoded())
            guard
                client.send(
                    call.bytes + Frame(type: FrameType.reset, stream: call.stream, payload: [0, 0, 0, 8]).bytes
                )
            else { break }
        }
        try expectItServes(server)
        #expect(server.heldBytes < 4 << 20)
    }

    @Test func floodsOfControlFramesEndTheConnection() throws {
        let server = try GRPCTestServer { $0.sendTimeoutMilliseconds = 100 }
        let frames = [
            Frame(type: FrameType.ping, payload: Array(repeating: 1, count: 8)),
            Frame(type: FrameType.settings, payload: [0, 3, 0, 0, 0, 9]),
        ]
        for frame in frames {
            let client = try HTTP2Probe(server.address)
            client.ping()
            defer { withExtendedLifetime(client) {} }
            let many = Array(repeating: frame.bytes, count: 1000).flatMap { $0 }
            // Nothing is read of the answers.
            for _ in 0..<2000 where !client.send(many) { break }
            #expect(eventually { server.server.connectionCount == 0 })
        }
        try expectItServes(server)
    }

    @Test func whoDoesNotReadCostsABoundedAmount() throws {
        let server = try GRPCTestServer()
        // No room for a single byte of an answer.
        let client = try HTTP2Probe(server.address, settings: [0, 4, 0, 0, 0, 0])
        for _ in 0..<500 { _ = client.send("/kv.Kv/Get", GetRequest(key: Array("big1000000".utf8)).encoded()) }
        client.ping()
        #expect(server.heldBytes < 4 << 20)
        try expectItServes(server)
    }

    @Test func incompleteMessagesHaveABudget() throws {
        let server = try GRPCTestServer { $0.memoryBudgetBytes = 4 << 20 }
        let client = try HTTP2Probe(server.address)
        let headers = HTTP2Probe.block(HTTP2Probe.callFields("/kv.Kv/Set"))
        var stream: UInt32 = 1
        sending: while stream < 2000 {
            client.send(Frame(type: FrameType.headers, flags: 4, stream: stream, payload: headers).bytes)
            let start: [UInt8] = [0, 0, 0x10, 0, 0]
            let part = Frame(
                type: FrameType.data,
                stream: stream,
                payload: start + [UInt8](repeating: 1, count: 16_000)
            )
            if !client.send(part.bytes) { break sending }
            stream += 2
        }
        while client.receive() != nil {}
        #expect(client.isAtEnd)
        try expectItServes(server)
        #expect(server.heldBytes < 1 << 20)
    }

    @Test func callsWithoutMessagesHaveABudgetToo() throws {
        let server = try GRPCTestServer { $0.memoryBudgetBytes = 256 << 10 }
        let client = try HTTP2Probe(server.address)
        client.send((0..<1000).flatMap { _ in client.call("/grpc.health.v1.Health/Watch", []).bytes })
        while client.receive() != nil {}
        #expect(client.isAtEnd)
        try expectItServes(server)
    }

    @Test func reflectionWaitsForItsReader() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address, settings: [0, 4, 0, 0, 0, 0])
        let headers = HTTP2Probe.block(
            HTTP2Probe.callFields("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
        )
        let questions = (0..<1000).flatMap { _ in HTTP2Probe.message([0x1a, 8] + Array("kv.proto".utf8)) }
        client.send(Frame(type: FrameType.headers, flags: 4, stream: 1, payload: headers).bytes)
        client.send(Frame(type: FrameType.data, stream: 1, payload: questions).bytes)
        while let frame = client.receive(), frame.type != FrameType.headers {}
        client.ping()
        try expectItServes(server)
        #expect((100_000..<2 << 20).contains(server.heldBytes))
    }

    @Test func anonymousClientsEndBeforeAClientThatHoldsMore() throws {
        let server = try GRPCTestServer(isGuarded: true) { $0.memoryBudgetBytes = 1 << 20 }
        let anonymous = try (0..<8).map { _ in try HTTP2Probe(server.address) }
        for anonymous in anonymous {
            let calls = (0..<100).map { _ in anonymous.call("/grpc.health.v1.Health/Watch", []) }
            anonymous.send(calls.flatMap(\.bytes))
            while let frame = anonymous.receive(), frame.stream != calls.last?.stream {}
        }
        // It reads no answer yet.
        let client = try HTTP2Probe(server.address, settings: [0, 4, 0, 0, 0, 0])
        _ = client.send(
            "/kv.Kv/Get",
            GetRequest(key: Array("big700000".utf8)).encoded(),
            [("authorization", "Bearer right")]
        )
        while let frame = client.receive(), frame.type != FrameType.headers {}
        client.ping()
        #expect(!client.isAtEnd)
        for _ in 0..<2000 where server.heldBytes > 1 << 20 { usleep(5000) }
        #expect(server.heldBytes <= 1 << 20)
        withExtendedLifetime(anonymous) {}
    }

    @Test func aCallThatTricklesIsGivenUp() throws {
        let server = try GRPCTestServer { ($0.frameTimeoutMilliseconds, $0.leastBytesPerSecond) = (200, 1 << 20) }
        let client = try HTTP2Probe(server.address)
        let call = client.call("/kv.Kv/Get", GetRequest(key: .init(repeating: 1, count: 150)).encoded())
        client.send(Array(call.bytes.dropLast(150)))
        for byte in call.bytes.suffix(150) {
            client.send([byte])
            usleep(5000)
        }
        #expect(client.answer(to: call.stream).headers["reset"] != nil)
    }

    @Test func whoStandsStillIsGivenUp() throws {
        let server = try GRPCTestServer { ($0.frameTimeoutMilliseconds, $0.prefaceTimeoutMilliseconds) = (100, 500) }
        let silent = try HTTP2Probe(server.address, settings: nil)
        while silent.receive() != nil {}
        #expect(silent.isAtEnd)
        let (idle, half) = (try HTTP2Probe(server.address), try HTTP2Probe(server.address))
        let headers = HTTP2Probe.block(HTTP2Probe.callFields("/kv.Kv/Get"))
        half.send(Frame(type: FrameType.headers, flags: 4, stream: 1, payload: headers).bytes)
        #expect(half.answer(to: 1).headers["reset"] != nil)
        // Who owes nothing may rest.
        #expect(try idle.get("here").value == "here")
    }
}
