import Glibc
import KVCore
import KVMetadata
import KVServerProtocol
import KVWire
import Synchronization
import Testing

@testable import KVEventLoop

/// Requests and replies over real sockets.
struct ServerRequestTests {
    @Test(arguments: [1, 3]) func pipelinedRequestsOfManyConnections(threadCount: Int) throws {
        let server = try TestServer { $0.threadCount = threadCount }
        let clients = try (0..<7).map { _ in try server.client() }
        #expect(server.server.connectionCount == 7)
        for round in 0..<20 {
            for (number, client) in clients.enumerated() {
                try client.send((0..<UInt32(100)).flatMap { TestClient.get("\(number).\(round).\($0)", requestID: $0) })
            }
            for (number, client) in clients.enumerated() {
                for requestID in 0..<UInt32(100) {
                    let frame = try #require(try client.receive())
                    #expect(frame.header.requestID == requestID)
                    #expect(frame.value == Array("\(number).\(round).\(requestID)".utf8))
                }
            }
        }
        #expect(server.counters.requests.load(ordering: .relaxed) == 7 * 20 * 100)
        #expect(server.counters.loops.load(ordering: .relaxed) == threadCount)
    }

    /// Those that come alone wait for each other, while other connections' bytes are read, answered or thrown away.
    @Test func aRequestFromEachOfManyConnections() throws {
        let server = try TestServer {
            $0.threadCount = 1
            $0.lingerMilliseconds = 60_000
        }
        let clients = try (0..<40).map { _ in try server.client() }
        let stranger = try TestClient(server.address)
        try stranger.send(.init(repeating: 0xAA, count: 100))
        #expect(try stranger.receive()?.header.type == FrameType.goAway.rawValue)
        try eventually("some came in one pass") {
            for (number, client) in clients.enumerated() {
                let request = TestClient.get("key \(number)", requestID: UInt32(number))
                switch number % 4 {
                case 0: try client.send(request + request)
                case 1: try client.send(Array(request.prefix(20)))
                default: try client.send(request)
                }
                if number == 20 { try stranger.send(.init(repeating: 0xAA, count: 4000)) }
            }
            for (number, client) in clients.enumerated() {
                let request = TestClient.get("key \(number)", requestID: UInt32(number))
                if number % 4 == 1 { try client.send(Array(request.dropFirst(20))) }
                for _ in 0..<(number % 4 == 0 ? 2 : 1) {
                    let frame = try #require(try client.receive())
                    #expect(frame.header.requestID == UInt32(number))
                    #expect(frame.value == Array("key \(number)".utf8))
                }
            }
            return server.counters.crossConnectionBatch.load(ordering: .relaxed) > 0
        }
    }

    private static func long(steps: UInt8, requestID: UInt32) -> [UInt8] {
        TestClient.frame(FrameHeader(type: .request, code: Method.getStatus.rawValue, requestID: requestID), [steps])
    }

    /// Answers that take many steps come whole and in their place, and others' requests are answered in between.
    @Test func requestsThatTakeLongLeaveOthersAlone() throws {
        let server = try TestServer { $0.threadCount = 1 }
        let (greedy, other) = (try server.client(), try server.client())
        let count = UInt32(100)
        try greedy.send(
            (0..<count).flatMap { number in
                Self.long(steps: 250, requestID: 2 * number) + TestClient.get("after", requestID: 2 * number + 1)
            }
        )
        for requestID in 0..<UInt32(20) {
            try other.get("in between", requestID: requestID)
            #expect(try other.receive()?.header.requestID == requestID)
        }
        #expect(server.counters.steps.load(ordering: .relaxed) < 250 * Int(count))
        for number in 0..<count {
            let long = try #require(try greedy.receive())
            #expect(long.header.requestID == 2 * number && long.payload.count == 2_500_000)
            #expect(long.payload.first == 250 && long.payload.last == 1)
            #expect(try greedy.receive()?.value == Array("after".utf8))
        }
        try eventually("the memory is back") { server.heldBytes == 0 }
    }

    /// What a client that has left asked for is not done.
    @Test func requestsOfClientsThatLeaveEnd() throws {
        let server = try TestServer { $0.threadCount = 1 }
        let client = try server.client()
        try client.send((0..<UInt32(1000)).flatMap { Self.long(steps: 250, requestID: $0) })
        try eventually("it is served") { server.counters.steps.load(ordering: .relaxed) > 0 }
        client.close()
        try eventually("the connection is closed") { server.server.connectionCount == 0 }
        #expect(server.counters.steps.load(ordering: .relaxed) < 100_000)
        try server.expectItServes()
    }

