import Dispatch
import Glibc
import KVCore
import KVMetadata
import KVNode
import KVReplica
import KVShardMap
import KVStatus
import KVWire
import Synchronization

/// Asks all nodes for their status, as `shardkv status` does, for the dashboard and the metrics of one node.
final class ClusterSurvey: Sendable {
    /// How long a result is cached, so that a flood of requests at the admin port does not reach the other nodes.
    private static let keptMilliseconds: UInt64 = 1000
    private static let pauseMilliseconds: UInt32 = 100
    private static let timeoutMilliseconds: UInt32 = 1500

    private let node: Node
    private let environment: any NodeEnvironment
    private let last = Mutex<(status: ClusterStatus, at: MonotonicTime)?>(nil)

    init(_ node: Node, _ environment: any NodeEnvironment) {
        self.node = node
        self.environment = environment
    }

    /// Returns the cluster's status, or nil if the node has no shard map yet. It blocks the thread, for seconds if a
    /// node has just become unreachable.
    /// - Parameter isFresh: if true, the cache is bypassed. The call then sleeps briefly, which limits the rate of such
    ///   queries.
    @Sendable func status(isFresh: Bool) -> ClusterStatus? {
        if isFresh { usleep(Self.pauseMilliseconds * 1000) }
        return last.withLock { last in
            if let last, !isFresh, environment.now < last.at + Self.keptMilliseconds { return last.status }
            guard let map = node.map else { return nil }
            var status = ClusterStatus(map: map, nodes: ask(map.nodeNames, map))
            if status.isContradictory {
                usleep(UInt32(ClusterStatus.noticeMilliseconds) * 1000)
                status.update(ask(status.nodes.filter { !$0.isSilent }.map(\.name), map))
            }
            if let last { status.differing = status.differing(since: last.status) }
            last = (status, environment.now)
            return status
        }
    }

    private final class Answers: Sendable {
        let byNode = Mutex<[String: Result<GetStatusResponse, RPCError>]>([:])
    }

    private func ask(_ names: [String], _ map: ShardMap) -> [ClusterStatus.Node] {
        let own = node.fullStatus(now: environment.now)
        // Skip the nodes that answer no heartbeats, because waiting for their timeouts would delay the result.
        let lost = Set(own.peers.filter(\.isLost).map(\.node))
        let asked = names.filter { $0 != node.name && !lost.contains($0) }
        let answers = Answers()
        let arrived = DispatchSemaphore(value: 0)
        for name in asked {
            let request = GetStatusRequest(withLoad: true)
            environment.send(request, to: name, timeoutMilliseconds: Self.timeoutMilliseconds) { answer in
                answers.byNode.withLock { $0[name] = answer }
                arrived.signal()
            }
        }
        // Limit the wait, because the completion handlers are never called once this server has stopped.
        let deadline = DispatchTime.now() + .milliseconds(2 * Int(Self.timeoutMilliseconds))
        for _ in asked { _ = arrived.wait(timeout: deadline) }
        let byNode = answers.byNode.withLock { $0 }
        return names.map { name in
            let answer =
                name == node.name
                ? .success(own) : byNode[name] ?? .failure(RPCError(.unavailable, "no answer to \(node.name)"))
            return ClusterStatus.Node(
                name: name,
                address: map.nodes[name]?.description ?? "?",
                answer: answer.mapError { ClusterStatus.Failure("\($0.code.name): \($0.message)") }
            )
        }
    }
}
