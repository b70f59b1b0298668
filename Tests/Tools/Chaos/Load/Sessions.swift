internal import Foundation
internal import ShardKV

/// Sessions of 200 B to 4 KiB in one Redis database, which fill over two thirds of the memory for records. A write that
/// is refused for lack of memory fails the run.
struct Sessions {
    /// A copy takes some seconds, as that of a larger node does at the default rate.
    static let serverOptions = ["--max-memory", "48MiB", "--copy-rate", "8MiB"]
    private static let batchSize = 50
    /// They take about 25 of the 36 MiB that records may have.
    private static let batchCount = 205

    let cluster: ChaosCluster

    func fill() async throws {
        try await onThread {
            var client = RedisClient(cluster, nodes: cluster.nodes)
            for batch in 0..<Self.batchCount { try write(batch, generation: 0, with: &client) }
        }
    }

    /// Replaces all sessions. It deletes each batch before it writes the next one, so the live data never grows.
    /// - Parameter nodes: those that answer.
    func turnOver(to generation: Int, at nodes: [String]) async throws {
        try await onThread {
            var client = RedisClient(cluster, nodes: nodes)
            for batch in 0..<Self.batchCount {
                try client.complete(["DEL"] + keys(of: batch, generation: generation - 1))
                try write(batch, generation: generation, with: &client)
            }
        }
    }

    /// Checks that a node has one session of each batch, and not the one that it has replaced.
    func check(_ generation: Int, at node: String) async throws {
        let client = try cluster.makeClient(seconds: 20)
        let replica = try client.replica(node)
        for batch in 0..<Self.batchCount {
            for age in [generation - 1, generation] {
                let key = RedisClient.keyPrefix + keys(of: batch, generation: age)[batch % Self.batchSize]
                let isFound = try await replica.get(key, staleAllowed: true) != nil
                if isFound == (age == generation) { continue }
                cluster.recorder.report(.convergence, "\(node) \(isFound ? "still has" : "lacks") \(key)")
            }
        }
        cluster.recorder.count(checked: .convergence)
        await client.close()
    }

    private func write(_ batch: Int, generation: Int, with client: inout RedisClient) throws {
        let pairs = keys(of: batch, generation: generation).enumerated().flatMap { index, key in
            [key, String(repeating: "s", count: 200 + index * (4096 - 200) / (Self.batchSize - 1))]
        }
        try client.complete(["MSET"] + pairs)
    }

    private func keys(of batch: Int, generation: Int) -> [String] {
        (0..<Self.batchSize).map { "session:\(generation):\(batch):\($0)" }
    }
}
