import KVCore
import KVWire
import Synchronization
import Testing

@testable import KVService

/// Reads at a replica that has to ask the primary.
@Suite struct ResolveTests {
    private let server = Server(limits: Limits(maxKeyBytes: 100, maxValueBytes: 2 << 20), memoryLimitBytes: 16 << 20)
    private var key: [UInt8] { server.key() }

    /// Stores a value, and makes the node a replica of n2 without a lease.
    private func follow(withValueOf bytes: Int) throws {
        _ = try server.call(SetRequest(key: key, value: .init(repeating: 1, count: bytes)))
        var publication = try #require(server.node.publication(of: 1))
        publication.redirect.members[0].node = "n2"
        server.node.setPublication(of: 1, publication)
        server.node.table.setReadsUntil(1, 0)
        _ = server.world.takeTimers()
    }

    /// - Returns: the statuses of those that are answered at once.
    private func read(times: Int) -> [StatusCode?] {
        let frames = (0..<times).flatMap { Server.frame(.get, UInt32($0), GetRequest(key: key).encoded()) }
        return server.exchange(frames).map { StatusCode(rawValue: UInt8(truncatingIfNeeded: $0.header.code)) }
    }

    /// Answers the only question under way.
    /// - Returns: the values that readers get.
    private func answer(_ value: UInt8) throws -> [[UInt8]] {
        let questions = server.world.questions.withLock { exchange(&$0, with: []) }
        try #require(questions.count == 1)
        questions[0](.success(ResolveResponse(record: record([value]))))
        for timer in server.world.takeTimers() { timer() }
        return try server.exchange([]).map { try (Server.decode($0) as GetResponse).value }
    }

    private func record(_ value: [UInt8]) -> KVWire.Record {
        let version = Version(time: 9, writer: 2)
        return KVWire.Record(
            key: key,
            value: value,
            version: version,
            ttlMilliseconds: 0,
            expiresAt: 0,
            kind: .live,
            isCommitted: true
        )
    }

    /// The answer under way may be older than a write that returned before these readers came.
    @Test func readersThatComeLaterShareTheNextQuestion() throws {
        try follow(withValueOf: 1)
        #expect(read(times: 100).isEmpty)
        #expect(try answer(1) == [[1]])
        #expect(read(times: 2).isEmpty)
        #expect(try answer(2) == Array(repeating: [2], count: 99))
        #expect(try answer(3) == [[3], [3]])
        #expect(server.node.questions.withLock { $0.isEmpty })
    }

    /// An eighth of the memory holds four of the values: the question's, and three answers.
    @Test func readersOfLargeValuesAreRefusedBeyondALimit() throws {
        try follow(withValueOf: 512 << 10)
        for _ in 0..<2 {
            #expect(read(times: 10) == Array(repeating: .resourceExhausted, count: 7))
            #expect(try answer(1).count + answer(2).count == 3)
        }
    }

    @Test func readersOfSmallValuesAreRefusedBeyondALimitOfTheirOwn() throws {
        try follow(withValueOf: 1)
        let booking = server.node.awaitedValues.book(1 << 30)
        defer { withExtendedLifetime(booking) {} }
        #expect(read(times: 2000).isEmpty)
        #expect(read(times: 100).contains(.resourceExhausted))
    }

    @Test(arguments: [false, true]) func aFailedQuestionIsRepeatedUnlessItsClientHasLeft(hasLeft: Bool) throws {
        try follow(withValueOf: 1)
        #expect(read(times: 1).isEmpty)
        if hasLeft { server.handler.ended(connection: 1) }
        server.world.questions.withLock { $0.removeFirst() }(.failure(server.node.notReady(1)))
        for timer in server.world.takeTimers() { timer() }
        #expect(server.world.questions.withLock { $0.isEmpty } == hasLeft)
    }

