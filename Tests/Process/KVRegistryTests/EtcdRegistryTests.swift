import Foundation
import KVRegistry
import NIOCore
import Synchronization
import TestCluster
import TestTiers
import Testing

@testable import KVRegistryBackends

/// A real etcd, and what may become of it.
@Suite(.requiresEtcd, .slow, .serialized) struct EtcdRegistryTests {
    @Test func aStoppedEtcdIsWaitedFor() async throws {
        let server = try await Etcd.quick()
        let registry = try server.registry()
        try await registry.put("a", "1")
        var changes = try server.registry().changes(since: 0).makeAsyncIterator()
        #expect(await changes.next()?.entries.map(\.key) == ["a"])

        await server.stop(by: SIGTERM)
        // A pooled connection may not have noticed the stop yet, so use an instance that has none.
        let fresh = try server.registry()
        let error = await #expect(throws: RegistryError.self) { try await fresh.replace([change("a", 1, "2")]) }
        // A refused connection is certain.
        #expect(error?.isRetryable == true && error?.isInDoubt == false)
        #expect(error?.message == "etcd does not answer (\(server.address): Connection refused)")

        async let next = changes.next()
        try await server.start()
        try await registry.put("a", "2")
        #expect(await next?.entries.map { String(decoding: $0.value, as: UTF8.self) } == ["2"])
    }

    @Test func aLostAnswerLeavesAWriteInDoubt() async throws {
        let (socket, port) = try listen()
        defer { close(socket) }
        let registry = EtcdRegistry(try EtcdAddress("etcd://127.0.0.1:\(port)/test"), timeout: .seconds(1))
        let write = await #expect(throws: RegistryError.self) { try await registry.replace([change("a", 0, "1")]) }
        #expect(write?.isRetryable == true && write?.isInDoubt == true)
        #expect(write?.message == "etcd does not answer (127.0.0.1:\(port): no answer in 1 s)")
        let read = await #expect(throws: RegistryError.self) { try await registry.read() }
        #expect(read?.isRetryable == true && read?.isInDoubt == false)
    }

    @Test func aMemberThatHangsIsLeftOut() async throws {
        let server = try await Etcd.quick()
        let (socket, port) = try listen()
        defer { close(socket) }
        let dead = try freePorts(1)[0]
        let address = try EtcdAddress("etcd://127.0.0.1:\(dead),127.0.0.1:\(port),\(server.address)/test")
        let registry = EtcdRegistry(address, timeout: .seconds(1))
        try await eventually("the healthy member answers") { (try? await registry.read().entries) == [] }
        // It is asked first from now on.
        #expect(try await registry.replace([change("a", 0, "1")]).count == 1)
        var changes = EtcdRegistry(address).changes(since: 0).makeAsyncIterator()
        #expect(await changes.next()?.entries.count == 1)
    }

    @Test func aWriteWhoseAnswerIsLostIsNoConflict() async throws {
        let server = try await Etcd.quick()
        let relay = try Relay(to: server.port)
        defer { relay.close() }
        let address = try EtcdAddress("etcd://127.0.0.1:\(relay.port),127.0.0.1:\(relay.port)/test")
        relay.loseAnswers(next: 1)
        let outcomes = try await EtcdRegistry(address, timeout: .seconds(60)).replace([change("a", 0, "1")])
        #expect(outcomes == [.written(revision: try await server.registry().read().revision)])
        #expect(relay.connectionCount >= 2)
    }

    @Test func requestsShareAConnection() async throws {
        let server = try await Etcd.quick()
        let relay = try Relay(to: server.port)
        defer { relay.close() }
        let registry = EtcdRegistry(try EtcdAddress("etcd://127.0.0.1:\(relay.port)/test"))
        for number in 1...20 { try await registry.put("k\(number)", "1") }
        // A slow answer makes the call ask for the member's term, on another connection.
        #expect(relay.connectionCount < 10)
    }

    @Test func aSlowEtcdIsGivenMoreTime() async throws {
        let server = try await Etcd.quick()
        let relay = try Relay(to: server.port)
        defer { relay.close() }
        let registry = EtcdRegistry(try EtcdAddress("etcd://127.0.0.1:\(relay.port)/test"), timeout: .seconds(60))
        relay.delayAnswers(milliseconds: 400)
        try await registry.put("a", "1")
        var state = registry.state.withLock { $0 }
        #expect(state.hedgeTime == EtcdRegistry.hedgeTimes.upperBound)
        for _ in 1...5 { state.noteAnswer(after: .milliseconds(1)) }
        #expect(state.hedgeTime == EtcdRegistry.hedgeTimes.lowerBound)
    }

