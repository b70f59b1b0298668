import KVCore
import KVHistory
import KVMembership
import KVMetadata
import KVRedisKeys
import KVServerProtocol
import KVShardMap
import KVWire
import Synchronization
import Testing

@testable import KVNode
@testable import KVReplica

/// A caller that sends its cursor back.
private final class Watch {
    var request: WatchRequest
    private(set) var pending: Pending<WatchResponse>

    init(_ request: WatchRequest, at server: Server) {
        self.request = request
        pending = server.submit(request)
    }

    convenience init(_ key: String, isPrefix: Bool = true, withExisting: Bool = false, at server: Server) {
        self.init(WatchRequest(key: Array(key.utf8), isPrefix: isPrefix, withExisting: withExisting), at: server)
    }

    /// Takes the answer, and asks again. Returns "key=value" for each change, and only the key for a delete.
    @discardableResult
    func next(at server: Server? = nil) throws -> [String] {
        let response = try #require(pending.response)
        try #require(!response.beginAgain)
        request.cursor = response.cursor
        pending = (server ?? pending.server).submit(request)
        return response.changes.map { String(decoding: $0.key + ($0.deleted ? [] : [61] + $0.value), as: UTF8.self) }
    }

    /// All changes until it has to wait.
    func drain() throws -> [String] {
        var changes: [String] = []
        while !pending.isWaiting { changes += try next() }
        return changes
    }
}

extension Server {
    fileprivate func set(_ key: String, _ value: String, ttl: Int64 = 0) {
        _ = submit(SetRequest(key: Array(key.utf8), value: Array(value.utf8), ttlMilliseconds: ttl))
    }

    fileprivate func delete(_ key: String) { _ = submit(DeleteRequest(key: Array(key.utf8))) }
}

@Suite struct WatchTests {
    @Test(arguments: [false, true]) func writesAndDeletesWakeAWatcher(isPrefix: Bool) throws {
        let server = Server()
        server.set("key", "before")
        let watch = Watch(isPrefix ? "ke" : "key", isPrefix: isPrefix, at: server)
        #expect(try watch.drain() == [])
        server.set("other", "1")
        server.set("k", "1")
        #expect(watch.pending.isWaiting)
        server.set("key", "1")
        #expect(try watch.drain() == ["key=1"])
        server.delete("key")
        #expect(try watch.drain() == ["key"])
        server.now += 20_000
        #expect(try watch.next() == [])
    }

    @Test func aWatcherOfOneKeyNeedsNoSweepToSeeItExpire() throws {
        let replicas = Replicas()
        replicas.store(Array("key".utf8), [49], ttl: 500)
        let watch = Watch("key", isPrefix: false, withExisting: true, at: replicas.n2)
        #expect(try watch.drain() == ["key=1"])
        replicas.pass(milliseconds: 500)
        replicas.settle()
        #expect(try watch.drain() == ["key"])
    }

