import KVAdmin
import KVMetadata
package import KVShardMap
package import KVStatus
import KVWire
package import ShardKV

extension ClusterStatus {
    /// Asks nodes for their status, all at once.
    /// - Parameter nodes: the nodes to ask, or nil for all nodes in the map.
    package static func ask(
        _ client: ShardKVClient,
        _ map: ShardMap,
        nodes: [String]? = nil,
        timeout: Duration
    ) async -> ClusterStatus {
        await gather(from: nodes ?? map.nodeNames, of: map, clock: SystemTaskClock()) { name in
            let address = map.nodes[name]?.description ?? "?"
            do throws(ShardKVError) {
                let status = try await client.send(GetStatusRequest(withDetails: true), to: name, timeout: timeout)
                return Node(name: name, address: address, answer: .success(status))
            } catch {
                let message = error.replicaFailures.first?.message ?? error.message
                return Node(
                    name: name,
                    address: address,
                    answer: .failure(Failure("\(error.code): \(message)")),
                    isRefusal: error.code == .unauthenticated || error.code == .permissionDenied
                        || error.replicaFailures.first?.isWrongPeer == true
                )
            }
        }
    }
}
