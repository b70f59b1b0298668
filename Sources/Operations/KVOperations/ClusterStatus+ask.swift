import KVCluster
package import KVSharding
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
        var status = ClusterStatus(map: map, nodes: await answers(of: nodes ?? map.nodeNames, client, map, timeout))
        if status.isContradictory {
            try? await Task.sleep(for: .milliseconds(noticeMilliseconds))
            status.update(await answers(of: status.nodes.filter { !$0.isSilent }.map(\.name), client, map, timeout))
        }
        return status
    }

    private static func answers(of names: [String], _ client: ShardKVClient, _ map: ShardMap, _ timeout: Duration) async
        -> [Node]
    {
        let answers = await withTaskGroup { group in
            for name in names {
                let address = map.nodes[name]?.description ?? "?"
                group.addTask {
                    do throws(ShardKVError) {
                        let status = try await client.send(GetStatusRequest(), to: name, timeout: timeout)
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
            return await group.reduce(into: [:]) { $0[$1.name] = $1 }
        }
        return names.map { answers[$0]! }
    }
}
