import KVCore
import KVMetadata
import KVRegistry
import Synchronization

/// Spreads the hashes of revoked credentials through the cluster. The set only grows, so copies merge in any order.
///
/// The registry has a key for each hash, and so keeps them through restarts and rebuilds. Heartbeats carry them too: a
/// node then has them before it takes a grant or joins a shard, and also while the registry is down.
final class Revocations: Sendable {
    private struct State {
        var rules: AccessRules?
        var inRegistry: Set<TokenDigest> = []
        var isWriting = false
        /// When this node sent the last heartbeat that each peer has answered.
        var askedAt: [String: MonotonicTime] = [:]
        /// The latest of those times at which the peer was up to date itself.
        var confirmedAt = MonotonicTime.zero
    }

    private static let keyPrefix = "revoked/"

    private let audit: AuditLog
    private let state = Mutex(State())

    init(audit: AuditLog) { self.audit = audit }

    /// The server's ACL. Without one, the node neither keeps revocations nor passes them on.
    var rules: AccessRules? { state.withLock { $0.rules } }

    func enforce(in rules: AccessRules) { state.withLock { $0.rules = rules } }

    private func learn(_ digests: [TokenDigest]) {
        guard !digests.isEmpty, let rules, let before = rules.revoke(digests) else { return }
        for change in rules.current.changes(since: before) {
            audit.note(.init(.change, name: "(cluster)", host: "", change))
        }
    }

    // MARK: The registry

    func take(_ entries: [RegistryEntry]) {
        let keys = entries.map(\.key).filter { $0.hasPrefix(Self.keyPrefix) }
        let digests = keys.compactMap { TokenDigest(hexadecimal: $0.dropFirst(Self.keyPrefix.count)) }
        state.withLock { $0.inRegistry.formUnion(digests) }
        learn(digests)
    }

    /// Writes the hashes that the registry lacks, unless an earlier write is still under way.
    func publish(through membership: MembershipDriver) {
        let missing: Set<TokenDigest> = state.withLock { state in
            guard !state.isWriting, let rules = state.rules else { return [] }
            let missing = rules.current.revoked.subtracting(state.inRegistry)
            state.isWriting = !missing.isEmpty
            return missing
        }
        if missing.isEmpty { return }
        let changes = missing.map {
            RegistryChange(key: "\(Self.keyPrefix)\($0)", expected: 0, value: Array("{}".utf8))
        }
        membership.replace(changes) { [self] _ in state.withLock { $0.isWriting = false } }
    }

    // MARK: Heartbeats

    /// The value of `HeartbeatRequest.revocationsHash`.
    var hash: UInt64 { rules?.revocationsHash ?? 0 }

    /// The value of `HeartbeatResponse.revocations`.
    func news(for request: HeartbeatRequest) -> [[UInt8]] {
        guard request.revocationsHash != 0, let rules, request.revocationsHash != rules.revocationsHash else {
            return []
        }
        return rules.current.revoked.map(\.bytes)
    }

    func take(_ answer: HeartbeatResponse, from peer: String, sentAt: MonotonicTime) {
        learn(answer.revocations.compactMap(TokenDigest.init(bytes:)))
        state.withLock { state in
            state.askedAt[peer] = sentAt
            if !answer.isWaking { state.confirmedAt = max(state.confirmedAt, sentAt) }
        }
    }

    /// Whether the node has all that its peers knew at `time`.
    func hasAsked(_ peers: [String], since time: MonotonicTime) -> Bool {
        state.withLock { state in
            state.confirmedAt >= time || peers.allSatisfy { state.askedAt[$0] ?? .zero >= time }
        }
    }
}

extension HeartbeatRequest {
    /// A process that has not registered must not count as its node, so it leaves out the name.
    var asksOnlyForRevocations: Bool { node.isEmpty }
}
