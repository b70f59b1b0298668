import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVWire

/// Asks primaries whether the versions that one event loop's reads and watchers wait for are committed (rule S3 of
/// docs/internals/replication.md).
///
/// At most one request is in flight to each node, so a busy replica batches many shards into the next one. The
/// completions run on the event loop.
final class CommitIndexPoller: @unchecked Sendable {
    private let loop: LoopContext
    /// The requests that have yet to be sent, one for each primary's node.
    private var waiting: [(node: String, request: GetCommitsRequest)] = []
    private var asked: Set<String> = []

    private static let maxShards = 2048

    init(_ loop: LoopContext) { self.loop = loop }

    /// Queues a request for the primary to report once this replica's newest entry (write) is committed. The caller
    /// holds the shard's lock.
    func ask(for replica: inout ShardReplica) {
        guard replica.last > replica.readable, let primary = replica.remotePrimary,
            replica.wantWatermarks(through: replica.last)
        else { return }
        if !waiting.contains(where: { $0.node == primary }) { waiting.append((primary, GetCommitsRequest())) }
        guard let index = waiting.firstIndex(where: { $0.node == primary }),
            waiting[index].request.shards.count < Self.maxShards
        else { return }
        waiting[index].request.shards.append(.init(shard: replica.shard, version: replica.last))
    }

    @inline(__always)
    func send() { if !waiting.isEmpty { sendWaiting() } }

    /// Sends the queued requests. A failed one is not retried, because primaries also send their commits without being
    /// asked.
    private func sendWaiting() {
        let due = waiting.filter { !asked.contains($0.node) }
        waiting.removeAll { !asked.contains($0.node) }
        let node = loop.node
        let timeout = UInt32(loop.node.times.silence)
        for (primary, request) in due {
            asked.insert(primary)
            node.environment.send(request, to: primary, timeoutMilliseconds: timeout) { result in
                self.loop.assertIsCurrent()
                self.asked.remove(primary)
                for commit in (try? result.get())?.commits ?? [] where node.isShard(commit.shard) {
                    self.loop.withReplica(commit.shard) { $0.learn(readable: commit.version, in: commit.view) }
                }
            }
        }
    }
}