    /// A primary without a lease asks its replicas before it says that a condition fails.
    @Test(arguments: [false, true]) func aConditionWaitsOnlyWhileThereIsRoom(isFull: Bool) throws {
        _ = try server.call(SetRequest(key: key, value: [1]))
        server.node.table.setReadsUntil(1, 0)
        let booking = server.node.forwardedWrites.book(isFull ? server.node.waitingLimitBytes : 0)
        defer { withExtendedLifetime(booking) {} }
        let request = SetRequest(key: key, value: [2], condition: WriteCondition(isAbsent: true))
        let codes = server.exchange(Server.frame(.set, 1, request.encoded())).map(\.header.code)
        #expect(codes.contains(Overload.error.headerCode) == isFull)
    }

    @Test func aHastyReaderDoesNotShortenTheQuestion() throws {
        try follow(withValueOf: 1)
        server.node.resolve(key, of: 1, for: Reader(deadline: server.world.now + 1, client: nil)) { _ in }
        #expect(server.world.lastTimeout.load(ordering: .relaxed) == server.node.times.silence)
    }

    /// As at a replica that joins, and has no record yet.
    @Test(arguments: [false, true]) func aValueThatIsLargerThanExpectedIsBookedFirst(isSent: Bool) throws {
        try follow(withValueOf: 1)
        #expect(read(times: 11).isEmpty)
        _ = try answer(1)
        #expect(server.world.lastRequest.withLock { $0?.maxValueBytes } == Node.smallValueBytes)
        let whole = ResolveResponse(record: record(.init(repeating: 1, count: 400 << 10)))
        server.world.questions.withLock { $0.removeFirst() }(.success(isSent ? whole : whole.limited(toValueBytes: 1)))
        #expect(read(times: 0) == Array(repeating: .resourceExhausted, count: 6))
        #expect(server.world.lastRequest.withLock { $0?.maxValueBytes } == 500 << 10)
        #expect(try answer(2).count + answer(3).count == 4)
        #expect(server.node.awaitedValues.bytes == 0 && server.node.waiters.bytes == 0)
    }

    @Test func aValueThatIsLeftOutIsNeverTakenForAnEmptyOne() throws {
        try follow(withValueOf: 5000)
        #expect(read(times: 1).isEmpty)
        let response = ResolveResponse(record: record([]), omittedBytes: 4000)
        server.world.questions.withLock { $0.removeFirst() }(.success(response))
        #expect(try answer(2) == [[2]])
    }

    /// The question and its reader have filled the room.
    @Test func aReaderThatAsksAgainHasItsOwnRoom() throws {
        try follow(withValueOf: 1 << 20)
        #expect(read(times: 1).isEmpty)
        let response = ResolveResponse(record: record([]), omittedBytes: (1 << 20) + 1)
        server.world.questions.withLock { $0.removeFirst() }(.success(response))
        #expect(try answer(2) == [[2]])
    }

    @Test func aPrimaryWithoutRoomIsAskedAgain() throws {
        let booking = server.node.waiters.book(1 << 30)
        let request = ResolveRequest(shard: 1, view: server.node.table.view(of: 1), key: key, maxValueBytes: 1)
        server.handler.peers.insert(1)
        #expect(throws: server.node.notReady(1)) { try server.call(request) }
        withExtendedLifetime(booking) {}
    }

    @Test func whoNeedsNoValueAsksForNone() throws {
        try follow(withValueOf: 512 << 10)
        #expect(server.exchange(Server.frame(.get, 1, GetRequest(key: key, metadataOnly: true).encoded())).isEmpty)
        #expect(server.world.lastRequest.withLock { $0?.maxValueBytes } == Node.smallValueBytes)
        let response = ResolveResponse(record: record([]), omittedBytes: 512 << 10)
        server.world.questions.withLock { $0.removeFirst() }(.success(response))
        #expect(read(times: 0) == [.ok])
    }

