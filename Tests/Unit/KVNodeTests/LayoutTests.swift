import KVCore
import KVHistory
import KVMembership
import KVMetadata
import KVRedisKeys
import KVRegistry
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

/// Native calls that name the keys of a Redis database (rules M7 and M8 of docs/internals/change-capture.md).
struct LayoutTests {
    private let layout = Array("{db0}!layout".utf8)
    private let unsharded = Array("{db0}:a".utf8)
    private let sharded = Array("{db0.15495}:a".utf8)

    /// The reason with which each kind of call for the key ends at the primary.
    private func reasons(ofCallsFor key: [UInt8], _ replicas: Replicas) -> Set<Reason> {
        func reason(_ request: some RequestMessage) -> Reason {
            let call = replicas.n1.submit(request)
            replicas.settle()
            return call.error?.reason ?? .none
        }
        var touch = TouchRequest(key: key, ttlMilliseconds: 1000)
        touch.slackMilliseconds = 1
        let other = TransactRequest.Check(key: [1], condition: .absent)
        return [
            reason(GetRequest(key: key)),
            reason(GetRequest(key: key, staleAllowed: true)),
            reason(touch),
            reason(SetRequest(key: key, value: Array("1".utf8))),
            reason(IncrementRequest(key: key, amount: 1)),
            reason(TransactRequest(checks: [other], otherwise: [.init(request: .get(GetRequest(key: key)))])),
            reason(DeleteRequest(key: key)),
            reason(LockRequest(key: key, owner: [1], ttlMilliseconds: 1000)),
            reason(DeleteRequest(key: key, condition: .value([1]))),
            reason(ScanRequest(prefix: key)),
        ]
    }

    @Test(arguments: [nil, Ablation.oneLayout]) func unshardedNamesWaitDuringTheCutoverAndAreThenRefused(
        without rule: Ablation?
    ) {
        let replicas = Replicas(ablations: rule.map { [$0] } ?? [])
        #expect(reasons(ofCallsFor: unsharded, replicas) == [.none])
        replicas.store(unsharded, [1])
        replicas.store(layout, Array("changing".utf8))
        #expect((reasons(ofCallsFor: unsharded, replicas) == [.notReady]) == (rule == nil))
        replicas.store(layout, Array("sharded".utf8))
        #expect((reasons(ofCallsFor: unsharded, replicas) == [.shardedDatabase]) == (rule == nil))
        #expect(reasons(ofCallsFor: Array("{db1}:a".utf8), replicas) == [.none])
        #expect(replicas.n1.submit(GetRequest(key: unsharded, anyLayout: true)).error == nil)
    }

    @Test func aRetryAfterTheCutoverGetsTheResultOfItsFirstAttempt() {
        let replicas = Replicas()
        let write = replicas.set(unsharded, [1])
        _ = replicas.n1.submit(write)
        replicas.store(layout, Array("sharded".utf8))
        #expect(replicas.n1.submit(write).response != nil)
        #expect(replicas.n1.submit(replicas.set(unsharded, [2])).error?.reason == .shardedDatabase)
    }

    /// A deposed primary may have heard of the cutover, but lack an attempt that its successor has executed.
    @Test func onlyACommittedLayoutRecordRefusesAWrite() {
        let replicas = Replicas()
        replicas.n1.node.settings.shardedDatabases.insert(0)
        #expect(replicas.n1.submit(replicas.set(unsharded, [1])).error?.reason == .notReady)
        _ = replicas.n1.submit(replicas.set(layout, Array("sharded".utf8)))
        #expect(replicas.n1.submit(replicas.set(unsharded, [1])).error?.reason == .notReady)
    }

    @Test func slotsAreRefusedUntilTheDatabaseIsSharded() {
        let replicas = Replicas()
        #expect(reasons(ofCallsFor: sharded, replicas) == [.unshardedDatabase])
        replicas.store(layout, Array("sharded".utf8))
        // The first call makes the node ask for the layout.
        #expect(reasons(ofCallsFor: sharded, replicas) == [.notReady, .none])
        let misplaced = replicas.n1.submit(GetRequest(key: Array("{db0.1}:a".utf8)))
        #expect(misplaced.error?.code == .invalidArgument)
    }

    @Test(arguments: [nil, Ablation.layoutNote]) func theSettingsRestoreALostLayoutRecord(without rule: Ablation?)
        throws
    {
        let server = Server(shardCount: 1, ablations: rule.map { [$0] } ?? [])
        server.change(SettingsChange(maxKeyBytes: 99))
        _ = try server.call(SetRequest(key: layout, value: Array("sharded".utf8)))
        server.node.tick()
        let noted = try #require(server.world.entries.first { $0.key == ClusterSettings.key })
        #expect(try ClusterSettings(json: noted.value).shardedDatabases == [0])

        let emptied = Server(shardCount: 1, ablations: rule.map { [$0] } ?? [])
        emptied.node.settings.take([noted])
        #expect(((try? emptied.call(RunRequest([["SET", "a", "1"]]))) == nil) == (rule == nil))
        emptied.node.tick()
        #expect((emptied.record(layout)?.value == Array("sharded".utf8)) == (rule == nil))
    }

    @Test func anExpiredBlockIsDeleted() throws {
        let server = Server(shardCount: 1)
        _ = try server.call(SetRequest(key: layout, value: Array("changing".utf8), ttlMilliseconds: 100))
        server.node.tick()
        #expect(throws: RPCError.self) { try server.call(GetRequest(key: unsharded)) }
        server.now += 101
        server.node.tick()
        #expect(try !server.call(GetRequest(key: unsharded)).wasFound)
    }

    @Test func keyVersionIsTheFencingTokenOfANativeLock() throws {
        let server = Server(shardCount: 1)
        func replies(_ commands: [String]...) throws -> String {
            String(decoding: try server.call(RunRequest(commands)).value, as: UTF8.self)
        }
        #expect(try replies(["KEYVERSION", "a"]) == "$-1\r\n")
        let token = try server.call(LockRequest(key: unsharded, owner: [1], ttlMilliseconds: 1000)).version.rawValue
        #expect(try replies(["KEYVERSION", "a"]).hasSuffix("\r\n\(token)\r\n"))
        let written = try replies(["SET", "a", "b"], ["KEYVERSION", "a"])
        let version = try server.call(GetRequest(key: unsharded, metadataOnly: true)).version.rawValue
        #expect(version > token && written.hasSuffix("\r\n\(version)\r\n"), "\(written)")
    }
}
