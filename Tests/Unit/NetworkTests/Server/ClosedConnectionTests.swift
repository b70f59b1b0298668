import Glibc
import KVCore
import KVMetadata
import KVServerProtocol
import KVWire
import Logging
import Synchronization
import Testing

@testable import KVEventLoop

/// One loop's connections on socket pairs. The tests take the place of `ServerLoop`.
@Suite final class ClosedConnectionTests {
    private let gauges = ServerGauges()
    private let mailbox: LoopMailbox
    private let handler = EchoHandler()
    private var dispatcher: RequestDispatcher
    /// The clients' ends of the sockets, by the numbers of their connections.
    private var peers: [UInt64: Int32] = [:]
    private var lastNumber: UInt64 = 0

    init() throws {
        let configuration = ServerConfiguration(host: "127.0.0.1", port: 0)
        mailbox = try LoopMailbox()
        gauges.budgetBytes.store(configuration.memoryBudgetBytes, ordering: .relaxed)
        let sockets = ClientSockets(
            configuration: configuration,
            logger: Logger(label: "test"),
            gauges: gauges,
            epoll: mailbox.epoll,
            budget: ConnectionBudget(gauges, otherLoops: []),
            workspace: TLSWorkspace(budgetBytes: configuration.memoryBudgetBytes, loopCount: 1),
            nodeMark: NodeMark(bytes: [])
        )
        dispatcher = RequestDispatcher(sockets, configuration: configuration, mailbox: mailbox)
    }

    deinit {
        dispatcher.sockets.closeAll()
        for peer in peers.values { close(peer) }
    }

    /// The server's counts of connections, of anonymous ones and of those of nodes, and their charged bytes.
    private var counts: [Int] {
        [
            gauges.connectionCount.load(ordering: .relaxed), gauges.anonymousCount.load(ordering: .relaxed),
            gauges.nodeConnectionCount.load(ordering: .relaxed), gauges.heldBytes.load(ordering: .relaxed),
        ]
    }

    private var violation: String? {
        var invariants = ConnectionInvariants()
        return invariants.firstViolation(in: dispatcher.sockets)
    }

