package import KVRegistry

/// A member of an etcd cluster, as etcd lists it.
package struct EtcdPeer: Sendable {
    let id: String
    /// The member's name, or nil if it was added to a running cluster and has not started yet.
    package let name: String?
    package let peerURL: String?
    /// Whether the member has been part of a quorum at least once.
    package let hasStarted: Bool
}

/// Changes etcd's own membership. A call that throws may still have taken effect, so list the members afterwards.
extension EtcdRegistry {
    package func listMembers() async throws(RegistryError) -> [EtcdPeer] {
        (try await call("/v3/cluster/member/list", "{}").answer.members ?? []).map {
            EtcdPeer(id: $0.id, name: $0.name, peerURL: $0.peerURLs.first, hasStarted: !$0.endpoints.isEmpty)
        }
    }

    package func addMember(peerURL: String) async throws(RegistryError) {
        _ = try await call("/v3/cluster/member/add", EtcdMessages.addMember(peerURL: peerURL))
    }

    package func move(_ member: EtcdPeer, to peerURL: String) async throws(RegistryError) {
        _ = try await call("/v3/cluster/member/update", EtcdMessages.updateMember(id: member.id, peerURL: peerURL))
    }

    package func remove(_ member: EtcdPeer) async throws(RegistryError) {
        _ = try await call("/v3/cluster/member/remove", EtcdMessages.removeMember(id: member.id))
    }
}