    @Test func bytesThatArriveOneByOne() throws {
        let server = try TestServer()
        let client = try TestClient(server.address)
        for byte in Preface.bytes + TestClient.get("a", requestID: 1) + TestClient.get("bc", requestID: 2) {
            try client.send([byte])
            usleep(500)
        }
        #expect(try client.receive()?.header.type == FrameType.hello.rawValue)
        #expect(try client.receive()?.value == Array("a".utf8))
        #expect(try client.receive()?.value == Array("bc".utf8))
    }

    @Test(arguments: 0..<6) func randomPieces(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let server = try TestServer()
        let client = try server.client()
        // Around the sizes where the server changes how it reads.
        let sizes = [0, 1, 100, 4000, 4096, 4200, 65_000, 65_536, 70_000, 262_144, 300_000, 3_000_000].shuffled(
            using: &random
        )
        var stream: [UInt8] = []
        for (number, size) in sizes.enumerated() {
            let request = SetRequest(key: [1], value: .init(repeating: 9, count: size))
            let header = FrameHeader(type: .request, code: Method.set.rawValue, requestID: UInt32(number))
            stream += TestClient.frame(header, request.encoded())
            stream += TestClient.get("after \(size)", requestID: UInt32(100 + number))
        }
        var rest = stream[...]
        while !rest.isEmpty {
            let longest = 1 << Int.random(in: 4...20, using: &random)
            let piece = rest.prefix(.random(in: 1...longest, using: &random))
            try client.send(Array(piece))
            rest = rest.dropFirst(piece.count)
        }
        for (number, size) in sizes.enumerated() {
            let reply = try #require(try client.receive())
            #expect(reply.header.requestID == UInt32(number))
            #expect(reply.header.code == 0)
            #expect(try client.receive()?.value == Array("after \(size)".utf8))
        }
        try eventually("nothing is kept") { server.heldBytes == 0 }
    }

    @Test func largeValues() throws {
        let server = try TestServer()
        let client = try server.client()
        let value = [UInt8](repeating: 3, count: 20 << 20)
        let header = FrameHeader(type: .request, code: Method.set.rawValue, requestID: 1)
        try client.send(TestClient.frame(header, SetRequest(key: [1], value: value).encoded()))
        #expect(try client.receive()?.header.code == 0)
        try client.get("big\(20 << 20)", requestID: 3)
        #expect(try client.receive()?.value == value)
        try eventually("the memory is back") { server.heldBytes == 0 }
    }

    /// More than one pass answers, in rounds whose output is of any size; read at once, and only when all is asked.
    @Test(arguments: [1, 1000, 60_000, 65_536, 200_000, 300_000]) func largeAnswersToManyRequests(bytes: Int) throws {
        let server = try TestServer()
        let client = try server.client()
        let count = UInt32(4_000_000 / max(bytes, 10_000))
        for waits in [false, true] {
            try client.send((0..<count).flatMap { TestClient.get("big\(bytes)", requestID: $0) })
            if waits { usleep(50_000) }
            for requestID in 0..<count {
                let frame = try #require(try client.receive())
                #expect(frame.header.requestID == requestID)
                #expect(frame.value == [UInt8](repeating: UInt8(truncatingIfNeeded: requestID), count: bytes))
            }
        }
        try eventually("the memory is back") { server.heldBytes == 0 }
    }

    private static func delete(_ requestID: UInt32, bytes: Int = 10) -> [UInt8] {
        let header = FrameHeader(type: .request, code: Method.delete.rawValue, requestID: requestID)
        return TestClient.frame(header, [UInt8](repeating: 1, count: bytes))
    }

