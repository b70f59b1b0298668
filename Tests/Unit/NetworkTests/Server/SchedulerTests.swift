import KVCore
import KVServerProtocol
import KVWire
import Testing

@testable import KVEventLoop

/// The scheduler by a simulated clock. Each connection always has work, and each of its turns takes the same time.
@Suite final class SchedulerTests {
    private var scheduler = Scheduler(maxWaitMilliseconds: 100)
    private var now = StopwatchTime(nanoseconds: 1_000_000_000)
    private var microseconds: [Connection.Pointer: UInt64] = [:]

    deinit { for connection in microseconds.keys { Connection.destroy(connection) } }

    @discardableResult
    private func add(_ count: Int, of token: UInt64?, microseconds cost: UInt64) -> [Connection.Pointer] {
        (0..<count).map { _ in
            let (number, limit) = (UInt64(microseconds.count), RequestLimit(bytes: 1))
            let connection = Connection.make(socket: -1, number: number, limit: limit, interest: 0, deadline: .zero)
            microseconds[connection] = cost
            scheduler.assign(connection, to: token.map { .caller(CallerID(nameHash: $0)) })
            scheduler.request(turnFor: connection, now: LoopTime(now))
            return connection
        }
    }

    /// Returns the turns in their order.
    private func run(turns count: Int, timeout: UInt32 = 60_000) -> [(connection: Connection.Pointer, isShedding: Bool)]
    {
        var turns: [(connection: Connection.Pointer, isShedding: Bool)] = []
        while turns.count < count {
            _ = scheduler.beginRound(now: now, polledAt: now)
            guard scheduler.beginTurn(now: now, followsOtherWork: false) else { break }
            while turns.count < count, let (connection, shedding) = scheduler.beginConnection(now: now) {
                let get = RequestFrame(
                    method: .get,
                    requestID: 0,
                    payload: .init(start: nil, count: 0),
                    call: ClientCall(port: .native, command: 0, connection: 0, timeoutMilliseconds: timeout),
                    isRouted: false
                )
                turns.append((connection, shedding.refuses(get)))
                now = now.later(byNanoseconds: microseconds[connection]! * 1000)
                scheduler.endConnection(now: now, hasRefused: false)
                scheduler.request(turnFor: connection, now: LoopTime(now))
            }
            scheduler.endTurn(now: now)
        }
        return turns
    }

    @Test func callersShareTheTimeWhateverTheirConnectionsAndRequests() {
        let callers = [
            add(1, of: 10, microseconds: 50), add(400, of: 11, microseconds: 500),
            add(4, of: 12, microseconds: 100_000),
            add(3000, of: nil, microseconds: 300),
        ]
        let counts = run(turns: 60_000).reduce(into: [:]) { $0[$1.connection, default: UInt64(0)] += 1 }
        let times = callers.map { $0.reduce(0) { $0 + counts[$1, default: 0] * microseconds[$1]! } }
        #expect(times.max()! - times.min()! <= 100_000 && times.min()! > 2_000_000)
    }

    @Test(arguments: [10, 11] as [UInt64]) func aNewcomerPassesSlowConnectionsOfAnyToken(token: UInt64) {
        add(20, of: 10, microseconds: 100_000)
        _ = run(turns: 21)
        let light = add(1, of: token, microseconds: 20)[0]
        let turns = run(turns: 200).map(\.connection)
        #expect(turns.firstIndex(of: light)! < (token == 10 ? 20 : 1) && turns.count { $0 == light } > 100)
    }

    @Test func onlyTheCallerWithTheLongQueueIsRefused() {
        let light = add(5, of: 10, microseconds: 100)
        add(500, of: 11, microseconds: 1000)
        let refused = Set(run(turns: 30_000).filter(\.isShedding).map(\.connection))
        #expect(refused.count == 500 && refused.isDisjoint(with: light))
    }

    /// The connection gets each turn at once, and the caller's queue is empty after it.
    @Test(arguments: [false, true]) func timeInTheSocketCountsOnlyWithABacklog(hasBacklog: Bool) {
        let flooded = add(1, of: 10, microseconds: 1000)[0]
        flooded.pointee.hasUnread = hasBacklog
        flooded.pointee.unread.noteEvent(since: now)
        var isOverloaded = false
        for _ in 0..<200 {
            _ = scheduler.beginRound(now: now, polledAt: now)
            _ = scheduler.beginTurn(now: now, followsOtherWork: false)
            if let (_, shedding) = scheduler.beginConnection(now: now) { isOverloaded = shedding.overloadedAt != .zero }
            now = now.later(byNanoseconds: 1_000_000)
            scheduler.endConnection(now: now, hasRefused: true)
            scheduler.endTurn(now: now)
            scheduler.request(turnFor: flooded, now: LoopTime(now))
        }
        #expect(isOverloaded == hasBacklog)
        #expect(run(turns: 1, timeout: 2000).map(\.isShedding) == [hasBacklog])
        #expect(run(turns: 1, timeout: 2100).map(\.isShedding) == [false], "a bulk load with time left is served")
        flooded.pointee.largeFrameReadAt = LoopTime(now)
        #expect(run(turns: 1, timeout: 2000).map(\.isShedding) == [false], "a large value resets the wait")
    }

    /// Gives turns to connections with an old backlog, until they are held back.
    private func flood(_ connections: [Connection.Pointer], refusingEvery period: Int = 1) {
        for connection in connections {
            connection.pointee.hasUnread = true
            connection.pointee.unread.noteEvent(since: now)
        }
        for turn in 0..<1000 {
            _ = scheduler.beginRound(now: now, polledAt: now)
            _ = scheduler.beginTurn(now: now, followsOtherWork: false)
            let served = scheduler.beginConnection(now: now)?.0
            now = now.later(byNanoseconds: 1_000_000)
            scheduler.endConnection(now: now, hasRefused: turn.isMultiple(of: period))
            scheduler.endTurn(now: now)
            if let served, !served.pointee.isPaused { scheduler.request(turnFor: served, now: LoopTime(now)) }
        }
    }

