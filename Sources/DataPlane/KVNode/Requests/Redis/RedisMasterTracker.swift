import KVMembership
package import KVMetadata
import KVShardMap
import Synchronization

/// Keeps the node's `RedisMasters` where each command can read them. Heartbeats carry their hash, from which it learns
/// whether the other nodes agree.
package final class RedisMasterTracker: Sendable {
    private let state = Mutex((masters: RedisMasters(), hash: UInt64(0)))
    private let isUsed = Atomic(false)

    package var current: RedisMasters { state.withLock { $0.masters } }
    var hash: UInt64 { state.withLock { $0.hash } }

    /// Whether any client has sent a command to this process's Cluster port.
    package var hasClients: Bool { isUsed.load(ordering: .relaxed) }

    package func noteClient() { isUsed.store(true, ordering: .relaxed) }

    func update(from status: MembershipStatus) {
        guard var next = status.redisMasters else { return }
        let (last, lastHash) = state.withLock { $0 }
        let hash = next.nodes == last.nodes ? lastHash : Self.hash(of: next)
        next.isAgreed = next.masters.allSatisfy { $0 == next.own || status.mastersHash(of: $0.name) == hash }
        state.withLock { $0 = (next, hash) }
    }

    /// Nodes of different releases must compute the same number.
    private static func hash(of masters: RedisMasters) -> UInt64 {
        let lines = masters.nodes.map { "\($0.name) \($0.clusterAddress) \($0.isServing)\n" }
        return "\(lines.joined())\(masters.isAnnounced)".hash64
    }
}