    @Test func existingValuesComeWhileWritesGoOn() throws {
        let server = Server(shardCount: 2)
        let filler = String(repeating: "x", count: 20_000)
        for number in 0..<100 { server.set("k\(number)", filler) }
        server.delete("k0")
        let watch = Watch("k", withExisting: true, at: server)
        var changes = try watch.next()
        #expect(changes.count < 50)
        for number in 1..<100 { server.set("k\(number)", "new") }
        changes += try watch.drain()
        #expect(!changes.contains("k0"))
        for number in 1..<100 { #expect(changes.last { $0.hasPrefix("k\(number)=") } == "k\(number)=new") }
    }

    /// The journal is too short for the first, and the pass over the table has the tombstones.
    @Test(arguments: [3000, 700]) func aSlowWatcherArrivesAtTheNewestState(count: Int) throws {
        let server = Server(shardCount: 1)
        server.set("k0", "old")
        let watch = Watch("k", at: server)
        server.delete("k0")
        for number in 1..<count { server.set("k\(number)", "1") }
        #expect(try watch.drain().sorted() == (["k0"] + (1..<count).map { "k\($0)=1" }).sorted())
    }

    @Test func aWriteAdvancesOnlyItsShardUntilAllAreRefreshed() throws {
        let server = Server(shardCount: 8)
        func write(_ name: String, in shard: Int) throws -> Version {
            let set = SetRequest(key: server.key(shard: shard, name), value: [49], withVersion: true)
            return try #require(server.submit(set).response).version
        }
        for shard in 1...8 { _ = try write("other", in: shard) }
        let watch = Watch("k", at: server)
        func positions() throws -> [Version] {
            try watch.next()
            return try #require(WatchCursor(watch.request.cursor)).shards.map(\.position.since)
        }
        var expected = try positions()
        let unwatched = try write("other", in: 2)
        expected[4] = try write("k", in: 5)
        #expect(try positions() == expected)
        server.now += 2000
        expected[1] = unwatched
        expected[4] = try write("k", in: 5)
        #expect(try positions() == expected)
    }

    /// Writes come while the watchers wait, while they rest between two requests, and while their changes are held.
    @Test(arguments: 0..<20 as Range<UInt64>) func watchersOfManyShardsGetEachWriteOnce(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let replicas = Replicas(shardCount: 8)
        for shard in 1...8 { replicas.store(replicas.n1.key(shard: shard, "other"), [49]) }
        for shard in 5...8 { replicas.n3.setLease(false, of: shard) }
        let watches = replicas.all.map { Watch("k", at: $0) }
        replicas.settleCommits()
        var written: [String] = []
        var heard = watches.map { _ in [String]() }
        for number in 0..<60 {
            if Bool.random(using: &random) {
                replicas.n1.set("k\(number)", "1")
                written.append("k\(number)=1")
            }
            if Int.random(in: 0..<3, using: &random) == 0 { replicas.settleCommits() }
            let index = Int.random(in: watches.indices, using: &random)
            if !watches[index].pending.isWaiting { heard[index] += try watches[index].next() }
        }
        repeat {
            for index in watches.indices { heard[index] += try watches[index].drain() }
            replicas.settleCommits()
        } while watches.contains { !$0.pending.isWaiting }
        for changes in heard { #expect(changes.sorted() == written.sorted()) }
    }

    @Test func aWatcherThatRestsWhileALeaseEndsAsksThePrimary() throws {
        let replicas = Replicas(shardCount: 4)
        for shard in 1...4 { replicas.store(replicas.n1.key(shard: shard, "other"), [49]) }
        let watch = Watch("k", at: replicas.n2)
        replicas.settleCommits()
        try watch.next()
        replicas.store(replicas.n1.key(shard: 1), [49])
        replicas.settleCommits()
        replicas.n2.setLease(false, of: 3)
        replicas.n2.now += 100
        replicas.n2.run()
        _ = replicas.n2.world.takeSent()
        #expect(try watch.next().count == 1)
        #expect(replicas.n2.world.takeSent().contains { $0.method == .watch })
    }

    /// The Redis port abandons the cursor of each subscription that it merges with another one.
    @Test func theWatcherOfASubscriptionRestsOnlyBriefly() throws {
        let server = Server()
        let feed = Feed(.messages, database: 0, isSharded: false, name: Array("news".utf8))
        for request in [feed.request, WatchRequest(key: [107], isPrefix: true)] { _ = try server.call(request) }
        #expect(server.handler.waiting.room.restingWatchers.count == 2)
        server.now += 100
        server.run()
        #expect(server.handler.waiting.room.restingWatchers.count == 1)
    }

    /// A resting watcher is not interrupted by a change of the access list, and filters by its first caller's rights.
    @Test func aRestingWatcherGoesOnOnlyWithTheSameRights() throws {
        let server = Server()
        var request = WatchRequest(key: [107], isPrefix: true)
        request.cursor = try #require(server.submit(request).response).cursor
        let watcher = try #require(server.handler.waiting.room.restingWatchers.values.first)
        let callers = server.node.context.callers
        let narrower = try #require(callers.caller(encodedGrant: CallerGrant(readPrefixes: [[107]]).encoded()))
        #expect(watcher.expects(request, of: callers.unrestricted))
        #expect(!watcher.expects(request, of: narrower))
    }

    /// The answer of n1 is lost. What it reads ahead may be older than what a pass at n2 has reported.
    @Test func aRestingWatcherDoesNotGoOnFromTheCursorOfAnotherNode() throws {
        let replicas = Replicas()
        replicas.store([107], [49])
        replicas.settleCommits()
        var request = WatchRequest(key: [107], isPrefix: true)
        func cursor(from server: Server) throws -> [UInt8] { try #require(server.submit(request).response).cursor }
        request.cursor = try cursor(from: replicas.n1)
        replicas.store([107], [50])
        replicas.settleCommits()
        let (lost, received) = (try cursor(from: replicas.n1), try cursor(from: replicas.n2))
        #expect(WatchCursor(lost)?.shards == WatchCursor(received)?.shards)
        let watcher = try #require(replicas.n1.handler.waiting.room.restingWatchers.values.first)
        for cursor in [lost, received] {
            request.cursor = cursor
            #expect(watcher.expects(request, of: replicas.n1.node.context.callers.unrestricted) == (cursor == lost))
        }
    }

    /// Release 0.5.0 reads and writes these bytes.
    @Test func aCursorKeepsItsEncoding() {
        func word(_ byte: UInt8) -> [UInt8] { [byte, 0, 0, 0, 0, 0, 0, 0] }
        let pass = WatchPosition.Pass(through: Version(rawValue: 11), node: 12, store: 13, stripe: 14, position: 15)
        let shards = [
            WatchCursor.Shard(number: 2, position: WatchPosition(since: Version(rawValue: 9))),
            WatchCursor.Shard(number: 3, position: WatchPosition(isFromNow: true)),
            WatchCursor.Shard(number: 4, position: WatchPosition(since: Version(rawValue: 10), pass: pass)),
        ]
        let cursor = WatchCursor(WatchCursor.Header(id: 8, isRelayed: true, check: 7), shards: shards)
        let fields: [[UInt8]] = [
            [1, 1], [7, 0, 0, 0], word(8), [2, 0, 0, 0], word(9), [0], [3, 0, 0, 0], word(0), [1],
            [4, 0, 0, 0], word(10), [2], word(11), word(12), word(13), [14, 0, 0, 0], word(15),
        ]
        let bytes = Array(fields.joined())
        #expect(cursor.bytes == bytes)
        #expect(WatchCursor(bytes) == cursor)
        #expect(WatchCursor(Array(bytes.dropLast())) == nil)
    }

    @Test func aWatchBeginsAfterAVersion() throws {
        let server = Server()
        let first = try server.call(SetRequest(key: [107], value: [49], withVersion: true)).version
        #expect(try Watch(WatchRequest(key: [107], after: first), at: server).drain() == [])
        server.set("k", "2")
        #expect(try Watch(WatchRequest(key: [107], after: first), at: server).drain() == ["k=2"])
    }

    @Test(arguments: [false, true]) func onlyCommittedChangesAreReported(isPrefix: Bool) throws {
        let replicas = Replicas()
        let watches = replicas.all.map { Watch("k", isPrefix: isPrefix, at: $0) }
        for watch in watches { try watch.next() }
        replicas.n1.set("k", "1")
        replicas.settle([replicas.n1, replicas.n2])
        #expect(watches.allSatisfy { $0.pending.isWaiting })
        replicas.settle()
        for watch in watches { #expect(try watch.drain() == ["k=1"]) }
    }

    /// The cursor must not pass the committed write that the other one hides.
    @Test(arguments: [false, true]) func aWriteThatIsNeverCommittedHidesNothing(isPrefix: Bool) throws {
        let replicas = Replicas()
        let watch = Watch("k", isPrefix: isPrefix, at: replicas.n1)
        replicas.store([107], [49])
        replicas.n1.set("k", "2")
        try watch.next()
        replicas.pass(milliseconds: 20_000)
        replicas.publish([replicas.n2, replicas.n3])
        replicas.settle([replicas.n2, replicas.n3])
        #expect(try watch.next(at: replicas.n2) == [])
        #expect(try watch.drain() == ["k=1"])
    }

    @Test(arguments: [false, true]) func aCursorBelowThePurgeVersionBeginsAgain(isPrefix: Bool) throws {
        let server = Server(shardCount: 1)
        server.set("k", "1")
        let watch = Watch("k", isPrefix: isPrefix, at: server)
        watch.request.cursor = try #require(watch.pending.response).cursor
        server.delete("k")
        server.maintain(milliseconds: 120_000)
        #expect(try server.call(watch.request).beginAgain)
        #expect(server.node.budget.waiters.load(ordering: .relaxed) < 1000)
    }

    /// A pass may already have reported the value between the two deletes.
    @Test func onlyTheLastDeleteIsReportedOnceItsTombstoneIsRemoved() throws {
        let server = Server(shardCount: 1)
        server.set("k", "1")
        let watch = Watch("k", at: server)
        var late = watch.request
        late.cursor = try #require(watch.pending.response).cursor
        server.delete("k")
        let between = try #require(server.submit(SetRequest(key: [107], value: [50], withVersion: true)).response)
        server.delete("k")
        // The other watcher keeps the journal.
        for _ in 1...12 {
            _ = try watch.drain()
            server.maintain(milliseconds: 10_000)
        }
        let changes = try #require(server.submit(late).response).changes
        #expect(changes.map(\.deleted) == [true] && changes.allSatisfy { $0.version > between.version })
    }

    @Test(arguments: [false, true]) func aCursorFromBeforeALossBeginsAgain(isPrefix: Bool) throws {
        let replicas = Replicas(members: 1)
        let watch = Watch("k", isPrefix: isPrefix, at: replicas.n1)
        try watch.next()
        replicas.publish([replicas.n1]) { $0.logStart = 3 }
        replicas.pass(milliseconds: 100)
        #expect(watch.pending.response?.beginAgain == true)
    }

    @Test func aNodeWithoutALeaseAsksThePrimary() throws {
        let replicas = Replicas(shardCount: 4)
        for shard in 2...4 { replicas.n2.setLease(false, of: shard) }
        let watch = Watch("k", withExisting: true, at: replicas.n2)
        #expect(replicas.n2.world.takeSent().map(\.method) == [.watch])
        // That request gets no answer. The shard that has a lease goes on.
        replicas.pass(milliseconds: 200)
        try watch.next()
        let (near, far) = (replicas.n1.key(shard: 1), replicas.n1.key(shard: 3))
        replicas.store(far, [49])
        replicas.store(near, [49])
        #expect(try watch.drain() == [String(decoding: near + [61, 49], as: UTF8.self)])
        replicas.publish([replicas.n3, replicas.n2])
        for shard in 2...4 { replicas.n2.setLease(false, of: shard) }
        replicas.pass(milliseconds: 100)
        replicas.settle([replicas.n2, replicas.n3])
        #expect(try watch.drain() == [String(decoding: far + [61, 49], as: UTF8.self)])
    }

    @Test(arguments: [nil, Ablation.isolatedWatch])
    func aNodeThatIsCutOffSendsItsWatchersAway(without rule: Ablation?) throws {
        let replicas = Replicas(ablations: Ablations(only: rule))
        let watch = Watch("k", at: replicas.n1)
        try watch.next()
        replicas.n1.setLease(false)
        replicas.pass(milliseconds: 100)
        #expect(watch.pending.isWaiting)
        replicas.pass(milliseconds: 3000)
        #expect(rule == nil ? watch.pending.error?.reason == .notReady : watch.pending.isWaiting)
    }

    @Test func aWaitEndsWithItsCallerAndWithADrain() throws {
        let server = Server()
        let watches = (0..<3).map { _ in Watch("k", at: server) }
        for watch in watches { try watch.next() }
        server.handler.cancel(watches[0].pending.requestID, of: 1)
        #expect(watches[0].pending.error?.code == .cancelled && watches[1].pending.isWaiting)
        server.handler.beginDraining()
        #expect(watches[1].pending.response?.cursor.isEmpty == false && server.handler.waiting.existing?.count == 0)
    }

    @Test func theConnectionWithMostWatchersIsRefusedFirst() {
        let server = Server(shardCount: 64, memoryLimitBytes: 4 << 20)
        let watches = (0..<200).map { Watch("k\($0)", at: server) }
        #expect((1..<200).contains(watches.count { $0.pending.error?.reason == .overloaded }))
        #expect(
            server.handler.waiting.room.hasRoom(for: 2, of: server.node.context.callers.unrestricted, now: server.now)
        )
        server.maintain(milliseconds: 40_000)
        server.run()
        #expect(server.node.budget.waiters.load(ordering: .relaxed) == 0)
    }

    @Test func oneCallerLeavesRoomForTheWaitersOfOthersAndTakesTurnsWithThem() throws {
        let server = Server(memoryLimitBytes: 4 << 20)
        let (room, callers) = (server.handler.waiting.room, server.node.context.callers)
        let other = try #require(callers.caller(encodedGrant: CallerGrant(name: "other").encoded()))
        var queue = ReadyWaiterQueue()
        func add(of caller: Caller, on connection: UInt64) -> Bool {
            guard room.hasRoom(for: connection, of: caller, now: server.now) else { return false }
            let waiter = Waiter(in: room)
            waiter.owner = (connection, caller)
            room.book(1024, for: waiter)
            queue.append(waiter)
            return true
        }
        #expect((2..<5000).count { add(of: callers.unrestricted, on: $0) } < 1000)
        #expect((0..<50).allSatisfy { _ in add(of: other, on: 1) })
        #expect((0..<100).count { _ in queue.next()?.owner?.caller.id == other.id } == 50)
    }

    @Test func keysThatNobodyWaitsForGiveWayToNewOnes() throws {
        let server = Server(shardCount: 1, memoryLimitBytes: 64 << 20)
        let watch = Watch("kept", isPrefix: false, at: server)
        try watch.next()
        for number in 0..<10_000 {
            let key = Array("k\(number)".utf8)
            _ = server.handler.waiting.room.watchIndex.watchTarget(
                in: key,
                isPrefix: false,
                shards: 1...1,
                now: server.now
            )
        }
        #expect(server.node.budget.waiters.load(ordering: .relaxed) < server.node.budget.maxWaiterBytes / 15)
        server.set("kept", "1")
        #expect(try watch.next() == ["kept=1"])
    }

    @Test(arguments: [0, 100]) func aWatcherLearnsWhenTheExistingValuesAreComplete(count: Int) throws {
        let server = Server(shardCount: 8)
        for number in 0..<count { server.set("k\(number)", String(repeating: "x", count: 20_000)) }
        let watch = Watch("k", withExisting: true, at: server)
        var keys: Set<Substring> = []
        while try !#require(watch.pending.response).isExistingComplete {
            keys.formUnion(try watch.next().map { $0.prefix { $0 != "=" } })
            for number in 0..<count / 2 { server.set("k\(number)", "new") }
        }
        #expect(keys.union(try watch.next().map { $0.prefix { $0 != "=" } }).count == count)
    }

    @Test func anInterruptedWatchStillKnowsThatTheExistingValuesAreComplete() throws {
        let server = Server(shardCount: 1)
        let watch = Watch("k", withExisting: true, at: server)
        while !watch.pending.isWaiting { _ = try watch.next() }
        server.handler.waiting.room.endWaits(isDraining: false)
        server.run()
        #expect(watch.pending.response?.isExistingComplete == true)
    }

    /// The copy takes minutes, while other keys are deleted all the time.
    @Test(arguments: [(1, nil), (8, nil), (1, Ablation.passTombstones)])
    func aSlowFirstCopyFinishes(shardCount: Int, without rule: Ablation?) throws {
        let server = Server(shardCount: shardCount, ablations: Ablations(only: rule))
        for number in 0..<200 { server.set("k\(number)", String(repeating: "x", count: 20_000)) }
        let watch = Watch("k", withExisting: true, at: server)
        var (keys, rounds) = (Set<String>(), 0)
        while !watch.pending.isWaiting {
            if rule != nil, watch.pending.response?.beginAgain == true { return }
            keys.formUnion(try watch.next().map { String($0.prefix { $0 != "=" }) })
            rounds += 1
            for number in 0..<20 where keys.count < 200 {
                server.set("other\(rounds).\(number)", "1")
                server.delete("other\(rounds).\(number)")
            }
            // Longer than an interest lasts, so no journal helps.
            if keys.count < 200 { server.maintain(milliseconds: 40_000) }
        }
        #expect(rule == nil && keys.count == 200 && rounds > 3)
    }

    @Test func aForgedCursorLeavesNothingBehind() throws {
        let server = Server(shardCount: 1)
        let watch = Watch("k", at: server)
        let cursor = try #require(watch.pending.response).cursor
        watch.request.cursor = cursor.dropLast() + [2] + ReplicationBytes.words(.max, 0, 0, 0) + [0, 0, 0, 0]
        #expect(server.submit(watch.request).response?.beginAgain == true)
        #expect(server.handler.gate.isHolding(for: 1) == false)
    }

    /// A rebuild of the registry has lowered the versions, so no later write would be above the watcher's.
    @Test(arguments: [false, true]) func aWatcherOfAForgottenViewBeginsAgain(isPrefix: Bool) {
        let server = Server(shardCount: 1)
        server.set("k", "1")
        let request = WatchRequest(key: [107], isPrefix: isPrefix, after: Version(view: 1 << 35, count: 1))
        #expect(server.submit(request).response?.beginAgain == true)
    }

    @Test func wrongRequestsAreRefused() throws {
        let server = Server()
        let (cursor, version) = (try server.call(WatchRequest(key: [1])).cursor, Version(rawValue: 1))
        let requests = [
            WatchRequest(), WatchRequest(key: [2], cursor: cursor), WatchRequest(key: [1], cursor: cursor.dropLast()),
            WatchRequest(key: [1], isPrefix: true, after: version),
            WatchRequest(key: [1], after: version, withExisting: true),
        ]
        for request in requests { #expect(server.submit(request).error?.code == .invalidArgument) }
    }

    @Test func aLongKeyReachesNestedPrefixesWithoutACopyForEach() throws {
        let server = Server(shardCount: 1, limits: Limits(maxKeyBytes: 4096, maxValueBytes: 1 << 20))
        let key = String(repeating: "k", count: 1000)
        let watches = (1...400).map { Watch(String(key.prefix($0)), at: server) }
        for watch in watches { _ = try watch.drain() }
        server.set(key, "1")
        #expect(server.node.budget.journals.load(ordering: .relaxed) < 200_000)
        for watch in watches { #expect(try watch.drain() == ["\(key)=1"]) }
        #expect(Watch(key + key, at: server).pending.error?.code == .invalidArgument)
    }
}

/// What the Redis port watches.
@Suite struct FeedTests {
    /// After 40 s the node has forgotten the journal, and scans its table.
    @Test(arguments: [nil, Ablation.messageGaps], [20_000, 40_000])
    func aWatcherNeverSkipsAMessage(disabled: Ablation?, lag: UInt64) throws {
        let server = Server(shardCount: 1, ablations: Ablations(only: disabled))
        server.set("other", "1")
        var request = WatchRequest(key: Array("{db0}!mnews".utf8), isPrefix: true)
        request.cursor = try #require(server.submit(request).response).cursor
        _ = server.submit(RunRequest([["PUBLISH", "news", "missed"]]))
        server.maintain(milliseconds: lag)
        _ = server.submit(RunRequest([["PUBLISH", "news", "later"]]))
        let response = try #require(server.submit(request).response)
        #expect(response.beginAgain == (disabled == nil))
        #expect(response.changes.map(\.value) == (disabled == nil ? [] : [Array("later".utf8)]))
    }

    @Test(arguments: [nil, Ablation.primaryRemovals])
    func aReplicaAsksThePrimaryWhyAKeyIsGone(disabled: Ablation?) throws {
        let replicas = Replicas(ablations: Ablations(only: disabled))
        let watch = Watch("{db0}!e", at: replicas.n2)
        replicas.settle()
        try watch.next()
        replicas.store(Array("{db0}:a".utf8), [49], ttl: 100)
        replicas.pass(milliseconds: 100)
        replicas.settle()
        _ = replicas.n1.submit(RunRequest([["SET", "a", "2"]]))
        replicas.settle()
        #expect(try watch.drain() == (disabled == nil ? ["{db0}:a=expired"] : []))
    }

    @Test(arguments: ["{db0}!e", "{db0}!k"])
    func aWatcherOfEventsBeginsAgainIfItsJournalWasTrimmed(feed: String) throws {
        let server = Server(shardCount: 1)
        server.set("other", "1")
        var request = WatchRequest(key: Array(feed.utf8), isPrefix: true)
        request.cursor = try #require(server.submit(request).response).cursor
        server.node.budget.journalLimitBytes.store(200, ordering: .relaxed)
        for key in ["a", "b", "c", "d"] { _ = server.submit(RunRequest([["SET", key, "1"], ["DEL", key]])) }
        #expect(server.submit(request).response?.beginAgain == true)
    }

    /// The primary hands over and returns. Its journal lacks what the other one has executed.
    @Test(arguments: ["route", "other"])
    func aWatcherOfEventsOutlastsAFailoverUnlessItsKeysWereWritten(written: String) throws {
        let replicas = Replicas()
        let first = Watch("{db0}!kroute", at: replicas.n1)
        replicas.settleCommits()
        var request = first.request
        request.cursor = try #require(first.pending.response).cursor
        replicas.publish([replicas.n2, replicas.n1, replicas.n3])
        replicas.settleCommits()
        _ = replicas.n2.submit(RunRequest([["SET", written, "1"]]))
        replicas.settleCommits()
        replicas.publish(replicas.all)
        replicas.settleCommits()
        let watch = Watch(request, at: replicas.n1)
        replicas.settleCommits()
        if written == "route" { return #expect(watch.pending.response?.beginAgain == true) }
        _ = replicas.n1.submit(RunRequest([["HSET", "route", "a", "1"]]))
        replicas.settleCommits()
        #expect(try watch.drain() == ["{db0}:route=hset"])
    }

    @Test(arguments: [nil, Ablation.passTurn])
    func anUnusedTurnPassesOn(disabled: Ablation?) throws {
        let server = Server(shardCount: 1, ablations: Ablations(only: disabled))
        server.set("other", "1")
        let watches = (0..<7).map { _ in Watch("{db0}!bq", isPrefix: false, at: server) }
        for watch in watches { try watch.next() }
        _ = server.submit(RunRequest([["RPUSH", "q", "item"]]))
        let woken = (0..<3).map { _ in
            defer { server.now += 50 }
            server.run()
            return watches.count { !$0.pending.isWaiting }
        }
        #expect(woken == (disabled == nil ? [1, 3, 7] : [1, 1, 1]))
    }
}