    @Test func allConnectionsOfABurstWaitForTheNextOne() async throws {
        let (socket, port) = try listen()
        defer { close(socket) }
        let endpoint = try EtcdAddress("etcd://127.0.0.1:\(port)/test").endpoints[0]
        var connections: [HTTPConnection] = []
        for _ in 1...5 { connections.append(try await HTTPConnection(to: endpoint, tls: nil)) }
        let pool = ConnectionPool()
        for connection in connections { pool.add(connection) }
        for _ in connections { try await pool.take(while: { true }, connect: { throw POSIXError(.EIO) }).close() }
    }

    @MainActor @Test(arguments: [false, true])
    func requestsWaitForTheHandshakeThatIsUnderWay(succeeds: Bool) async throws {
        let (socket, port) = try listen()
        defer { close(socket) }
        let endpoint = try EtcdAddress("etcd://127.0.0.1:\(port)/test").endpoints[0]
        let pool = ConnectionPool()
        let first = try await pool.take(while: { true }, connect: { try await .init(to: endpoint, tls: nil) })
        defer { first.close() }
        // An immediate task runs up to its first suspension, which is the wait for the first request's handshake.
        let second = Task.immediate { try await pool.take(while: { false }, connect: { throw POSIXError(.EIO) }) }
        if succeeds { first.established.succeed() } else { first.established.fail(POSIXError(.EPIPE)) }
        let error = await #expect(throws: (any Error).self) { try await second.value }
        #expect(succeeds ? error is CancellationError : (error as? POSIXError)?.code == .EPIPE)
    }

    @Test func allEntriesAreReadOnce() async throws {
        let server = try await Etcd.quick()
        let (writer, value) = (try server.registry(), String(repeating: "x", count: 1000))
        _ = try await writer.replace((0..<1000).map { change("shard/\($0)", 0, value) })
        let relay = try Relay(to: server.port)
        defer { relay.close() }
        let registry = EtcdRegistry(try EtcdAddress("etcd://127.0.0.1:\(relay.port)/test"), timeout: .seconds(60))
        var changes = registry.changes(since: try await registry.read().revision).makeAsyncIterator()
        try await writer.put("a", "1")
        #expect(await changes.next()?.entries.map(\.key) == ["a"])
        let before = relay.answerBytes
        try await server.registry("other").put("a", "1")
        try await registry.check()
        try await writer.put("b", "1")
        #expect(try await registry.read() == writer.read())
        #expect(relay.answerBytes - before < 100_000)
    }

    @Test func aWatchThatDiesInSilenceIsReplaced() async throws {
        let server = try await Etcd.quick()
        let relay = try Relay(to: server.port)
        defer { relay.close() }
        let registry = EtcdRegistry(try EtcdAddress("etcd://127.0.0.1:\(relay.port)/test"))
        var changes = registry.changes(since: 0).makeAsyncIterator()
        try await eventually("the watch is open") { registry.state.withLock { $0.lastCheck != nil } }
        relay.loseAnswers()
        try await server.registry().put("a", "1")
        #expect(await changes.next()?.entries.map(\.key) == ["a"])
    }

    @Test func aDeletedKeyIsNoticed() async throws {
        let server = try await Etcd.quick()
        let registry = try server.registry()
        for key in ["a", "b"] { try await registry.put(key, "1") }
        let changes = registry.changes(since: 0)
        try await eventually("the watch is open") { registry.state.withLock { $0.lastCheck != nil } }
        _ = try await registry.call("/v3/kv/deleterange", #"{"key": "\#(Data("test/a".utf8).base64EncodedString())"}"#)
        try await eventually("the loss is noticed") { (try? await registry.read()) == nil }
        withExtendedLifetime(changes) {}
    }

    @Test func aFullEtcdIsNotHealthy() async throws {
        let server = try await Etcd.quick(options: ["--quota-backend-bytes", "1000000"])
        let registry = try server.registry()
        try await registry.put("a", "1")
        let before = try await registry.call("/v3/kv/range", registry.messages.localRead).answer.revision
        try await registry.check()
        #expect(try await registry.call("/v3/kv/range", registry.messages.localRead).answer.revision == before)

        let put = #"{"key": "eA==", "value": "\#(Data(count: 300_000).base64EncodedString())"}"#
        try await eventually("etcd is full") { (try? await registry.call("/v3/kv/put", put)) == nil }
        let error = await #expect(throws: RegistryError.self) { try await server.registry().check() }
        #expect(
            error?.message.hasPrefix("etcd is not accepting writes: etcdserver: mvcc: database space exceeded") == true
        )
        #expect(try await registry.values() == ["a": "1"])
    }