    @Test(arguments: [1, 3] as [UInt32]) func answersThatComeLateFindAClientThatSendsNoMore(count: UInt32) throws {
        let server = try TestServer()
        let client = try server.client()
        try client.send((0..<count).flatMap { Self.delete($0) })
        try eventually("they are taken") { server.counters.deletes.withLock(\.count) == Int(count) }
        client.endSending()
        usleep(20_000)
        server.counters.answerDeletes()
        for requestID in 0..<count { #expect(try client.receive()?.header.requestID == requestID) }
        #expect(try client.receive() == nil)
        try eventually("the connection is closed") { server.server.connectionCount == 0 }
    }

    /// Requests whose answers wait for others take memory, so a client can't send as many as it likes.
    @Test(arguments: [100, 1 << 20], [1, 2]) func requestsThatWaitForOthersAreBounded(bytes: Int, loops: Int) throws {
        let server = try TestServer { $0.threadCount = loops }
        let client = try server.client()
        let request = Self.delete(1, bytes: bytes)
        let count = (64 << 20) / (request.count + 512)
        let sent = try client.sendWhileItIsTaken((0..<count).flatMap { _ in request })
        let takenBytes = server.counters.deletes.withLock(\.count) * max(512, request.count)
        let windowBytes = Scheduler.nodeWindowBytes / loops
        // A connection may always have two requests in flight.
        #expect(takenBytes >= windowBytes && takenBytes <= max(2 * windowBytes - 1, 2 * request.count))
        try server.expectItServes()
        var answered = 0
        while answered < (sent + request.count - 1) / request.count {
            // The last one was sent in part.
            if answered == sent / request.count { try client.send(Array(request[(sent % request.count)...])) }
            try eventually("more are taken") { server.counters.deletes.withLock(\.count) > 0 }
            let count = server.counters.answerDeletes()
            for _ in 0..<count { try #require(try client.receive()?.header.code == 0) }
            answered += count
        }
        try eventually("the memory is back") { server.heldBytes == 0 }
    }

    /// A small request may hold a large value until it is answered.
    @Test func whatWaitingRequestsHoldIsBounded() throws {
        let server = try TestServer()
        server.counters.bytesOfDelete.store(1 << 20, ordering: .relaxed)
        let client = try server.client()
        try client.send((0..<100).flatMap { Self.delete($0) })
        try eventually("it holds all that it may") { server.counters.deletes.withLock(\.count) >= 2 }
        try server.expectItServes()
        #expect(server.counters.deletes.withLock(\.count) <= 3)
        var answered = 0
        try eventually("all are taken") {
            answered += server.counters.answerDeletes()
            return answered == 100
        }
        try eventually("the memory is back") { server.heldBytes == 0 }
    }

    @Test func connectionsOfOneCallerShareItsWindowButEachGetsOn() throws {
        let server = try TestServer { $0.threadCount = 1 }
        server.counters.bytesOfDelete.store(256 << 10, ordering: .relaxed)
        let clients = try (0..<20).map { _ in try server.client() }
        for client in clients { try client.send((0..<100).flatMap { Self.delete($0) }) }
        try eventually("each has two under way") { server.counters.deletes.withLock(\.count) >= 40 }
        try server.expectItServes()
        #expect(server.counters.deletes.withLock(\.count) <= 48)
    }

    @Test func aConnectionGoesOnWhenOthersHaveOpenedTheWindow() throws {
        let server = try TestServer { $0.threadCount = 1 }
        let (waiting, heavy) = (try server.client(), try server.client())
        func receiveDeletes(_ count: Int) throws {
            try eventually("they arrive") { server.counters.deletes.withLock(\.count) == count }
        }
        try heavy.send(Self.delete(1, bytes: Scheduler.nodeWindowBytes))
        try receiveDeletes(1)
        try waiting.send(Self.delete(2) + Self.delete(3))
        try receiveDeletes(3)
        try waiting.get("a", requestID: 4)
        server.counters.deletes.withLock { $0[0] }.send(MutationResponse())
        #expect(try waiting.receive()?.header.requestID == 4)
    }

    @Test func whatWasAskedBeforeTheClientStoppedSendingIsAnswered() throws {
        let server = try TestServer()
        let client = try server.client()
        try client.send((0..<UInt32(50)).flatMap { TestClient.get("big100000", requestID: $0) })
        client.endSending()
        for requestID in 0..<UInt32(50) { #expect(try client.receive()?.header.requestID == requestID) }
        #expect(try client.receive() == nil)
        try eventually("the connection is closed") { server.server.connectionCount == 0 }
    }

    @Test func tooLargeARequestLeavesTheConnectionUsable() throws {
        let server = try TestServer {
            $0.requestLimit.bytes = Limits(maxKeyBytes: 10, maxValueBytes: 1000).maxPayloadBytes
        }
        let client = try server.client()
        let header = FrameHeader(type: .request, code: Method.set.rawValue, requestID: 1)
        try client.send(TestClient.frame(header, .init(repeating: 0, count: 500_000)))
        try client.get("next", requestID: 2)
        let refusal = try #require(try client.receive())
        #expect(refusal.error.code == .resourceExhausted)
        #expect(refusal.error.reason == .tooLarge)
        #expect(try client.receive()?.value == Array("next".utf8))
    }

    @Test func aHandlerIsMaintainedIdleAndBusy() throws {
        let server = try TestServer()
        let maintenances = server.counters
        try eventually("idle") { maintenances.maintenances.load(ordering: .relaxed) > 4 }
        let client = try server.client()
        let before = maintenances.maintenances.load(ordering: .relaxed)
        try eventually("busy") {
            try client.get("x", requestID: 1)
            _ = try client.receive()
            return maintenances.maintenances.load(ordering: .relaxed) > before + 4
        }
    }
}
