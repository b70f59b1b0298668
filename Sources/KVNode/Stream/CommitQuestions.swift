import KVCore
import KVMembership
import KVWire

/// Asks the primaries for the commits that one event loop's reads and watchers wait for (S3).
///
/// One question is under way to each node at a time, so a busy replica asks for many shards at once. The completions
/// run on the loop.
final class CommitQuestions: @unchecked Sendable {
    private unowned(unsafe) let handler: NodeHandler
    /// By the primary's node.
    private var waiting: [(node: String, request: GetCommitsRequest)] = []
    private var asked: Set<String> = []

    private static let maxShards = 2048

    init(_ handler: NodeHandler) { self.handler = handler }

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
        // The handler owns this object, and has to live as long.
        nonisolated(unsafe) let handler = handler
        let (node, timeout) = (handler.node, UInt32(handler.node.times.silence))
        for (primary, request) in due {
            asked.insert(primary)
            node.environment.send(request, to: primary, timeoutMilliseconds: timeout) { result in
                self.asked.remove(primary)
                for commit in (try? result.get())?.commits ?? [] where node.isShard(commit.shard) {
                    handler.withStream(commit.shard) { stream in
                        guard stream.view == commit.view, !stream.role.isPrimary else { return }
                        stream.raiseCommit(to: min(commit.version, stream.last))
                    }
                }
            }
        }
    }
}

extension NodeHandler {
    func commits(_ request: GetCommitsRequest) -> GetCommitsResponse {
        var response = GetCommitsResponse()
        for wanted in request.shards where node.isShard(wanted.shard) {
            withStream(wanted.shard) { stream in
                guard stream.role.isPrimary else { return }
                if wanted.version > stream.commit { stream.announceCommit(of: min(wanted.version, stream.last)) }
                response.commits.append(.init(shard: wanted.shard, view: stream.view, version: stream.commit))
            }
        }
        return response
    }
}
