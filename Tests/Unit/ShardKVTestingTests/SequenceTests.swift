import ShardKV
import ShardKVTesting
import Synchronization
import Testing

/// What scans and watches make of a store's answers.
@Suite(.timeLimit(.minutes(1))) struct SequenceTests {
    private let away = ShardKVError(.unavailable, "away")

    @Test func aWatchReportsExpiryAndGoesOnAfterTemporaryErrors() async throws {
        let store = InMemoryStore()
        try await store.set("k", "v", ttl: .seconds(5))
        var events = try await store.watch("k").makeAsyncIterator()
        store.advance(by: .seconds(5))
        for _ in 0..<3 { store.failNext(with: away) }
        #expect(try await events.next() == .deleted(key: "k".bytes, version: 3))
        store.failNext(with: ShardKVError(.permissionDenied, "no"))
        #expect(await #expect(throws: ShardKVError.self) { try await events.next() }?.code == .permissionDenied)
    }

    @Test func aWatchStartsOverAfterAReset() async throws {
        let event = Watch.Event.set(key: [1], Entry(value: [], version: 9))
        let store = Script(batches: [
            .init(events: [], cursor: [1]), .init(events: [], cursor: [2]), .init(events: [.reset], cursor: [3]),
            .init(events: [event], cursor: [4]),
        ])
        let events = try await store.watch(prefix: "", from: .after(5)).prefix(2).reduce([]) { $0 + [$1] }
        #expect(events == [.reset, event])
        let asked = store.watched.withLock { $0 }
        #expect(asked.map(\.cursor) == [[], [1], [2], []] && asked.last?.start == .existing)
    }

    @Test func aScanPassesEmptyPagesAndRepeatsOneThatFailed() async throws {
        let store = Script(pages: [.success([1]), .success([]), .failure(away), .success([2, 3])])
        #expect(try await store.scan().reduce([]) { $0 + $1.key } == [1, 2, 3])
        #expect(store.tokens.withLock { $0 } == [[], [1], [2], [2]])
        let unreachable = Script(pages: [.failure(away), .success([1])])
        await #expect(throws: away) { try await unreachable.scan().first { _ in true } }
    }
}

/// A store that gives prepared answers to scans and watches.
private final class Script: KeyValueStore {
    let watched = Mutex<[Watch.Position]>([])
    let tokens = Mutex<[[UInt8]]>([])
    private let batches: [Watch.Batch]
    /// Each byte is a key.
    private let pages: [Result<[UInt8], ShardKVError>]

    init(batches: [Watch.Batch] = [], pages: [Result<[UInt8], ShardKVError>] = []) {
        (self.batches, self.pages) = (batches, pages)
    }

    func changes(of watch: Watch.Position) -> Watch.Batch {
        watched.withLock { $0.append(watch) }
        return batches[watched.withLock { $0.count } - 1]
    }

    func page(of scan: Scan.Position, timeout: Duration?) throws(ShardKVError) -> Scan.Page {
        tokens.withLock { $0.append(scan.token) }
        let count = tokens.withLock { $0.count }
        let items = try pages[count - 1].get().map {
            Scan.Item(key: [$0], entry: Entry(value: [], version: 1), valueBytes: 0)
        }
        var next = scan
        next.token = [UInt8(count)]
        return Scan.Page(items: items, next: count < pages.count ? next : nil)
    }

    func get(_ key: [UInt8], options: ReadOptions) -> [UInt8]? { nil }
    func getEntry(_ key: [UInt8], options: ReadOptions) -> Entry? { nil }
    func perform(_ operation: KeyOperation, options: CallOptions) -> KeyOperation.Outcome { .init() }
    func claim(_ claim: LockClaim, options: CallOptions) -> LockClaim.Outcome { .granted(token: 1) }

    func commit(_ transaction: Transaction, options: CallOptions) -> Transaction.Outcome {
        .init(succeeded: true, results: [])
    }
}
