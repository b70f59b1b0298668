import KVWire
import Testing

/// Requests in which a submessage arrives in two parts, as when two encoded messages are concatenated.
@Suite struct SplitFieldTests {
    private let server = Server(shardCount: 1)
    private let key = Array("key".utf8)

    private func field(_ number: UInt8, _ content: [UInt8]) -> [UInt8] {
        [number << 3 | 2, UInt8(content.count)] + content
    }

    private func refusal(_ method: Method, _ payload: [UInt8]) throws -> RPCError? {
        let frame = try #require(server.answer(to: server.submit(method, payload)))
        return #expect(throws: RPCError.self) { try Server.decode(frame) as MutationResponse }
    }

    @Test func aStepDoesNotLoseItsCondition() throws {
        _ = try server.call(SetRequest(key: key, value: [1]))
        let ifAbsent = field(7, [1 << 3, 1])
        let step = field(2, ifAbsent) + field(2, SetRequest(key: key, value: [2]).encoded())
        let error = try refusal(.transact, field(2, step))
        #expect(error?.code == .invalidArgument && error?.message.contains("appears twice") == true)
        #expect(try server.call(GetRequest(key: key)).value == [1])
    }

    @Test(arguments: [
        (Method.set, 5), (.delete, 3), (.increment, 5), (.touch, 5), (.transact, 5), (.lock, 5), (.run, 5),
    ])
    func aCallIDDoesNotLoseItsFields(method: Method, number: Int) throws {
        let payload = field(UInt8(number), [2 << 3, 1]) + field(UInt8(number), [])
        #expect(try refusal(method, payload)?.message.contains("appears twice") == true)
    }

    @Test func aRequestOffTheHotPathIsRefusedToo() {
        let error = #expect(throws: RPCError.self) { try LockRequest(decoding: field(5, [2 << 3, 1]) + field(5, [])) }
        #expect(error?.message.contains("appears twice") == true)
    }

    /// protobuf-c frees memory for these too.
    @Test func aRepeatedScalarAndManyStepsAreAccepted() throws {
        let twice = SetRequest(key: [9], value: [1]).encoded() + SetRequest(key: key, value: [2]).encoded()
        let payload = Array(repeatElement(field(2, field(2, twice)), count: 40).joined())
        let frame = try #require(server.answer(to: server.submit(.transact, payload)))
        _ = try Server.decode(frame) as MutationResponse
        #expect(try server.call(GetRequest(key: key)).value == [2])
        #expect(try TransactRequest(decoding: payload).then.count == 40)
    }
}