    @Test(arguments: [(1, 4), (6, 0)]) func connectionsAreThrottledOnlyIfRefusalsTakeOverAFifth(period: Int, count: Int)
    {
        let connections = add(5, of: 10, microseconds: 1000)
        flood(connections, refusingEvery: period)
        #expect(connections.count { $0.pointee.isPaused } == count)
    }

    @Test func anotherNodeIsNeverThrottled() {
        let connections = add(5, of: 10, microseconds: 1000)
        for connection in connections {
            connection.pointee.admission.authenticate()
            connection.pointee.admission.noteAccount(revision: nil, isOfNode: true)
        }
        flood(connections)
        #expect(!connections.contains { $0.pointee.isPaused })
    }

    /// Its socket is empty, but the client's send buffer may still hold requests that are as old as the throttling.
    @Test func aReleasedConnectionIsNotTrustedAtOnce() throws {
        let connections = add(2, of: 10, microseconds: 1000)
        flood(connections)
        let throttled = try #require(connections.first { $0.pointee.isPaused })
        for other in connections where other != throttled { scheduler.remove(other) }
        now = now.later(byNanoseconds: 10_000_000_000)
        scheduler.reviewThrottling(of: throttled, now: LoopTime(now))
        #expect(!connections.contains { $0.pointee.isPaused })
        throttled.pointee.hasUnread = false
        scheduler.request(turnFor: throttled, now: LoopTime(now))
        let refusals = run(turns: 500, timeout: 9000).map(\.isShedding)
        #expect(refusals == (0..<500).map { $0 < 400 })
    }

    @Test(arguments: [false, true]) func onlyAuthenticatedNodesGetALargerShare(isAuthenticated: Bool) {
        add(20, of: 10, microseconds: 1000)
        let copy = add(1, of: nil, microseconds: 1000)[0]
        scheduler.remove(copy)
        scheduler.assign(copy, to: .caller(.nodes))
        scheduler.request(turnFor: copy, now: LoopTime(now))
        copy.pointee.admission.authenticate()
        copy.pointee.admission.noteAccount(revision: nil, isOfNode: isAuthenticated)
        let turns = run(turns: 1000).count { $0.connection == copy }
        #expect(turns == (isAuthenticated ? 800 : 500))
    }

    @Test(arguments: [(2, 1), (20, 3), (200, 8)])
    func aForwardingNodeGetsMoreTurnsAmongManyClients(clientCount: Int, weight: Int) {
        let client = add(clientCount, of: 10, microseconds: 1000)[0]
        let node = add(1, of: 10, microseconds: 1000)[0]
        node.pointee.admission.authenticate()
        node.pointee.admission.noteAccount(revision: nil, isOfNode: true)
        _ = run(turns: 10 * clientCount)
        let turns = run(turns: 20 * (clientCount + weight)).map(\.connection)
        let (ofClient, ofNode) = (turns.count { $0 == client }, turns.count { $0 == node })
        #expect(abs(ofClient - 20) <= 1 && abs(ofNode - 20 * weight) <= weight)
    }

    @Test func aHandshakeThatHasBegunEndsBeforeOthersBegin() {
        let all = add(100, of: nil, microseconds: 300)
        #expect(run(turns: 8).map(\.connection) == [0, 0, 0, 0, 1, 1, 1, 1].map { all[$0] })
    }

    @Test func aCallerLetsOtherWorkPassAfterALongTurn() {
        add(1, of: 10, microseconds: 100_000)
        _ = run(turns: 1)
        _ = scheduler.beginRound(now: now, polledAt: now)
        let atOnce = scheduler.beginTurn(now: now, followsOtherWork: true)
        let later = scheduler.beginTurn(now: now.later(byNanoseconds: 100_000_000), followsOtherWork: true)
        #expect(!atOnce && later)
    }

    /// A copy's short steps are always due first, and a handshake takes longer than a usual round.
    @Test func handshakesGoOnWhileOtherNodesTakeMostOfEachPass() {
        add(1, of: 10, microseconds: 50)
        let handshakes = Set(add(100, of: nil, microseconds: 3000))
        var steps = 0
        for _ in 0..<20 {
            let polledAt = now
            now = now.later(byNanoseconds: 60_000_000)
            let end = scheduler.beginRound(now: now, polledAt: polledAt)
            while now < end, scheduler.beginTurn(now: now, followsOtherWork: true) {
                while let (connection, _) = scheduler.beginConnection(now: now) {
                    steps += handshakes.contains(connection) ? 1 : 0
                    now = now.later(byNanoseconds: microseconds[connection]! * 1000)
                    scheduler.endConnection(now: now, hasRefused: false)
                    scheduler.request(turnFor: connection, now: LoopTime(now))
                }
                scheduler.endTurn(now: now)
            }
            scheduler.endRound(now: now)
        }
        // Each round has about 30 ms, of which the handshakes get half.
        #expect((95...115).contains(steps))
    }

    @Test func closedConnectionsLeaveTheirQueues() {
        var random = SeededGenerator(seed: 1)
        var open = Set((10..<20).flatMap { add(20, of: $0, microseconds: .random(in: 10...3000, using: &random)) })
        for connection in open.sorted().shuffled(using: &random) {
            #expect(run(turns: 5).allSatisfy { open.contains($0.connection) })
            scheduler.remove(open.remove(connection)!)
        }
        let isEmpty = scheduler.isEmpty
        #expect(isEmpty)
    }
}
