import ClusterFixtures
import Foundation
import ShardKV
import Synchronization
import TestCluster
import TestTiers
import Testing

extension ProcessTests {
    /// Nodes that are restarted, replaced, added and removed on purpose: no call fails.
    @Suite(.slow, .serialized)
    struct PlannedEventTests {
        /// A cluster under load, whose map is changed by the command.
        private final class Run: Sendable {
            let cluster: Cluster
            let client: ShardKVClient
            /// Calls that ended, and the errors of those that failed.
            private let outcome = Mutex((calls: 0, failures: [String](), hasEnded: false))

            init(_ cluster: Cluster) throws {
                self.cluster = cluster
                client = try cluster.client()
            }

            /// Runs `events` beside Gets and Sets, and returns how many calls ended and what failed.
            func whileCalling(_ events: () async throws -> Void) async throws -> (calls: Int, failures: [String]) {
                let following = Task { try await client.run() }
                defer { following.cancel() }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for caller in 0..<8 { group.addTask { await self.call(caller) } }
                    defer { outcome.withLock { $0.hasEnded = true } }
                    try await events()
                    outcome.withLock { $0.hasEnded = true }
                    try await group.waitForAll()
                }
                await client.close()
                return outcome.withLock { ($0.calls, $0.failures) }
            }

            private func call(_ caller: Int) async {
                var count = 0
                while !outcome.withLock(\.hasEnded) {
                    let key = "key\(caller)-\(count % 50)"
                    do {
                        try await client.set(key, "\(count)")
                        let value = try await client.get(key, as: String.self)
                        outcome.withLock { outcome in
                            outcome.calls += 2
                            if value != "\(count)" { outcome.failures.append("\(key): \(value ?? "nothing")") }
                        }
                    } catch { outcome.withLock { $0.failures.append("\(error)") } }
                    count += 1
                }
            }

            func change(_ words: String...) async throws {
                let result = try await cluster.command(["node"] + words).finish()
                try #require(result.exitCode == 0, "\(words): \(result.errors)\n\(cluster.logs)")
            }

            func stop(_ node: String) async throws {
                cluster.server(node).signal(SIGTERM)
                let ended = try await cluster.server(node).finish()
                #expect(ended.exitCode == 0, "\(ended.errors)")
            }

            func address(_ node: String) -> String { "127.0.0.1:\(cluster.port(node))" }
        }

        @Test func noPlannedEventFailsACall() async throws {
            let cluster = try await Cluster.unstarted(.mapFile([]), .nodes(5))
            try cluster.writeMap([[1, 2], [2, 3], [3, 1], [1, 2], [2, 3], [3, 1]], nodes: ["n1", "n2", "n3"])
            for node in ["n1", "n2", "n3"] { try cluster.start(node) }
            try await cluster.waitReady()
            let run = try Run(cluster)
            let result = try await run.whileCalling {
                for node in ["n1", "n2", "n3"] {
                    try await run.stop(node)
                    try cluster.start(node)
                    try await cluster.waitReady()
                }
                // A node that starts needs its place in the map, and the command waits for the node.
                async let replaced: Void = run.change("replace", "n2", "n4", "--address", run.address("n4"))
                try await startWhenNamed("n4", cluster)
                try await replaced
                try await run.stop("n2")
                async let added: Void = run.change("add", "n5", "--address", run.address("n5"))
                try await startWhenNamed("n5", cluster)
                try await added
                try await run.change("remove", "n1")
                try await run.stop("n1")
            }
            #expect(result.failures == [], "\(cluster.logs)")
            #expect(result.calls > 100)
            let map = try String(contentsOfFile: cluster.mapPath, encoding: .utf8)
            #expect(!map.contains("\"n1\"") && !map.contains("\"n2\"") && map.contains("\"n5\""))
        }

        private func startWhenNamed(_ node: String, _ cluster: Cluster) async throws {
            try await eventually("\(node) is in the shard map") {
                try String(contentsOfFile: cluster.mapPath, encoding: .utf8).contains("\"\(node)\"")
            }
            try cluster.start(node)
        }

