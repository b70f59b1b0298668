internal import KVRegistry
package import KVShardMap
internal import NIOCore
internal import NIOHTTP1

/// Decides how a member of etcd that has no data may start.
///
/// It must not come back under its old id, because it has forgotten its votes and the writes that it has acknowledged.
/// So it joins as a new member, which only a quorum of the others can allow. Silence of the others does not prove that
/// there is no etcd yet. Only the nodes can prove that: none of them has a data directory before etcd has answered it.
package struct EtcdAdmission {
    package enum Verdict: Equatable {
        /// The others have added it as a new member.
        case join
        /// This is the cluster's first start.
        case found
        /// Ask again. The text says what is missing.
        case wait(String)
    }

    /// What the admin port of a node answers until the node has created its data directory.
    package static let newNodeText = "the node is new: it has no data directory yet, and waits for the registry\n"

    private let etcd: EtcdRegistry
    private let peerURL: String
    private var hasSeenQuorum = false
    /// The id under which etcd has listed the member before it lost its data.
    private var formerID: String?
    private var hasAskedToJoin = false

    /// - Parameter peerURL: where the other members reach this one.
    package init(_ etcd: EtcdRegistry, peerURL: String) {
        self.etcd = etcd
        self.peerURL = peerURL
    }

    /// - Parameter nodes: the admin ports of all nodes.
    package mutating func attempt(nodes: [NodeAddress]) async -> Verdict {
        do throws(RegistryError) {
            // A read needs a quorum, whereas any member lists the members.
            _ = try await etcd.call("/v3/kv/range", etcd.messages.read(nil))
            hasSeenQuorum = true
            try await join()
            return .join
        } catch {
            if hasSeenQuorum { return .wait("the other members have not admitted this one yet: \(error.message)") }
        }
        for node in nodes {
            if await Self.isNew(node) { continue }
            return .wait("the other members have no quorum, and the node at \(node) does not say that it is new")
        }
        return nodes.isEmpty ? .wait("the other members have no quorum, and no node is listed") : .found
    }

    /// Removes the former member before it adds the new one, so that the size of the quorum never grows.
    private mutating func join() async throws(RegistryError) {
        if let listed = try await etcd.listMembers().first(where: { $0.peerURL == peerURL }) {
            // An earlier attempt has taken effect, although it has failed.
            if hasAskedToJoin, !listed.hasStarted, listed.id != formerID { return }
            formerID = listed.id
            try await etcd.remove(listed)
        }
        hasAskedToJoin = true
        try await etcd.addMember(peerURL: peerURL)
    }

    private static func isNew(_ node: NodeAddress) async -> Bool {
        var body = ByteBuffer()
        let call = HTTPCall(endpoint: node, method: .GET, path: "/readyz", body: "")
        _ = try? await call.send(timeout: .seconds(5)) {
            body.writeImmutableBuffer($0)
            return true
        }
        return String(buffer: body) == newNodeText
    }
}
