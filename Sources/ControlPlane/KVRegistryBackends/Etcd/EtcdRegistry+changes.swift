package import KVRegistry
internal import NIOCore
internal import Synchronization

extension EtcdRegistry {
    /// How often `supervise` checks that an open watch is still keeping up.
    private var superviseTime: Duration { max(.milliseconds(500), state.withLock { $0.hedgeTime } * 2.5) }

    package func changes(since revision: UInt64) -> AsyncStream<RegistrySnapshot> {
        let (signals, signal) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let listener = UInt64.random(in: .min ... .max)
        state.withLock { $0.listeners[listener] = signal }
        let follower = Follower { [self] in
            while !Task.isCancelled { await follow() }
            state.withLock { $0.listeners[listener] = nil }
        }
        let told = Mutex(revision)
        return AsyncStream { [self] in
            await withTaskCancellationHandler {
                var iterator = signals.makeAsyncIterator()
                while !Task.isCancelled {
                    let news = snapshot(since: told.withLock { $0 })
                    guard news.entries.isEmpty else {
                        told.withLock { $0 = news.revision }
                        return news
                    }
                    _ = await iterator.next()
                }
                return nil
            } onCancel: {
                follower.task.cancel()
            }
        }
    }

    /// Catches up with etcd, and then watches one member until that fails.
    private func follow() async {
        // Pause between attempts, so that a persistent failure does not cause a busy loop.
        var next = ContinuousClock.now + .milliseconds(200)
        do throws(RegistryError) {
            try await refresh()
            let (member, revision) = state.withLock { ($0.member, $0.completeAt) }
            let progress = WatchProgress(revision)
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await self.watch(member, progress) }
                group.addTask { await self.supervise(progress) }
                group.addTask { await self.waitForOtherMember(than: member) }
                await group.next()
                group.cancelAll()
            }
        } catch {
            if !error.isRetryable { next = .now + Self.checkInterval }
        }
        try? await Task.sleep(until: next, clock: .continuous)
    }

    private func watch(_ member: Int, _ progress: WatchProgress) async {
        let body = messages.watch(from: progress.revision.load(ordering: .relaxed) + 1)
        let post = HTTPCall(endpoint: endpoints[member], tls: tls, path: "/v3/watch", body: body)
        var received: [UInt8] = []
        _ = try? await post.send(timeout: nil) { bytes in
            // Each line is a message.
            var rest = Array(buffer: bytes)[...]
            while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
                let line = exchange(&received, with: []) + rest[..<end]
                rest = rest[(end + 1)...]
                guard let watched = EtcdAnswer.decoding(line)?.watched, !watched.isCancelled else { return false }
                if watched.hasDeletion {
                    state.withLock { $0.needsFullRead = true }
                    return false
                }
                let entries = messages.entries(watched.pairs)
                guard let last = entries.last else { continue }
                progress.revision.store(last.revision, ordering: .relaxed)
                take(entries, completeAt: last.revision)
            }
            received += rest
            return true
        }
    }

    /// Returns when another member has become the first to respond, so that this one may have died silently.
    private func waitForOtherMember(than member: Int) async {
        let (signals, signal) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let listener = UInt64.random(in: .min ... .max)
        state.withLock { $0.listeners[listener] = signal }
        defer { state.withLock { $0.listeners[listener] = nil } }
        signal.yield()
        for await _ in signals where state.withLock({ $0.member != member }) { return }
    }

    /// Returns when the watch should be restarted, because its connection may have died silently: the watch has missed
    /// a write that another request has read, or the cache needs a full read.
    private func supervise(_ progress: WatchProgress) async {
        var due: UInt64 = 0
        while (try? await Task.sleep(for: superviseTime)) != nil {
            if progress.revision.load(ordering: .relaxed) < due { return }
            try? await check()
            if state.withLock({ $0.needsFullRead }) { return }
            due = state.withLock { $0.table.revision }
        }
    }

    private final class WatchProgress: Sendable {
        /// The watch has delivered all writes up to this revision.
        let revision: Atomic<UInt64>

        init(_ revision: UInt64) { self.revision = Atomic(revision) }
    }

    /// Cancels its task when the last reference is released.
    private final class Follower: Sendable {
        let task: Task<Void, Never>

        init(_ body: @escaping @Sendable () async -> Void) { task = Task { await body() } }

        deinit { task.cancel() }
    }
}