    private func accept(isOnTrial: Bool = false) throws -> Connection.Pointer {
        var pair: [Int32] = [-1, -1]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0, &pair) == 0)
        lastNumber += 1
        peers[lastNumber] = pair[1]
        let connection = Connection.make(
            socket: pair[0],
            number: lastNumber,
            limit: RequestLimit(bytes: 1 << 20),
            interest: Epoll.readable,
            deadline: .zero
        )
        connection.pointee.admission = Admission(isOnTrial: isOnTrial)
        gauges.connectionCount.add(1, ordering: .relaxed)
        gauges.anonymousCount.add(1, ordering: .relaxed)
        mailbox.handOver(connection)
        mailbox.takeHandovers { dispatcher.sockets.insert($0) }
        return connection
    }

    /// Accepts a connection, and serves its preface.
    private func establish() throws -> Connection.Pointer {
        let connection = try accept()
        deliver(Preface.bytes, to: connection)
        AdmissionControl.updateAccount(of: connection, &dispatcher.sockets, handler)
        try #require(received(by: connection)?.isEmpty == false)
        return connection
    }

    /// Sends bytes as the connection's client, and lets the loop read them.
    private func deliver(_ bytes: [UInt8], to connection: Connection.Pointer) {
        #expect(write(peers[connection.pointee.protocolState.number]!, bytes, bytes.count) == bytes.count)
        dispatcher.handleUrgent(connection, events: Epoll.readable, handler: handler)
    }

    /// The bytes that have reached the connection's client, or nil if its stream has ended.
    private func received(by connection: Connection.Pointer) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = read(peers[connection.pointee.protocolState.number]!, &bytes, 4096)
        return count == 0 ? nil : Array(bytes[..<max(0, count)])
    }

    private func respond(with byteCount: Int) {
        [UInt8](repeating: 7, count: byteCount).withUnsafeBytes { dispatcher.sockets.output.append($0) }
    }

    @Test func closingReleasesEverythingAtOnceAndOnlyOnce() throws {
        _ = try accept()
        let connection = try accept(isOnTrial: true)
        dispatcher.sockets.slots.authenticate(connection)
        dispatcher.sockets.slots.update(connection, accountRevision: nil, isOfNode: true)
        connection.pointee.input.reserve(100_000)
        #expect(dispatcher.sockets.chargeMemory(of: connection) == true)
        dispatcher.sockets.queue(connection, events: Epoll.readable)
        #expect(counts == [2, 1, 1, 100_000])

        for _ in 0..<2 {
            dispatcher.sockets.close(connection)
            #expect(connection.pointee.phase == .closed)
            #expect(counts == [1, 1, 0, 0])
            #expect(dispatcher.sockets.table.closed == [connection])
            #expect(received(by: connection) == nil)
            #expect(violation == nil)
        }
    }

    @Test func failedSendClosesTheConnectionAndDropsItsBacklog() throws {
        let connection = try establish()
        respond(with: 4 << 20)
        dispatcher.sockets.finish(connection)
        try #require(counts[3] > 0)

        close(peers.removeValue(forKey: lastNumber)!)
        dispatcher.handleUrgent(connection, events: Epoll.writable, handler: handler)
        #expect(connection.pointee.phase == .closed)
        #expect(counts == [0, 0, 0, 0])
        #expect(violation == nil)
    }

    @Test func closedConnectionIsNotRevived() throws {
        let connection = try establish()
        dispatcher.sockets.close(connection)

        connection.pointee.dropSession()
        dispatcher.sockets.finish(connection)
        dispatcher.sockets.end(connection, RPCError(.unavailable, "again"))
        dispatcher.sockets.requeue(connection)
        dispatcher.sockets.rearm(connection)
        Eviction.evict(connection, &dispatcher.sockets)
        AdmissionControl.checkCredentials(of: connection, &dispatcher.sockets, handler)
        AdmissionControl.updateAccount(of: connection, &dispatcher.sockets, handler)

        #expect(connection.pointee.phase == .closed)
        #expect(connection.pointee.interest == Epoll.none)
        #expect(counts == [0, 0, 0, 0])
        #expect(gauges.endedForMemory.load(ordering: .relaxed) == 0)
        #expect(violation == nil)
    }

    @Test func closedConnectionIsNotCharged() throws {
        let connection = try accept()
        dispatcher.sockets.close(connection)
        connection.pointee.input.reserve(100_000)
        #expect(dispatcher.sockets.chargeMemory(of: connection) == true)
        #expect(counts == [0, 0, 0, 0])
    }

    @Test func closedConnectionDoesNotTouchTheNextOwnerOfItsDescriptor() throws {
        let closed = try accept()
        let descriptor = closed.pointee.socket
        dispatcher.sockets.close(closed)
        let next = try accept()
        try #require(next.pointee.socket == descriptor)

        respond(with: 10)
        dispatcher.sockets.finish(closed)
        try #require(write(peers[lastNumber]!, [UInt8(1)], 1) == 1)
        let count = dispatcher.sockets.receive(closed, into: dispatcher.sockets.readBuffer, handler: handler)
        #expect(count == nil)
        dispatcher.sockets.freeClosed(reportingTo: handler)

        respond(with: 3)
        dispatcher.sockets.finish(next)
        #expect(received(by: next) == [7, 7, 7])
    }

    @Test func connectionMayCloseWhileItsRequestIsBatched() throws {
        let staying = try establish()
        let leaving = try establish()
        deliver(TestClient.get("staying", requestID: 1), to: staying)
        deliver(TestClient.get("leaving", requestID: 2), to: leaving)
        try #require(dispatcher.sockets.batch.count == 2)

        dispatcher.sockets.close(leaving)
        dispatcher.answerBatch(handler: handler)
        let response = try #require(received(by: staying))
        #expect(response.withUnsafeBytes { FrameHeader(reading: $0.baseAddress!) }.requestID == 1)
        #expect(received(by: leaving) == nil)
        #expect(violation == nil)
    }

    @Test func requestsOfClosedConnectionDoNotFillItsCallersWindow() throws {
        let staying = try establish()
        let leaving = try establish()
        staying.pointee.owe(answers: 2, bytes: 0)
        dispatcher.sockets.close(leaving)
        leaving.pointee.owe(answers: 1, bytes: Scheduler.nodeWindowBytes)
        #expect(staying.pointee.isPaused == false)
    }

    @Test func eachConnectionIsVisitedOnceWhileOthersClose() throws {
        let connections = try (0..<4).map { _ in try accept() }
        var visited: [Connection.Pointer] = []
        dispatcher.sockets.forEachConnection { sockets, connection in
            visited.append(connection)
            sockets.close(connections[0])
        }
        #expect(visited == connections[1...].reversed())
    }

    @Test func invariantsFindWhatOutlivesAPass() throws {
        let connection = try establish()
        deliver(TestClient.get("key", requestID: 1), to: connection)
        #expect(violation == "a batched request has outlived its pass")
        dispatcher.answerBatch(handler: handler)
        dispatcher.sockets.close(connection)
        connection.pointee.input.reserve(1)
        #expect(violation == "a closed connection holds a buffer")
    }
}

