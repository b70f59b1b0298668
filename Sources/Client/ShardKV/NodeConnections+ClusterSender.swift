internal import KVClient
package import KVConnections
package import KVShardMap
package import KVWire

extension NodeConnections: ClusterSender {
    package func follow(_ map: ShardMap) { update(endpoints: map.nodes) }

    package func learn(_ member: View.Member) {
        guard !member.address.isEmpty, member.port > 0 else { return }
        learn(member.node, at: NodeAddress(host: member.address, port: Int(member.port)))
    }
}
