internal import KVWire
internal import Synchronization

/// Decides which Sets a replicating client sends to all replicas at once (rule S10 in docs/replication.md).
///
/// A durable Set must go through the primary, because only the primary waits for the replicas' disks. When a replica
/// declines a Set because the cluster's durability level is `durable`, later Sets go straight to the primary. An
/// occasional Set is still offered to all replicas, because the level may have been lowered.
final class ReplicatedSets: Sendable {
    /// How often a Set is still offered to all replicas while the cluster's level is `durable`, in milliseconds.
    static let probeMilliseconds: UInt64 = 10_000

    private struct State {
        /// When to offer a Set to all replicas again, or nil if the cluster is not known to be durable.
        var nextProbeAt: UInt64?
        var hasReported = false
    }

    private let state = Mutex(State())
    private let reportDurable: @Sendable () -> Void

    /// - Parameter reportDurable: is called once, at the first Set that is not replicated because it is durable.
    init(reportDurable: @escaping @Sendable () -> Void) { self.reportDurable = reportDurable }

    /// Returns whether to send a new write to all replicas. Only a plain Set qualifies, because only the primary can
    /// evaluate a condition, keep a TTL, or return a version or the old value.
    /// - Parameter now: the current time, in milliseconds.
    func admit(_ request: some MutationRequest, now: UInt64) -> Bool {
        guard let set = request as? SetRequest, set.condition == nil, !set.withVersion, !set.withOldValue, !set.keepTTL
        else { return false }
        switch set.durability {
        case .logged, .memory: return true
        case .durable:
            reportOnce()
            return false
        case .ofServer:
            return state.withLock { state in
                guard let probeAt = state.nextProbeAt else { return true }
                if now >= probeAt { state.nextProbeAt = now + Self.probeMilliseconds }
                return now >= probeAt
            }
        }
    }

    /// Learns the cluster's durability level from a replica's answer.
    func learn(from response: ReplicateSetResponse, to request: ReplicateSetRequest, now: UInt64) {
        guard request.set.durability == .ofServer, response.isDurable || response.isTaken else { return }
        state.withLock { $0.nextProbeAt = response.isDurable ? now + Self.probeMilliseconds : nil }
        if response.isDurable { reportOnce() }
    }

    private func reportOnce() {
        if !state.withLock({ exchange(&$0.hasReported, with: true) }) { reportDurable() }
    }
}
