import KVCore
import KVMembership
package import KVMetadata
package import KVRegistry
import KVReplica

/// How the server connects its access list with the cluster's revocations.
extension Node {
    /// Applies the cluster's revocations to `rules` from now on, and spreads those of its file.
    /// - Parameter entries: what the process has read of the registry so far.
    package func enforceRevocations(in rules: AccessRules, beginningWith entries: [RegistryEntry]) {
        context.revocations.enforce(in: rules)
        context.revocations.take(entries)
    }

    /// The request by which a process that has not registered asks a peer for its revocations.
    package var revocationsRequest: HeartbeatRequest {
        var request = HeartbeatRequest()
        request.revocationsHash = context.revocations.hash
        return request
    }

    package func takeRevocations(of answer: HeartbeatResponse, from peer: String) {
        context.revocations.take(answer, from: peer, sentAt: .zero)
    }

    /// Copies new revocations to the registry, and notes which tokens are in use. Call it once a second.
    package func followTokens() {
        context.revocations.publish(through: membership)
        info.noteTokenUse(now: environment.now)
    }

    /// Whether the node has just woken from a stall, and no peer has told it yet what was revoked meanwhile. This ends
    /// after a lease period at the latest, so that a node without peers still answers.
    var mayLackRevocations: Bool {
        let wokeAt = lastStallEnd
        guard wokeAt > .zero, environment.now < wokeAt + times.lease, context.revocations.rules != nil else {
            return false
        }
        return !context.revocations.hasAsked(membership.read { $0.registeredPeers } ?? [], since: wokeAt)
    }
}
