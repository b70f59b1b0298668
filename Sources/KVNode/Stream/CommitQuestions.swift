import KVCore
import KVMembership
import KVWire

/// Asks the primaries for the commits that one event loop's reads and watchers wait for (S3).
///
/// One question is under way to each node at a time, so a busy replica asks for many shards at once. The completions
/// run on the loop.
final class CommitQuestions: @unchecked Sendable {
    private let loop: LoopContext
    /// By the primary's node.
    private var waiting: [(node: String, request: GetCommitsRequest)] = []
    private var asked: Set<String> = []

    private static let maxShards = 2048

    init(_ loop: LoopContext) { self.loop = loop }

    /// The loop holds an answer until the replica's entries are committed. The shard is locked.
    func ask(for stream: inout ShardStream) {
        guard stream.last > max(stream.commit, stream.awaited) else { return }
        if stream.role.isPrimary { return stream.awaitCommit(of: stream.last) }
        guard stream.publication?.isFirstMember == false, let primary = stream.publication?.redirect.members.first?.node
        else { return }
        stream.awaited = stream.last
        if !waiting.contains(where: { $0.node == primary }) { waiting.append((primary, GetCommitsRequest())) }
        guard let index = waiting.firstIndex(where: { $0.node == primary }),
            waiting[index].request.shards.count < Self.maxShards
        else { return }
        waiting[index].request.shards.append(.init(shard: stream.shard, version: stream.last))
    }

    @inline(__always)
    func send() { if !waiting.isEmpty { sendWaiting() } }

    /// A question that fails is not repeated, because the commit also comes unasked.
    private func sendWaiting() {
        let due = waiting.filter { !asked.contains($0.node) }
        waiting.removeAll { !asked.contains($0.node) }
        let (node, timeout) = (loop.node, UInt32(loop.node.times.silence))
        for (primary, request) in due {
            asked.insert(primary)
            node.environment.send(request, to: primary, timeoutMilliseconds: timeout) { result in
                self.asked.remove(primary)
                for commit in (try? result.get())?.commits ?? [] where node.isShard(commit.shard) {
                    self.loop.withStream(commit.shard) { stream in
                        guard stream.view == commit.view, !stream.role.isPrimary else { return }
                        stream.raiseCommit(to: min(commit.version, stream.last))
                    }
                }
            }
        }
    }
}
