import InMemoryTracing
import ShardKV
import ShardKVTesting
import ShardKVTracing
import Testing
import Tracing

struct TracedStoreTests {
    private let memory = InMemoryStore()
    private let tracer = InMemoryTracer()

    @Test func eachCallIsAChildOfTheCallersSpan() async throws {
        let store = TracedStore(memory, tracer: tracer)
        try await tracer.withSpan("request") { _ in
            try await store.increment("a")
            _ = try await store.exists("a")
            _ = await store.getMany(["a", "b"])
            try await store.withLock("lock", ttl: .seconds(600)) { _ in }
        }
        let spans = tracer.finishedSpans
        #expect(spans.map(\.operationName) == ["Increment", "Get", "GetMany", "Lock", "Delete", "request"])
        #expect(spans.dropLast().allSatisfy { $0.kind == .client && $0.parentSpanID == spans.last?.spanID })
    }

    @Test(arguments: [false, true])
    func keysAreRecordedOnlyOnRequest(recordsKeys: Bool) async throws {
        let store = TracedStore(memory, tracer: tracer, recordsKeys: recordsKeys)
        memory.failNext(with: ShardKVError(.unavailable, "no node for secret"))
        await #expect(throws: ShardKVError.self) { try await store.set("secret", "password") }
        let span = try #require(tracer.finishedSpans.first)
        #expect(span.status?.code == .error && span.attributes.get("error.type") == .string("UNAVAILABLE"))
        #expect("\(span)".contains("secret") == recordsKeys && !"\(span)".contains("password"))
    }
}