    @Test(arguments: [1999, 2000]) func thePrimaryLeavesOutWhatWasNotBooked(limit: Int) throws {
        _ = try server.call(SetRequest(key: key, value: .init(repeating: 1, count: 2000)))
        let response = try ask(maxValueBytes: limit).get()
        #expect((response.record?.value.count, response.omittedBytes) == (limit == 2000 ? (2000, 0) : (0, 2000)))
    }

    /// What the node answers as the primary.
    private func ask(maxValueBytes: Int) throws -> Question.Answer {
        let question = Question(shard: 1, view: server.node.table.view(of: 1), primary: "n1", key: key)
        let found = Mutex<Question.Answer?>(nil)
        server.node.wait(for: question, Reader(deadline: .max, client: nil, valueBytes: maxValueBytes)) { answer in
            found.withLock { $0 = answer }
        }
        return try #require(found.withLock { $0 })
    }

    /// The question stays booked, because its answer may yet come.
    @Test func readersThatHaveLeftAreDismissedWhileTheQuestionGoesOn() throws {
        try follow(withValueOf: 512 << 10)
        #expect(read(times: 3).isEmpty)
        server.node.dismissReaders()
        #expect(read(times: 0).isEmpty)
        server.handler.ended(connection: 1)
        server.node.dismissReaders()
        #expect(read(times: 0) == [.unavailable, .unavailable, .unavailable])
        #expect(server.node.awaitedValues.bytes == 512 << 10)
        #expect(try answer(1).isEmpty)
        #expect(server.node.awaitedValues.bytes == 0 && server.node.questions.withLock { $0.isEmpty })
    }

    @Test func aForwardedWriteGoesOnToTheNextPrimary() throws {
        try follow(withValueOf: 1)
        let address = server.handler.address(
            of: RequestFrame(
                method: .set,
                requestID: 1,
                timeoutMilliseconds: 0,
                payload: .init(start: nil, count: 0),
                connection: 1
            )
        )
        let request = SetRequest(key: key, value: [2], version: Version(time: 9, writer: 2))
        server.node.forward(
            ForwardedWrite(
                shard: 1,
                request: request,
                isDelete: false,
                expiresAt: 0,
                began: 0,
                deadline: server.world.now + 9000,
                address: address
            )
        )
        for primary in ["n2", "n3"] {
            var publication = try #require(server.node.publication(of: 1))
            publication.redirect.members[0].node = primary
            server.node.setPublication(of: 1, publication)
            server.world.elapsed.add(server.node.times.silence, ordering: .relaxed)
            server.node.endAttemptsAtOldPrimaries()
            for timer in server.world.takeTimers() { timer() }
        }
        #expect(server.world.forwardedTo.withLock { $0 } == ["n2", "n3"])
    }

    @Test func aReaderOfALargeValueAsksTheNextPrimary() throws {
        try follow(withValueOf: (1 << 20) + 1)
        #expect(read(times: 1).isEmpty)
        let unanswered = server.world.questions.withLock { $0.removeFirst() }
        var publication = try #require(server.node.publication(of: 1))
        publication.redirect.number += 1
        server.node.setPublication(of: 1, publication)
        server.node.dismissReaders()
        for timer in server.world.takeTimers() { timer() }
        unanswered(.success(ResolveResponse(record: record([1]))))
        #expect(try answer(2) == [[2]])
    }

    @Test func aCopySharesTheValueThatIsUnderWay() throws {
        let sent = record(.init(repeating: 1, count: 2000))
        _ = try server.call(SetRequest(key: key, value: sent.value, version: sent.version))
        _ = server.node.broadcast(sent, of: 1) { _ in }
        let value = try #require(try ask(maxValueBytes: 2000).get().record?.value)
        #expect(
            value.withUnsafeBytes { Int(bitPattern: $0.baseAddress) }
                == sent.value.withUnsafeBytes { Int(bitPattern: $0.baseAddress) }
        )
    }
}
