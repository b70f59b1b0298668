import KVCore
import KVMetadata
import KVShardMap
import KVStorage
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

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

    @Test func setThenGetThenDelete() throws {
        let server = Server()
        let key = server.key()
        #expect(try server.call(GetRequest(key: key)).wasFound == false)
        #expect(try server.call(SetRequest(key: key, value: [1, 0, 2])) == MutationResponse())
        let found = try server.call(GetRequest(key: key))
        #expect(found == GetResponse(value: [1, 0, 2], wasFound: true))
        #expect(try server.call(DeleteRequest(key: key)) == MutationResponse(wasFound: true))
        #expect(try server.call(GetRequest(key: key)).wasFound == false)
        #expect(try server.call(DeleteRequest(key: key)) == MutationResponse())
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

    @Test func timeToLiveEndsAndIsRoundedUp() throws {
        let server = Server()
        let key = server.key()
        _ = try server.call(SetRequest(key: key, value: [1], ttlMilliseconds: 500))
        server.now += 499
        let found = try server.call(GetRequest(key: key, withMetadata: true))
        #expect(found.ttlMillisecondsRemaining == 1)
        server.now += 1
        let gone = try server.call(GetRequest(key: key, withMetadata: true))
        #expect(gone == GetResponse(wasFound: false))
    }

    @Test func timeToLiveZeroIsForeverAndTheLargestDoesNotOverflow() throws {
        let server = Server()
        for (ttl, remaining) in [(0, 0), (Int64.max, Int64(TimeToLive.latest - server.now.milliseconds))] {
            _ = try server.call(SetRequest(key: [1], value: [1], ttlMilliseconds: ttl))
            let found = try server.call(GetRequest(key: [1], withMetadata: true))
            #expect(found.wasFound && found.ttlMillisecondsRemaining == remaining)
        }
    }

    // MARK: Versions and calls

    @Test func versionsGrowAndConditionsCompareThem() throws {
        let server = Server()
        func set(if version: Version) throws -> MutationResponse {
            let condition: WriteCondition = version.isNone ? .absent : .version(version)
            return try server.call(SetRequest(key: [1], value: [1], condition: condition, withVersion: true))
        }
        let first = try set(if: .none).version
        #expect(try set(if: .none) == MutationResponse(isConditionFailed: true, version: first))
        let second = try set(if: first).version
        #expect(second > first)
        let found = try server.call(GetRequest(key: [1], metadataOnly: true))
        #expect(found.version == second && found.wasFound && found.value.isEmpty)
        for version in [first, second] {
            let delete = DeleteRequest(key: [1], condition: .version(version))
            #expect(try server.call(delete).isConditionFailed == (version == first))
        }
        #expect(try set(if: second) == MutationResponse(isConditionFailed: true))
        #expect(try set(if: .none).version > second)
    }

    @Test func aCallTakesEffectOnceAndIsRefusedWhenItIsClosed() throws {
        let server = Server()
        let call = CallID(client: 1, number: 1, firstOpen: 1, began: server.world.wall.milliseconds)
        let set = SetRequest(key: [1], value: [1], call: call, withVersion: true)
        let answer = try server.call(set)
        _ = try server.call(DeleteRequest(key: [1]))
        #expect(try server.call(set) == answer)
        _ = try server.call(
            DeleteRequest(
                key: [1],
                call: CallID(client: 1, number: 2, firstOpen: 2, began: server.world.wall.milliseconds)
            )
        )
        expect(.failedPrecondition, .tooOld) { try server.call(set) }
        #expect(try !server.call(GetRequest(key: [1])).wasFound)
    }

    @Test func aCallFromTheFutureIsToldTheServersTime() throws {
        let server = Server()
        var set = SetRequest(key: [1], value: [1], call: CallID(client: 1, number: 1, firstOpen: 1, began: 0))
        for began in [0, server.world.wall.milliseconds + DeduplicationTimeouts.ahead + 1, .max] {
            set.call.began = began
            let error = #expect(throws: RPCError.self) { try server.call(set) }
            #expect(error?.reason == .tooOld && error?.serverTimeMilliseconds == server.world.wall.milliseconds)
        }
        set.call.began = server.world.wall.milliseconds + DeduplicationTimeouts.ahead
        _ = try server.call(set)
    }

    @Test func versionsCanBeRaisedButNotUsedUp() throws {
        let server = Server(shardCount: 1)
        let request = RaiseVersionsRequest(shard: 1, above: Version(view: 1000, count: 5))
        expect(.unavailable, .notReady) { try server.call(request) }
        server.node.tick()
        _ = try server.call(request)
        #expect(try server.call(SetRequest(key: [1], value: [1], withVersion: true)).version > request.above)
        expect(.invalidArgument) { try server.call(RaiseVersionsRequest(shard: 1, above: Version(rawValue: .max))) }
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

    @Test func aDeleteOfAKeyThatIsNotThereNeedsNoMemory() throws {
        let server = Server(memoryLimitBytes: 1)
        for number in 0..<200 as Range<UInt8> { _ = try server.call(DeleteRequest(key: [number])) }
        #expect(server.node.pool.allocatedBytes == 0)
    }

    @Test func expiredValuesGiveTheirMemoryBackUnasked() throws {
        let server = Server()
        let value = [UInt8](repeating: 1, count: 1 << 20)
        for number in 0..<100 {
            _ = try server.call(SetRequest(key: Array("\(number)".utf8), value: value, ttlMilliseconds: 1000))
        }
        let full = server.node.pool.allocatedBytes
        #expect(full > 100 << 20)
        server.maintain(milliseconds: 9000)
        #expect(server.node.pool.allocatedBytes < full / 5)
    }

    @Test func anIdleNodeSleeps() {
        let server = Server()
        server.maintain(milliseconds: 20_000)
        #expect(server.maintain(milliseconds: 20_000) <= 40)
    }
}
