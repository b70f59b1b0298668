import KVClient
import KVWire
import ShardKV
import Testing

@Suite struct ShardKVErrorTests {
    @Test func fullMemoryDiffersFromOverload() {
        let errors = [.memoryFull, .overloaded, .tooLarge].map { RPCError(.resourceExhausted, "", reason: $0) }.map {
            ShardKVError(CallFailure(.resourceExhausted, "", replicas: [CallFailure.Replica(node: "n1", error: $0)]))
        }
        #expect(errors.map(\.isMemoryFull) == [true, false, false])
        #expect(errors.map(\.isOverloaded) == [false, true, false])
    }
}
