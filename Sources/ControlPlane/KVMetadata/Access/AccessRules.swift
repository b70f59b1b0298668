internal import Synchronization

/// The server's access control list (ACL), shared by all threads: its file's list, without the credentials that the
/// cluster has revoked. The list can be replaced at any time, but a revocation stays.
package final class AccessRules: Sendable {
    private struct State {
        var listed = AccessList()
        var inForce = AccessList()
        var revocationsHash: UInt64 = 1

        mutating func enforce(_ list: AccessList, revoking digests: Set<TokenDigest>) {
            listed = list
            inForce = list
            inForce.revoke(digests)
            revocationsHash = inForce.revoked.reduce(0) { $0 &+ $1.id } | 1
        }
    }

    private let state = Mutex(State())
    private let changes = Atomic<UInt64>(0)

    package init(_ list: AccessList) { state.withLock { $0.enforce(list, revoking: []) } }

    /// Grows when `current` changes.
    package var revision: UInt64 { changes.load(ordering: .acquiring) }

    /// The list in force.
    package var current: AccessList { state.withLock { $0.inForce } }

    /// The list as the file has it.
    package var listed: AccessList { state.withLock { $0.listed } }

    /// Equal at nodes that know the same revocations, and never 0.
    package var revocationsHash: UInt64 { state.withLock { $0.revocationsHash } }

    package func replace(with list: AccessList) {
        state.withLock { $0.enforce(list, revoking: $0.inForce.revoked) }
        changes.add(1, ordering: .releasing)
    }

    /// Adds revocations that come from the registry or from another node.
    /// - Returns: the list that was in force before, or nil if all of them were known.
    package func revoke(_ digests: [TokenDigest]) -> AccessList? {
        state.withLock { state in
            let before = state.inForce
            if before.revoked.isSuperset(of: digests) { return nil }
            state.enforce(state.listed, revoking: before.revoked.union(digests))
            changes.add(1, ordering: .releasing)
            return before
        }
    }
}
