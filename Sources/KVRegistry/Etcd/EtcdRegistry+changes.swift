internal import NIOCore
internal import Synchronization

extension EtcdRegistry {
    package func changes(since revision: UInt64) -> AsyncStream<RegistrySnapshot> {
        let feed = ChangeFeed(since: revision)
        let follower = Follower { [self] in
            while !Task.isCancelled {
                await follow(feed)
            }
        }
        return AsyncStream {
            await withTaskCancellationHandler {
                await feed.next()
            } onCancel: {
                follower.task.cancel()
            }
        }
    }

    /// A watch ends after this time: so a connection that died in silence is noticed, and another member asked.
    private static let watchTime = TimeAmount.seconds(3)

    /// Reads what is new, then watches what follows.
    private func follow(_ feed: ChangeFeed) async {
        let start = NIODeadline.now()
        if let news = try? await read(since: feed.revision) {
            // Other users of etcd move its revision too, and a complete backup may lack those steps.
            feed.take(RegistrySnapshot(entries: news.entries, revision: news.entries.last?.revision ?? 0))
            await watch(from: news.revision + 1, feed)
        }
        // It ended early: something is wrong, and may stay so for some time.
        if NIODeadline.now() - start < Self.watchTime { try? await Task.sleep(for: .milliseconds(100)) }
    }

    private func watch(from revision: UInt64, _ feed: ChangeFeed) async {
        let endpoint = endpoints[state.withLock(\.member)]
        let post = HTTPPost(endpoint: endpoint, tls: tls, path: "/v3/watch", body: messages.watch(from: revision))
        var received: [UInt8] = []
        _ = try? await post.send(timeout: Self.watchTime) { bytes in
            received.append(contentsOf: bytes.readableBytesView)
            // A message a line.
            while let end = received.firstIndex(of: UInt8(ascii: "\n")) {
                let entries = EtcdAnswer.decoding(received[..<end]).map(messages.watched) ?? []
                received.removeSubrange(...end)
                learn(entries)
                if let last = entries.last { feed.take(RegistrySnapshot(entries: entries, revision: last.revision)) }
            }
        }
    }

    /// Ends its task when nobody holds it any more.
    private final class Follower: Sendable {
        let task: Task<Void, Never>

        init(_ body: @escaping @Sendable () async -> Void) { task = Task { await body() } }

        deinit { task.cancel() }
    }
}

/// A buffer between the producers of changes and their consumer. It skips values that were replaced before they were
/// read.
private final class ChangeFeed: Sendable {
    private let state: Mutex<(table: RegistryTable, told: UInt64)>
    private let signals: AsyncStream<Void>
    private let signal: AsyncStream<Void>.Continuation

    init(since revision: UInt64) {
        var table = RegistryTable()
        table.apply(RegistrySnapshot(entries: [], revision: revision))
        state = Mutex((table, revision))
        (signals, signal) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    var revision: UInt64 { state.withLock { $0.table.revision } }

    func take(_ news: RegistrySnapshot) {
        state.withLock { $0.table.apply(news) }
        signal.yield()
    }

    /// Nil when the task is cancelled.
    func next() async -> RegistrySnapshot? {
        var iterator = signals.makeAsyncIterator()
        while !Task.isCancelled {
            let news = state.withLock { state in
                defer { state.told = state.table.revision }
                return RegistrySnapshot(entries: state.table.entries(since: state.told), revision: state.table.revision)
            }
            if !news.entries.isEmpty { return news }
            _ = await iterator.next()
        }
        return nil
    }
}