    /// After a rebuild the calls go through another instance of the store.
    @Test(arguments: [false, true]) func aStartWaitsForEtcd(isRebuilt: Bool) async throws {
        let server = try await Etcd.quick()
        let registry = GenerationalRegistry(try server.registry())
        let reasons = Mutex<[String]>([])
        registry.waitWhileUnavailable { error in reasons.withLock { $0.append(error.message) } }
        if isRebuilt {
            registry.reject(generationsBefore: 1)
            try await registry.install([], generation: 1)
            _ = try await registry.read()
        }
        await server.stop(by: SIGTERM)
        await #expect(throws: RegistryError.self) { try await registry.inspect() }
        async let written: Void = { try await registry.put("a", "1") }()
        try await eventually("the wait is reported") { reasons.withLock { $0.last?.contains("refused") == true } }
        try await server.start()
        try await written
        #expect(try await registry.values() == ["a": "1"])

        registry.waitWhileUnavailable(nil)
        await server.stop(by: SIGTERM)
        await #expect(throws: RegistryError.self) { try await registry.read() }
    }

    @Test(arguments: [#""error": "no room", "#, ""]) func errorsOfAllVersionsAreRead(olderField: String) {
        #expect(EtcdAnswer.decoding(#"{\#(olderField)"code": 8, "message": "no room"}"#.utf8)?.message == "no room")
    }

    @Test func aBackupIsNoticedBeforeItIsChanged() async throws {
        let server = try await Etcd.quick()
        let (reader, writer) = (try server.registry(), try server.registry())
        for step in 1...3 { try await writer.put("shard/1", "\(step)") }
        await server.stop(by: SIGTERM)
        let backup = server.dataPath() + ".backup"
        try FileManager.default.copyItem(atPath: server.dataPath(), toPath: backup)
        try await server.start()
        for step in 4...6 { try await writer.put("shard/1", "\(step)") }
        let known = try await reader.read()
        await server.stop(by: SIGTERM)
        try FileManager.default.removeItem(atPath: server.dataPath())
        try FileManager.default.moveItem(atPath: backup, toPath: server.dataPath())
        try await server.start()

        let read = await #expect(throws: RegistryError.self) { try await reader.read() }
        #expect(read?.reason == .wentBack && read?.isRetryable == false)
        // Even where the revision of the old value is right, nothing is written.
        let old = try await server.registry().read()
        let write = await #expect(throws: RegistryError.self) {
            try await writer.replace([change("shard/1", old.revision, "7"), change("shard/2", 0, "1")])
        }
        #expect(write?.reason == .wentBack)
        #expect(try await server.registry().read() == old)
        #expect(old.revision < known.revision)
        // Writes of others take its revision past the one that was known, and hide nothing.
        for step in 1...9 { try await server.registry().put("map", "\(step)") }
        let later = await #expect(throws: RegistryError.self) { try await reader.read() }
        #expect(later?.reason == .wentBack)
    }

    @Test func aCompactedHistoryIsReadAsItIs() async throws {
        let server = try await Etcd.quick()
        let registry = try server.registry()
        for step in 1...20 { try await registry.put("k\(step % 3)", "\(step)") }
        let last = try await registry.read()
        try await server.compact(last.revision)
        var changes = try server.registry().changes(since: 2).makeAsyncIterator()
        #expect(await changes.next() == last)
    }

    @Test func clustersWithOtherPrefixesShareAnEtcd() async throws {
        let server = try await Etcd.quick()
        for prefix in ["a", "a0", "ab", "a/b"] { try await server.registry(prefix).put("key", prefix) }
        #expect(try await server.registry("a").values() == ["key": "a", "b/key": "a/b"])
        #expect(try await server.registry("ab").values() == ["key": "ab"])
    }

    /// The larger size also exceeds the limit of gRPC, which reports it like a full disk.
    @Test(arguments: [2_000_000, 3_000_000]) func whatIsTooLargeIsRefusedForGood(bytes: Int) async throws {
        let server = try await Etcd.quick()
        let registry = try server.registry()
        let error = await #expect(throws: RegistryError.self) {
            try await registry.replace([change("map", 0, String(repeating: "x", count: bytes))])
        }
        #expect(error?.isRetryable == false && error?.isInDoubt == false)
        #expect(error?.reason == .tooLarge && error?.message.contains("--max-request-bytes") == true)
    }

    @Test(arguments: [
        ("etcd://a:1", "etcd://a:1/shardkv"), ("etcd://a:1,10.0.0.2:2379/x/y/", "etcd://a:1,10.0.0.2:2379/x/y"),
        ("etcd://[::1]:2379/x", "etcd://[::1]:2379/x"),
    ]) func addressesAreRead(text: String, meaning: String) throws {
        #expect(try EtcdAddress(text).description == meaning)
    }

    @Test(arguments: [
        "etcd://", "etcd:///x", "etcd://a", "etcd://a:0", "etcd://a:1,", "etcd://::1:7", "etcd://a:99999", "http://a:1",
        "etcd://a:1, b:2", "etcd://a:1/x ",
    ])
    func otherAddressesAreRefused(text: String) {
        let error = #expect(throws: RegistryError.self) { try EtcdAddress(text) }
        #expect(error?.message.hasPrefix("\(text) is not a valid etcd address; expected etcd://HOST:PORT") == true)
    }
}
