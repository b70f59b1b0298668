import KVCore
import KVMetadata
import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire
import Testing

@testable import KVNode
@testable import KVReplica

@Suite struct ConcurrencyTests {
    /// A shard comes and goes under two threads that use it: nobody reads a store that was freed, and each request is
    /// answered as the one state or the other would have it.
    @Test func shardsComeAndGoUnderLoad() async {
        let server = Server(shardCount: 1)
        let node = server.node
        await withTaskGroup(of: Void.self) { group in
            for worker in 0..<2 {
                group.addTask { Self.use(node, worker: UInt8(worker)) }
            }
            group.addTask { [world = server.world] in
                for round in 0..<300 {
                    world.publish(Server.map(1, owned: round % 2 == 0 ? [] : [1], isDropped: true))
                    node.registryChanged(world.entries)
                    await Task.yield()
                }
                world.publish(Server.map(1, owned: [], isDropped: true))
                node.registryChanged(world.entries)
            }
        }
        #expect(node.status(now: MonotonicTime(milliseconds: 1_000_000)).shards.isEmpty)
        for _ in 0..<1000 { _ = server.handler.maintain(now: MonotonicTime(milliseconds: 1_000_000)) }
        #expect(node.replicas.reclamation.release(budget: 1))
    }

    private static func use(_ node: Node, worker: UInt8) {
        let handler = node.makeHandler(sink: World())
        let output = OutputBuffer()
        for round in 0..<3000 {
            let key = [worker, UInt8(round % 50)]
            let set = SetRequest(key: key, value: [UInt8](repeating: worker, count: 300)).encoded()
            let get = GetRequest(key: key).encoded()
            output.clear()
            set.withUnsafeBytes { set in
                get.withUnsafeBytes { get in
                    let frames = [
                        RequestFrame(method: .set, requestID: 1, timeoutMilliseconds: 0, payload: set),
                        RequestFrame(method: .get, requestID: 2, timeoutMilliseconds: 0, payload: get),
                    ]
                    frames.withUnsafeBufferPointer {
                        let answered = handler.handle(
                            $0,
                            now: MonotonicTime(milliseconds: 1_000_000),
                            outputLimit: 1 << 20,
                            output: output
                        )
                        precondition(answered == 2)
                    }
                }
            }
            var answers = output.bytes[...]
            while case .frame(let header, let payload) = FrameParser.next(
                UnsafeRawBufferPointer(rebasing: answers),
                maxPayloadBytes: 1 << 20
            ) {
                let code = StatusCode(rawValue: UInt8(header.code & 0xFF))
                precondition([.ok, .notFound, .unavailable].contains(code), "\(header)")
                answers = answers.dropFirst(FrameHeader.byteCount + payload.count)
            }
            _ = handler.endPass(now: MonotonicTime(milliseconds: 1_000_000))
            _ = handler.maintain(now: MonotonicTime(milliseconds: 1_000_000))
        }
    }
}
