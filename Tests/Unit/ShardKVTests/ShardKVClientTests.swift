import Foundation
import KVCore
import KVShardMap
import KVWire
import ShardKV
import Testing

@Suite(.timeLimit(.minutes(1))) struct ShardKVClientTests {
    /// All shards on all nodes.
    private func map(_ nodes: [TestNode], members: [String]? = nil) throws -> String {
        let addresses = nodes.map { ($0.name, NodeAddress(host: "127.0.0.1", port: $0.port)) }
        let members = members ?? nodes.map(\.name)
        return try ShardMap(
            numShards: 2,
            nodes: Dictionary(uniqueKeysWithValues: addresses),
            members: [1: members, 2: members]
        ).json()
    }

    private func client(_ map: String, balancing: ShardKVClient.Balancing = .leastCost) throws
        -> ShardKVClient
    {
        var configuration = ShardKVClient.Configuration(shardMap: .json(Array(map.utf8)))
        configuration.timeout = .seconds(30)
        // The machine may be busy: what is slow here is no trouble of a node.
        configuration.attemptTimeout = .seconds(10)
        configuration.hedging = false
        configuration.balancing = balancing
        return try ShardKVClient(configuration: configuration)
    }

    @Test func setsGetsAndDeletes() async throws {
        let first = try await TestNode.start("n1")
        let nodes = [first, try await TestNode.start("n2", with: first)]
        let client = try client(map(nodes))
        #expect(try await client.get("k") == nil)
        try await client.set("k", "v")
        #expect(try await client.get("k") == Array("v".utf8))
        try await client.set([0, 255], [], ttl: .milliseconds(1500))
        #expect(try await client.get([0, 255]) == [])
        let entry = try await client.getEntry([0, 255])
        #expect(entry?.value == [])
        #expect(entry?.ttl == .milliseconds(1500))
        #expect(try await client.getEntry("k")?.ttl == nil)
        try await client.delete("k")
        #expect(try await client.get("k") == nil)
        await client.close()
        for node in nodes { try await node.stop() }
    }

    @Test func valuesMayBeTextDataOrATypeOfOnesOwn() async throws {
        let node = try await TestNode.start("n1")
        let client = try client(map([node]))
        try await client.set("k", Data([0xff]))
        #expect(try await client.get("k", as: Data.self) == Data([0xff]))
        let error = await #expect(throws: ShardKVError.self) { try await client.get("k", as: String.self) }
        #expect(error?.code == .failedPrecondition)
        try await client.set(Data("k".utf8), "text")
        #expect(try await client.get("k", as: String.self) == "text")
        await client.close()
        try await node.stop()
    }

    @Test func conditionalWritesTellWhetherTheyHappened() async throws {
        let node = try await TestNode.start("n1")
        let client = try client(map([node]))
        let version = try #require(try await client.setIfAbsent("k", "1"))
        #expect(try await client.setIfAbsent("k", "2") == nil)
        #expect(try await client.getEntry("k")?.version == version)
        try await client.set("k", "10")
        #expect(try await client.set("k", "3", ifVersion: version) == nil)
        #expect(try await client.delete("k", ifVersion: version) == false)
        #expect(try await client.compareAndSet("k", expected: "10", new: "11"))
        await client.close()
        try await node.stop()
    }

    @Test func aDeadReplicaIsPassedOver() async throws {
        let first = try await TestNode.start("n1")
        let nodes = [first, try await TestNode.start("n2", with: first)]
        let text = try map(nodes)
        try await nodes[0].stop()
        let client = try client(text)
        for _ in 0..<20 { #expect(try await client.get("k") == nil) }
        try await client.set("k", "v")
        try await nodes[1].stop()
        await client.close()
    }

    /// Another node answers at n1's address, or one of another cluster: nothing is written there.
    @Test(arguments: [("n9", "test"), ("n1", "other")])
    func strangersGetNoRequests(name: String, cluster: String) async throws {
        let first = try await TestNode.start("n2")
        let stranger = try await TestNode.start("n1", hello: (name, cluster))
        let client = try client(map([first, stranger]))
        _ = try await client.replica("n2").get("k")
        let error = await #expect(throws: ShardKVError.self) { try await client.replica("n1").set("k", "v") }
        #expect(error?.code == .unavailable && error?.isIndeterminate == false)
        #expect(error?.message.contains(name == "n9" ? "n9 answers at the address of n1" : "another cluster") == true)
        #expect(stranger.requestCount == 0)
        await client.close()
        for node in [first, stranger] { try await node.stop() }
    }

    /// The connections are there, so that the reads wait as others do until they are hedged; an attempt's share is far
    /// longer.
    @Test func hedgedReadsAreAnsweredWhileAReplicaHangs() async throws {
        let first = try await TestNode.start("n1")
        let nodes = [first, try await TestNode.start("n2", with: first)]
        let client = try client(map(nodes), balancing: .roundRobin)
        try await client.set("k", "v")
        nodes[0].hang()
        for _ in 0..<20 { #expect(try await client.get("k", isHedged: true) == Array("v".utf8)) }
        #expect(nodes[0].requestCount > 1, "both are asked")
        // Those that the hanging node was asked are given up, and it is told so.
        while nodes[0].cancelCount < nodes[0].requestCount - 1 { try await Task.sleep(for: .milliseconds(1)) }
        await client.close()
        for node in nodes { try await node.stop() }
    }

    /// Its task is cancelled while it waits for both: it ends at once, and both are told.
    @Test func aCancelledHedgedReadLeavesBothReplicas() async throws {
        let first = try await TestNode.start("n1")
        let nodes = [first, try await TestNode.start("n2", with: first)]
        let client = try client(map(nodes))
        try await client.set("k", "v")
        let before = nodes.map(\.requestCount)
        for node in nodes { node.hang() }
        let read = Task { try await client.get("k", isHedged: true) }
        while nodes.map(\.requestCount) != before.map({ $0 + 1 }) { try await Task.sleep(for: .milliseconds(1)) }
        read.cancel()
        let error = await #expect(throws: ShardKVError.self) { try await read.value }
        #expect(error?.code == .cancelled)
        while nodes.contains(where: { $0.cancelCount == 0 }) { try await Task.sleep(for: .milliseconds(1)) }
        await client.close()
        for node in nodes { try await node.stop() }
    }

    @Test func addressesOneReplica() async throws {
        let first = try await TestNode.start("n1")
        let nodes = [first, try await TestNode.start("n2", with: first)]
        let client = try client(map(nodes))
        let replica = try client.replica("n2")
        let version = try #require(try await replica.setIfAbsent("k", "v"))
        #expect(try await replica.getEntry("k", staleAllowed: true) == Entry(value: Array("v".utf8), version: version))
        #expect(try await replica.delete("k", ifVersion: version))
        #expect(try await replica.getEntry("k") == nil)
        #expect(nodes[0].requestCount == 0)
        let error = #expect(throws: ShardKVError.self) { try client.replica("n9") }
        #expect(error?.code == .invalidArgument)
        await client.close()
        for node in nodes { try await node.stop() }
    }

    @Test func refusesWhatNoServerTakes() async throws {
        let client = try client(map([]))
        for call: () async throws -> Void in [
            { _ = try await client.get("") },
            { try await client.set("", "v") },
            { try await client.delete("") },
            { try await client.set("k", "v", ttl: .milliseconds(-1)) },
            { try await client.set("k", "v", ttl: .zero) },
            { _ = try await client.set("k", "v", ifVersion: 0) },
            { _ = try await client.delete("k", ifVersion: 0) },
        ] {
            let error = await #expect(throws: ShardKVError.self) { try await call() }
            #expect(error?.code == .invalidArgument)
        }
        let error = await #expect(throws: ShardKVError.self) { try await client.get("k") }
        #expect(error?.code == .unavailable)
        #expect(error?.message.contains("has no node in the shard map") == true)
    }

    @Test func aBadMapIsRefusedAtTheStart() throws {
        for source in [ShardMapSource.json(Array("{}".utf8)), .file(path: "/nonexistent/map.json")] {
            let error = #expect(throws: ShardKVError.self) {
                try ShardKVClient(configuration: ShardKVClient.Configuration(shardMap: source))
            }
            #expect(error?.code == .invalidArgument)
        }
    }

    @Test func followsTheFileWhileItRuns() async throws {
        let nodes = [try await TestNode.start("n1"), try await TestNode.start("n2")]
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("map-\(UUID()).json").path
        defer { try? FileManager.default.removeItem(atPath: path) }
        try map(nodes, members: ["n1"]).write(toFile: path, atomically: true, encoding: .utf8)
        var configuration = ShardKVClient.Configuration(shardMap: .file(path: path))
        configuration.timeout = .seconds(30)
        let client = try ShardKVClient(configuration: configuration)
        try await client.set("k", "v")
        let service = Task { try await client.run() }
        try map(nodes, members: ["n2"]).write(toFile: path, atomically: true, encoding: .utf8)
        while try await client.get("k") != nil { try await Task.sleep(for: .milliseconds(10)) }
        try "{}".write(toFile: path, atomically: true, encoding: .utf8)
        await client.refreshShardMap()
        #expect(client.shardMap?.members(of: 1) == ["n2"], "the last good map stays")
        service.cancel()
        try await service.value
        let error = await #expect(throws: ShardKVError.self) { try await client.get("k") }
        #expect(error?.code == .cancelled)
        for node in nodes { try await node.stop() }
    }

    @Test func durationsBecomeWholeMilliseconds() async throws {
        let node = try await TestNode.start("n1")
        let client = try client(map([node]))
        for (ttl, milliseconds) in [
            (Duration.microseconds(1), 1), (.microseconds(1001), 2), (.seconds(2), 2000),
        ] as [(Duration, Int64)] {
            try await client.set("k", "v", ttl: ttl)
            let record = try #require(node.record("k"))
            #expect(record.ttlMilliseconds == milliseconds)
        }
        try await client.set("k", "v", ttl: .seconds(Int64.max))
        #expect(try #require(node.record("k")).ttlMilliseconds == .max)
        await client.close()
        try await node.stop()
    }
}
