import KVCore
import KVMetadata
import KVShardMap
import KVWire
import Simulation
import Testing

/// A map in which shard i belongs to `owners[i - 1]`.
func makeMap(_ owners: [[String]]) throws -> ShardMap {
    let names = Set(owners.joined()).union(["n1", "n2", "n3", "n4"])
    return try ShardMap(
        numShards: owners.count,
        nodes: Dictionary(uniqueKeysWithValues: names.map { ($0, NodeAddress(host: $0, port: 1)) }),
        members: Dictionary(uniqueKeysWithValues: owners.enumerated().map { ($0.offset + 1, $0.element) })
    )
}

/// A cluster that serves.
/// - Parameter configure: changes its options before the nodes start.
func makeCluster(
    _ owners: [[String]],
    _ nodes: [String] = ["n1", "n2", "n3"],
    isLocal: Bool = false,
    _ configure: (SimulatedCluster) -> Void = { _ in }
) throws -> (SimulatedCluster, ShardMap) {
    let cluster = SimulatedCluster(seed: 1, shardCount: owners.count, isLocal: isLocal)
    configure(cluster)
    let map = try makeMap(owners)
    cluster.publish(map)
    for name in nodes { cluster.start(name) }
    #expect(cluster.run(atMost: 5000) { cluster.isSettled(map) }, "\(cluster.events.joined(separator: "\n"))")
    return (cluster, map)
}

extension SimulatedCluster {
    /// - Returns: "done", or what else came of it.
    func set(_ key: String, _ value: String, ttlMilliseconds: Int64 = 0, on node: String) -> String {
        write(SetRequest(key: Array(key.utf8), value: Array(value.utf8), ttlMilliseconds: ttlMilliseconds), on: node)
    }

    /// Writes with the whole timeout, which a node shortens on a connection that was idle during an outage (S11).
    func setOnNewConnection(_ key: String, _ value: String, on node: String) -> String {
        write(SetRequest(key: Array(key.utf8), value: Array(value.utf8)), from: "client-\(now)", on: node)
    }

    func delete(_ key: String, on node: String) -> String { write(DeleteRequest(key: Array(key.utf8)), on: node) }

    func write<Request: RequestMessage>(
        _ request: Request,
        from client: String = "client",
        on node: String
    ) -> String where Request.Response == MutationResponse {
        func attempt() -> String {
            var outcome: String?
            send(request, from: client, to: node, timeoutMilliseconds: 3000) { result in
                switch result {
                case .success(let response): outcome = response.isConditionFailed ? "condition failed" : "done"
                case .failure(let error): outcome = "\(error)"
                }
            }
            _ = run(atMost: 4000) { outcome != nil }
            return outcome ?? "no answer"
        }
        // After its absence, a node refuses the first write on an idle connection, but not the second (S11).
        let first = attempt()
        return first.contains("it may be older than its timeout") ? attempt() : first
    }

    /// - Returns: the value, "nothing", or the error.
    func get(_ key: String, on node: String) -> String {
        var outcome: String?
        send(GetRequest(key: Array(key.utf8)), from: "client", to: node, timeoutMilliseconds: 3000) { result in
            switch result {
            case .success(let response):
                outcome = response.wasFound ? String(decoding: response.value, as: UTF8.self) : "nothing"
            case .failure(let error): outcome = "\(error)"
            }
        }
        _ = run(atMost: 4000) { outcome != nil }
        return outcome ?? "no answer"
    }

    /// `shardkv recover --yes`.
    /// - Returns: what it says.
    func recover(_ shard: Int, without node: String, on name: String) -> String {
        var outcome: String?
        let request = RecoverRequest(shard: shard, without: node, isConfirmed: true, withoutDisks: node.isEmpty)
        send(request, from: name, to: name, timeoutMilliseconds: 1000) { result in
            switch result {
            case .success(let response): outcome = response.text
            case .failure(let error): outcome = "\(error)"
            }
        }
        _ = run(atMost: 2000) { outcome != nil }
        return outcome ?? "no answer"
    }
}
