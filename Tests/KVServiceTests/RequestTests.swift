import KVCore
import KVSharding
import KVStorage
import KVWire
import Synchronization
import Testing

@testable import KVService

@Suite struct RequestTests {
    private func code(_ body: () throws -> Any) -> (StatusCode, Reason)? {
        do {
            _ = try body()
            return nil
        } catch {
            guard let error = error as? RPCError else { return nil }
            return (error.code, error.reason)
        }
    }

    private func expect(_ code: StatusCode, _ reason: Reason = .none, _ body: () throws -> Any) {
        let found = self.code(body)
        #expect(found?.0 == code)
        #expect(found?.1 == reason)
    }

    /// Records stay under way to a replica that hangs, also when their writers have left.
    @Test func writesAreRefusedWhileTooMuchIsUnderWay() throws {
        let server = Server(memoryLimitBytes: 64 << 20)
        server.node.table.setReadsUntil(1, 0)
        server.node.broadcastBytes.store(32 << 20, ordering: .relaxed)
        expect(.resourceExhausted, .overloaded) { try server.call(SetRequest(key: server.key(), value: [1])) }
        _ = try server.call(SetRequest(key: server.key(shard: 2), value: [1]))
    }

    @Test func setThenGetThenDelete() throws {
        let server = Server()
        let key = server.key()
        #expect(try server.call(GetRequest(key: key)).wasFound == false)
        #expect(try server.call(SetRequest(key: key, value: [1, 0, 2])).current.isNone)
        let found = try server.call(GetRequest(key: key))
        #expect(found == GetResponse(value: [1, 0, 2], wasFound: true))
        #expect(try server.call(DeleteRequest(key: key)).current.isNone)
        #expect(try server.call(GetRequest(key: key)).wasFound == false)
        #expect(try server.call(DeleteRequest(key: key)).current.isNone)
    }

    @Test func anEmptyValueIsFound() throws {
        let server = Server()
        _ = try server.call(SetRequest(key: server.key(), value: []))
        #expect(try server.call(GetRequest(key: server.key())) == GetResponse(wasFound: true))
    }

    @Test func faultyRequestsAreRefused() throws {
        let server = Server()
        let long = [UInt8](repeating: 7, count: 101)
        expect(.invalidArgument) { try server.call(GetRequest(key: [])) }
        expect(.invalidArgument) { try server.call(SetRequest(key: [], value: [1])) }
        expect(.invalidArgument) { try server.call(DeleteRequest(key: [])) }
        expect(.invalidArgument) { try server.call(GetRequest(key: long)) }
        expect(.invalidArgument) { try server.call(SetRequest(key: long, value: [])) }
        expect(.invalidArgument) { try server.call(DeleteRequest(key: long)) }
        expect(.invalidArgument) {
            try server.call(SetRequest(key: [1], value: [UInt8](repeating: 0, count: 1 << 20 | 1)))
        }
        expect(.invalidArgument) { try server.call(SetRequest(key: [1], value: [], ttlMilliseconds: -1)) }
        let error = #expect(throws: RPCError.self) { try server.call(GetRequest(key: long)) }
        #expect(error?.message.contains("101") == true && error?.message.contains("100") == true)
    }

    @Test func malformedPayloadsAndUnknownMethodsAreAnswered() {
        let server = Server()
        for method in [Method.get, .set, .delete, .getShardContents, .getView, .introduce] {
            let frames = server.exchange(Server.frame(method, 9, [0xFF, 0xFF, 0xFF]))
            #expect(frames.first?.header.requestID == 9)
            #expect(frames.first.map { $0.header.code & 0xFF } == UInt16(StatusCode.invalidArgument.rawValue))
        }
        let frames = server.exchange(Server.frame(Method(rawValue: 0x0777), 3, []))
        let error = #expect(throws: RPCError.self) { () -> GetResponse in try Server.decode(frames[0]) }
        #expect(error?.code == .unimplemented)
        #expect(error?.message.contains("777") == true)
    }