        @Test func aDryRunTellsWhatMovesAndChangesNothing() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2, 3]]))
            try await cluster.set("k", String(repeating: "v", count: 100_000))
            let before = try Data(contentsOf: URL(fileURLWithPath: cluster.mapPath))
            let plan = try await cluster.run("node", "remove", "n2", "--dry-run")
            #expect(plan.exitCode == 0 && !plan.text.contains("\"n2\""), "\(plan)")
            #expect(plan.errors.contains("2 shards are copied, 97.7 KiB: 1 to n1, 1 to n3"), "\(plan.errors)")
            #expect(try Data(contentsOf: URL(fileURLWithPath: cluster.mapPath)) == before)
        }

        @Test func thereIsAWayBack() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2, 3]]))
            try await cluster.set("k", "v")
            let map = cluster.mapPath
            let removed = try await cluster.run("node", "remove", "n3")
            #expect(removed.exitCode == 0, "\(removed.errors)")
            #expect(removed.text.contains("to undo: shardkv shardmap publish \(map).before"), "\(removed.text)")
            // Neither a repetition nor a refusal overwrites the way back.
            #expect(try await cluster.run("node", "remove", "n3").exitCode == 0)
            for (words, reason) in [
                (["add", "n3", "--address", "h:1"], "a new address needs a new name"),
                (["replace", "n3", "n9", "--address", "h:1"], "there is no node n3"),
            ] {
                #expect(try await cluster.command(["node"] + words).finish().errors.contains(reason), "\(words)")
            }
            let back = try await cluster.run("shardmap", "publish", "\(map).before")
            #expect(back.exitCode == 0, "\(back.errors)")
            #expect(try await shardkv("shardmap", "show", map).text.contains("2      n2 n3"))
            #expect(try await cluster.get("k").text == "v")
        }

        @Test func aChangeThatCanNotBeIsRefusedBeforeAnythingHappens() async throws {
            let cluster = try await Cluster.own(.mapFile([[1], [2]]))
            for (words, reason) in [
                (["remove", "n7"], "there is no node n7"), (["add", "n2", "--address", "h:1"], "n2 already exists"),
                (["replace", "n1", "n3", "--address", "127.0.0.1:\(cluster.port("n2"))"], "has the same address"),
                (["add", "n3"], "add --address"), (["remove", "n1", "n2"], "no other node can host it"),
                (["replace", "n1", "n2"], "n2 already exists"), (["add", "n2", "--zone", "z"], "n2 already exists"),
                (["remove"] + Array(repeating: "n1", count: 1001), "at most 1000 nodes"),
            ] {
                let result = try await cluster.command(["node"] + words).finish()
                #expect(result.exitCode == 2 && result.errors.contains(reason), "\(words): \(result.errors)")
            }
            // A node must refuse this too: in the map that a command has parsed, the shard would have no nodes.
            let omitting = cluster.directory.appendingPathComponent("omitting.json").path
            try cluster.mapText([[1], []]).replacing(", \"2\": []", with: "")
                .write(toFile: omitting, atomically: true, encoding: .utf8)
            #expect(try await cluster.run("shardmap", "publish", omitting).errors.contains("omits shard 2"))
        }

        @Test func aStoppedClusterIsChangedThroughItsMapFile() async throws {
            let cluster = try await Cluster.own(.mapFile([[1, 2], [2, 3]]))
            try await cluster.set("k", "v")
            // Stopped first, n3 leaves its shard, but a recovery may still need its copy.
            cluster.server("n3").signal(SIGTERM)
            _ = try await cluster.server("n3").finish()
            try await cluster.stopAll(SIGTERM)
            #expect(try await cluster.run("settings", "--max-value-bytes", "1MiB").text.contains("1MiB"))
            // The node stays in the map for as long as it has replicas, however often the command runs.
            for _ in 1...2 {
                let begun = try await cluster.run("node", "remove", "n3", "--wait", "0")
                #expect(begun.text.contains("to finish: shardkv node remove n3"), "\(begun)")
            }
            for node in cluster.nodes { try cluster.start(node) }
            try await cluster.waitReady()
            let finished = try await cluster.run("node", "remove", "n3")
            #expect(finished.text.contains("n3 can be stopped"), "\(finished)")
            #expect(try !String(contentsOfFile: cluster.mapPath, encoding: .utf8).contains("\"n3\""))
            #expect(try await cluster.get("k").text == "v")
        }
    }
}
