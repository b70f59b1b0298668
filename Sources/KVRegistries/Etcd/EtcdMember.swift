package import KVRegistry

/// A member of an etcd cluster, as etcd lists it.
package struct EtcdPeer: Sendable {
    fileprivate let id: String
    /// Nil = it was added to a running cluster, and has not started yet.
    package let name: String?
    package let peerURL: String?
    /// It has been part of a quorum at least once.
    package let hasStarted: Bool
}

/// Changes of etcd's own membership. One that throws may have happened all the same, so list the members again.
extension EtcdRegistry {
    package func listMembers() async throws(RegistryError) -> [EtcdPeer] {
        (try await call("/v3/cluster/member/list", "{}").answer.members ?? []).map {
            EtcdPeer(id: $0.id, name: $0.name, peerURL: $0.peerURLs?.first, hasStarted: !$0.endpoints.isEmpty)
        }
    }

    package func addMember(peerURL: String) async throws(RegistryError) {
        _ = try await call("/v3/cluster/member/add", #"{"peerURLs":["\#(peerURL)"]}"#)
    }

    package func remove(_ member: EtcdPeer) async throws(RegistryError) {
        _ = try await call("/v3/cluster/member/remove", #"{"ID":"\#(member.id)"}"#)
    }
}