    @Test func everyMethodOfTheDescriptorsIsAnswered() {
        let server = Server()
        for (method, name) in Method.all {
            let frames = server.exchange(Server.frame(method, 1, []))
            #expect(frames[0].header.code & 0xFF != UInt16(StatusCode.unimplemented.rawValue), "\(name)")
        }
    }

    @Test func aShardOfAnotherNodeIsNotFound() {
        let server = Server(owned: [1, 2])
        let key = server.key(shard: 3)
        expect(.notFound, .notHosted) { try server.call(GetRequest(key: key)) }
        expect(.notFound, .notHosted) { try server.call(SetRequest(key: key, value: [])) }
        expect(.notFound, .notHosted) { try server.call(DeleteRequest(key: key)) }
        for shard in [3, 0, -1, 5, 1 << 30] {
            expect(.notFound, .notHosted) { try server.call(GetShardContentsRequest(shard: shard)) }
        }
        let error = #expect(throws: RPCError.self) { try server.call(GetRequest(key: key)) }
        #expect(error?.view?.members.map(\.node) == ["n2"])
    }

    // MARK: Time

    /// Its server stamps the next write of the key above it, and no write of another key.
    @Test func aVersionFromTheFutureConcernsItsKeyOnly() throws {
        let server = Server()
        let (key, other) = (server.key(), server.key("other"))
        let future = Version(milliseconds: TimeToLive.latest - 366 * 86_400_000, writer: 2)
        _ = try server.call(SetRequest(key: key, value: [1], version: future))
        for number in 2...3 as ClosedRange<UInt8> {
            _ = try server.call(SetRequest(key: key, value: [number]))
            #expect(try server.call(GetRequest(key: key)).value == [number])
        }
        _ = try server.call(SetRequest(key: other, value: [1]))
        let found = try server.call(GetRequest(key: other, withMetadata: true))
        #expect(found.version.milliseconds == server.now)
    }

    @Test func timeToLiveEndsAndIsRoundedUp() throws {
        let server = Server()
        let key = server.key()
        _ = try server.call(SetRequest(key: key, value: [1], ttlMilliseconds: 500))
        server.now += 499
        let found = try server.call(GetRequest(key: key, withMetadata: true))
        #expect(found.ttlMillisecondsRemaining == 1)
        #expect(found.expiresAt == server.now + 1)
        server.now += 1
        let gone = try server.call(GetRequest(key: key, withMetadata: true))
        #expect(!gone.wasFound && gone.value.isEmpty && gone.kind == .expired && gone.version == found.version)
    }

    @Test func timeToLiveZeroIsForeverAndTheLargestEndsInTheYear2200() throws {
        let server = Server()
        let key = server.key()
        let cases: [(Int64, UInt64)] = [(0, 0), (.max, 0), (0, .max), (0, TimeToLive.latest + 1)]
        for (ttl, deadline) in cases {
            _ = try server.call(SetRequest(key: key, value: [1], ttlMilliseconds: ttl, expiresAt: deadline))
            let found = try server.call(GetRequest(key: key, withMetadata: true))
            #expect(found.wasFound)
            #expect(found.expiresAt == (ttl == 0 && deadline == 0 ? 0 : TimeToLive.latest))
        }
    }

    /// Replicas whose clocks agree with the client's have the same deadline; by a wrong clock nothing lives shorter or
    /// longer.
    @Test func aDeadlineByAnotherClockCountsIfItIsClose() throws {
        let server = Server()
        let key = server.key()
        _ = try server.call(SetRequest(key: key, value: [1], ttlMilliseconds: 1600, expiresAt: server.now + 1650))
        #expect(try server.call(GetRequest(key: key, withMetadata: true)).expiresAt == server.now + 1650)
        for wrong in [-300_000, 300_000] {
            let stamped = UInt64(Int64(server.now) + Int64(wrong) + 1600)
            _ = try server.call(SetRequest(key: key, value: [1], ttlMilliseconds: 1600, expiresAt: stamped))
            #expect(try server.call(GetRequest(key: key, withMetadata: true)).expiresAt == server.now + 1600)
        }
    }

    // MARK: Versions

