import KVCore
import KVHistory
import KVRedisKeys
import KVReplica
import KVWire
import Testing

@testable import KVNode

/// Redis commands as the node executes and replicates them.
struct RunTests {
    private let replicas = Replicas()

    private func send(_ request: some MutationRequest) -> (response: MutationResponse?, error: RPCError?) {
        let call = replicas.n1.submit(request)
        replicas.settle()
        return (call.response, call.error)
    }

    private func replies(_ request: RunRequest) -> String? {
        send(request).response.map { String(decoding: $0.value, as: UTF8.self) }
    }

    private func isStored(_ key: String) -> Bool { replicas.n3.record(Array(key.utf8)) != nil }

    @Test func aLongRunIsCutUnlessItIsAtomic() {
        var run = RunRequest((0..<600).map { ["INCR", "k\($0 % 300)"] })
        #expect(send(run).response?.counter == 472)
        #expect(isStored("{db0}:k127") && !isStored("{db0}:k128"))
        run.atomic = true
        #expect(send(run).response?.counter == 0)
        #expect(replies(RunRequest([["GET", "k0"], ["GET", "k299"]], readOnly: true)) == "$1\r\n3\r\n$1\r\n2\r\n")
    }

    @Test func aRunThatFailsWritesNothing() {
        var run = RunRequest([["SET", "a", "1"]])
        run.commands += "*1\r\n$x".utf8
        #expect(send(run).error?.code == .invalidArgument)
        run = RunRequest(
            [["SET", "a", String(repeating: "v", count: 50_000)]] + repeatElement(["STRLEN", "a"], count: 3000)
        )
        run.atomic = true
        #expect(send(run).error?.reason == .tooLarge)
        #expect(replies(RunRequest([["SET", "a", "1"]], readOnly: true))?.first == "-")
        #expect(!isStored("{db0}:a"))
    }

    @Test func aChangedWatchedKeyStopsTheRun() throws {
        var run = RunRequest([["INCR", "a"]])
        run.watched = [.init(key: Array("a".utf8))]
        #expect(replies(run) == ":1\r\n")
        #expect(send(run).response?.isConditionFailed == true)
    }

    @Test(arguments: [false, true]) func aWatchOfAnExpiredKeyNoticesALaterValueThatIsDeleted(isChanged: Bool) throws {
        _ = replies(RunRequest([["SET", "a", "1", "PX", "10"]]))
        replicas.pass(milliseconds: 20)
        var watch = RunRequest([["WATCH", "a"]])
        watch.readOnly = true
        let line = try #require(replies(watch)?.split(separator: "\r\n").last)
        let version = Version(rawValue: UInt64(truncatingIfNeeded: try #require(Int(line.dropFirst()))))
        for command in isChanged ? [["SET", "a", "2"], ["DEL", "a"]] : [] { _ = replies(RunRequest([command])) }
        var run = RunRequest([["INCR", "a"]])
        run.watched = [.init(key: Array("a".utf8), version: version)]
        #expect(send(run).response?.isConditionFailed == isChanged)
    }

    /// Sends WATCH, and returns the EXEC that depends on it.
    private func watch(_ keys: [String], at server: Server) throws -> RunRequest {
        var watch = RunRequest([["WATCH"] + keys], readOnly: true)
        watch.withVersion = true
        let response = try server.call(watch)
        let lines = String(decoding: response.value, as: UTF8.self).split(separator: "\r\n").dropFirst()
        var run = RunRequest([["INCR", "count"]])
        run.watchVersion = response.version
        run.watched = try zip(keys, lines).map { key, line in
            let bits = try #require(Int(line.dropFirst()))
            return .init(key: Array(key.utf8), version: Version(rawValue: UInt64(truncatingIfNeeded: bits)))
        }
        return run
    }

    @Test(arguments: [["DEL", "a"], ["PEXPIRE", "a", "10"]])
    func aWatchOfAnAbsentKeyNoticesAValueWhoseTombstoneIsGone(removal: [String]) throws {
        let server = Server(shardCount: 1)
        let early = try watch(["a"], at: server)
        for command in [["SET", "a", "1"], removal] { _ = try server.call(RunRequest([command])) }
        server.maintain(milliseconds: 90_000)
        #expect(server.record(Array("{db0}:a".utf8)) == nil)
        #expect(try server.call(early).isConditionFailed)

        let late = try watch(["a"], at: server)
        for command in [["SET", "b", "1"], ["DEL", "b"]] { _ = try server.call(RunRequest([command])) }
        server.maintain(milliseconds: 30_000)
        #expect(try !server.call(late).isConditionFailed)
    }

    @Test func aWatchOfAnAbsentKeyFromAForgottenViewAborts() throws {
        let server = Server(shardCount: 1)
        var run = try watch(["a"], at: server)
        run.watched[0].version = Version(rawValue: ~Version(view: 1 << 20, count: 1).rawValue)
        #expect(try server.call(run).isConditionFailed)
    }

    @Test func aRunHasRoomForManyWatchedKeys() throws {
        let server = Server(shardCount: 1)
        let run = try watch((0..<4000).map(String.init), at: server)
        #expect(try !server.call(run).isConditionFailed)
        _ = try server.call(RunRequest([["SET", "3999", "1"]]))
        #expect(try server.call(run).isConditionFailed)
    }

    @Test func theLayoutRecordClosesTheOrdinaryDatabase() {
        var run = RunRequest([["SET", "a", "1"]])
        for (layout, reason) in [("changing", Reason.notReady), ("sharded", .shardedDatabase)] {
            _ = send(SetRequest(key: Array("{db0}!layout".utf8), value: Array(layout.utf8)))
            #expect(send(run).error?.reason == reason)
        }
        replicas.n1.node.settings.shardedDatabases.insert(0)
        run.partition = 1
        #expect(replies(run)?.hasPrefix("-CROSSSLOT") == true)
        run.partition = 1 + 15495
        #expect(replies(run) == "+OK\r\n" && isStored("{db0.15495}:a") && !isStored("{db0}:a"))
    }
}