/// The end of connections in a running server.
struct ConnectionLifetimeTests {
    /// A node's request is served at once, and its response evicts a client whose event comes next in the same poll.
    @Test func eventOfConnectionThatWasClosedEarlierInThePollIsSkipped() throws {
        let server = try TestServer {
            $0.threadCount = 1
            $0.memoryBudgetBytes = 48 << 20
        }
        server.counters.replicatingConnection.store(1, ordering: .relaxed)
        let node = try server.client()
        let victim = try server.client()
        try victim.get("big\(40 << 20)", requestID: 1)
        try eventually("the response waits") { server.heldBytes > 0 }

        let holder = try server.client()
        server.counters.isHeld.store(true, ordering: .relaxed)
        try holder.get("hold", requestID: 1)
        try eventually("the loop stands still") { server.counters.isHolding.load(ordering: .relaxed) }
        // Two requests are not batched, so they are answered before the loop looks at the next event.
        try node.send(TestClient.get("big\(30 << 20)", requestID: 3) + TestClient.get("last", requestID: 4))
        victim.reset()
        server.counters.isHeld.store(false, ordering: .relaxed)

        #expect(try node.receive()?.value?.count == 30 << 20)
        try eventually("the handler is told") { server.counters.ended.withLock { !$0.isEmpty } }
        try server.expectItServes()
        #expect(server.counters.ended.withLock { $0.count { $0 == 2 } } == 1)
        #expect(server.server.usage.endedForMemory == 1)
    }
}

struct AdmissionTests {
    @Test func trialIsDecidedAfterTheFirstRequest() {
        var admission = Admission(isOnTrial: true)
        admission.advanceTrial()
        #expect(!admission.awaitsDecision)
        admission.advanceTrial()
        #expect(admission.awaitsDecision)
    }

    @Test func authenticationGivesOneMoreRequest() {
        var admission = Admission(isOnTrial: true)
        admission.advanceTrial()
        admission.authenticate()
        admission.advanceTrial()
        #expect(admission.trial == .proved)
        admission.prolongTrial()
        admission.advanceTrial()
        #expect(admission.trial == .served)
    }

    @Test func trialThatHasEndedNeverBeginsAgain() {
        var admission = Admission(isOnTrial: true)
        admission.endTrial()
        admission.advanceTrial()
        admission.prolongTrial()
        admission.admitAsGuest()
        #expect(!admission.isOnTrial)
    }

    @Test func revocationRestartsTheAuthenticationTimeout() {
        var admission = Admission()
        admission.authenticate()
        admission.revoke(at: LoopTime(milliseconds: 5))
        #expect(admission.isAnonymous)
        #expect(admission.acceptedAt == LoopTime(milliseconds: 5))
    }
}