    @Test func theGreatestVersionStays() throws {
        let server = Server()
        let key = server.key()
        let low = Version(milliseconds: server.now, writer: 1)
        let high = Version(milliseconds: server.now, writer: 2)
        _ = try server.call(SetRequest(key: key, value: [2], version: high))
        #expect(try server.call(SetRequest(key: key, value: [1], version: low)).current == high)
        #expect(try server.call(DeleteRequest(key: key, version: low)).current == high)
        #expect(try server.call(SetRequest(key: key, value: [2], version: high)).current.isNone)
        let found = try server.call(GetRequest(key: key, metadataOnly: true))
        #expect(found.version == high && found.wasFound && found.value.isEmpty)
    }

    @Test func aDeleteIsNotUndoneByAnOlderWrite() throws {
        let server = Server()
        let key = server.key()
        let deletion = Version(milliseconds: server.now, counter: 5, writer: 1)
        _ = try server.call(DeleteRequest(key: key, version: deletion))
        let older = Version(milliseconds: server.now, counter: 4, writer: 1)
        #expect(try server.call(SetRequest(key: key, value: [1], version: older)).current == deletion)
        #expect(try server.call(GetRequest(key: key)).wasFound == false)
    }

    /// Whatever clock the writer before had, and whichever handler it met.
    @Test func theServersStampWinsOverWhatIsInPlace() throws {
        let server = Server()
        let key = server.key()
        let ahead = Version(milliseconds: server.now + 1900, writer: 9)
        _ = try server.call(SetRequest(key: key, value: [1], version: ahead))
        #expect(try server.call(SetRequest(key: key, value: [2])).current.isNone)
        #expect(try server.call(GetRequest(key: key)).value == [2])
        server.now -= 500
        #expect(try server.call(DeleteRequest(key: key)).current.isNone)
        #expect(try server.call(GetRequest(key: key)).wasFound == false)
    }

    @Test func aClockThatIsAheadKeepsNobodyFromWriting() throws {
        let server = Server()
        let key = server.key()
        let ahead = Version(milliseconds: server.now + 300_000, writer: 1)
        _ = try server.call(SetRequest(key: key, value: [1], version: ahead))
        let own = Version(milliseconds: server.now, writer: 2)
        #expect(try server.call(SetRequest(key: key, value: [2], version: own)).current == ahead)
        _ = try server.call(SetRequest(key: key, value: [2], version: Version(time: ahead.time + 1, writer: 2)))
        #expect(try server.call(GetRequest(key: key)).value == [2])
    }

    @Test func aDeleteFromTheFutureBindsItsKeyAlone() throws {
        let server = Server(shardCount: 1)
        let future = Version(milliseconds: TimeToLive.latest - 366 * 86_400_000, writer: 2)
        _ = try server.call(DeleteRequest(key: [1], version: future))
        server.now += 70_000
        maintain(server, milliseconds: 20_000)
        let version = Version(milliseconds: server.now, writer: 2)
        #expect(try !server.call(SetRequest(key: [2], value: [1], version: version)).isSuperseded)
        #expect(try server.call(SetRequest(key: [1], value: [1], version: version)).current == future)
    }

    @Test func deletesFromTheFutureFillNoNodeForEver() throws {
        let server = Server(shardCount: 1, memoryLimitBytes: 4 << 20)
        let future = Version(time: (TimeToLive.latest - 365 * 86_400_000) << 16 - 1, writer: 2)
        for number in 0..<40_000 {
            _ = try server.call(
                DeleteRequest(key: Array("\(number)".utf8) + Array(repeating: 0, count: 90), version: future)
            )
        }
        let request = SetRequest(key: [1], value: Array(repeating: 1, count: 100_000))
        expect(.resourceExhausted, .memoryFull) { try server.call(request) }
        server.now += 70_000
        maintain(server, milliseconds: 60_000)
        _ = try server.call(request)
        let next = SetRequest(key: [2], value: [1], version: Version(time: future.time + 1, writer: 2))
        #expect(try !server.call(next).isSuperseded)
    }

    // MARK: Memory

    @Test func aFullNodeRefusesValuesAndServesTheRest() throws {
        let server = Server(memoryLimitBytes: 8 << 20)
        let value = [UInt8](repeating: 1, count: 100_000)
        var keys: [[UInt8]] = []
        expect(.resourceExhausted, .memoryFull) {
            for number in 0..<1000 {
                let key = Array("key \(number)".utf8)
                _ = try server.call(SetRequest(key: key, value: value))
                keys.append(key)
            }
            return ()
        }
        #expect(keys.count > 40)
        #expect(try server.call(GetRequest(key: keys[0])).value == value)
        _ = try server.call(SetRequest(key: keys[0], value: Array(value.prefix(99_990))))
        _ = try server.call(DeleteRequest(key: keys[1]))
        _ = try server.call(DeleteRequest(key: keys[2]))
        _ = try server.call(SetRequest(key: keys[1], value: value))
    }

    /// Without memory for a tombstone, an older write that comes late must not store the key all the same.
    @Test func aFullNodeDeletesKeysThatAreNotThere() throws {
        let server = Server(memoryLimitBytes: 1 << 20)
        for number in 0..<20_000 { _ = try? server.call(SetRequest(key: Array("\(number)".utf8), value: [1])) }
        let old = Version(milliseconds: server.now - 10, writer: 1)
        for number in 0..<20_000 {
            let version = Version(milliseconds: server.now - 5, writer: UInt64(number) + 1)
            let delete = DeleteRequest(key: Array("missing \(number)".utf8), version: version)
            #expect(try !server.call(delete).isSuperseded)
        }
        let late = SetRequest(key: Array("missing 19999".utf8), value: [1], version: old)
        #expect(try server.call(late).current > old)
        #expect(server.node.pool.allocatedBytes < 2 << 20)
        for number in 0..<20_000 { _ = try server.call(DeleteRequest(key: Array("\(number)".utf8))) }
        server.now += 70_000
        maintain(server, milliseconds: 20_000)
        _ = try server.call(SetRequest(key: Array("missing 19999".utf8), value: [1]))
    }

    @Test func expiredValuesGiveTheirMemoryBackUnasked() throws {
        let server = Server()
        let value = [UInt8](repeating: 1, count: 1 << 20)
        for number in 0..<100 {
            _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: value, ttlMilliseconds: 1000))
        }
        let full = server.node.pool.allocatedBytes
        #expect(full > 100 << 20)
        maintain(server, milliseconds: 9000)
        #expect(server.node.pool.allocatedBytes < full / 5)
    }

    @Test func anIdleNodeSleeps() {
        let server = Server()
        maintain(server, milliseconds: 20_000)
        #expect(maintain(server, milliseconds: 20_000) <= 40)
    }

    /// Calls `maintain` as often as it wants; returns how often that was.
    @discardableResult
    private func maintain(_ server: Server, milliseconds: UInt64) -> Int {
        let end = server.now + milliseconds
        var calls = 0
        while server.now < end {
            server.now += UInt64(max(1, server.handler.maintain(now: server.now)))
            calls += 1
        }
        return calls
    }

    @Test func noVersionMakesAKeyUnwritable() throws {
        let server = Server()
        func set(_ time: UInt64) throws -> MutationResponse {
            try server.call(SetRequest(key: server.key(), value: [1], version: Version(time: time, writer: 2)))
        }
        expect(.invalidArgument) { try set(TimeToLive.latest << 16 | 0xFFFF) }
        let greatest = (TimeToLive.latest - 365 * 86_400_000) << 16 - 1
        for time in greatest...greatest + 2 { #expect(try set(time).current.isNone) }
    }

    /// R4: without a tombstone, its earlier attempt could still delete a later value.
    @Test func aRepeatedDeleteNeedsRoomForItsTombstone() throws {
        let server = Server(memoryLimitBytes: 1)
        var request = DeleteRequest(key: [1])
        _ = try server.call(request)
        request.inDoubtMilliseconds = 1
        let error = #expect(throws: RPCError.self) { try server.call(request) }
        #expect(error?.reason == .memoryFull)
    }
}
