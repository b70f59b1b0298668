import KVMetadata
import KVPlanner
import KVShardMap
import PlannerModel
import TestTiers
import Testing

/// A node shares shards with few others, its partners.
@Suite struct CopysetTests {
    private func copysets(_ map: ShardMap) -> Set<Set<String>> { Set(map.shards.map { Set(map.members(of: $0)) }) }

    /// The replicas of a node, if all nodes of its zone had equally many. Without zones, all nodes count.
    private func share(of name: String, in map: ShardMap) -> Double {
        let peers = map.nodes.keys.count { map.zones[$0] == map.zones[name] }
        return Double(map.numShards * (map.zones.isEmpty ? 3 : 1)) / Double(peers)
    }

    private func join(_ cluster: inout PlannerModel, zone: String?) throws {
        let name = cluster.start(zone: zone)
        let moves = try cluster.settle()
        #expect(moves > 0 && Double(moves) <= 2 * share(of: name, in: cluster.map), "\(name) joins")
    }

    @Test(arguments: [0, 1, 3], [9, 27]) func aNewClusterConsistsOfTriples(zones: Int, nodes: Int) throws {
        let map = try PlannerModel(nodes: nodes, shards: 256, zones: zones).map
        #expect(copysets(map).count == nodes / 3 && map.replicaSpread <= 1 && map.primarySpread <= 1)
    }

    /// Keys that differ only in their last byte have shards with close numbers.
    @Test(arguments: [3, 9]) func similarKeysHaveDifferentPrimaries(nodes: Int) throws {
        let map = try PlannerModel(nodes: nodes, shards: 256, zones: 0).map
        let primaries = (0...9).map { map.members(of: map.shard(ofKey: Array("db\($0)".utf8)))[0] }
        #expect(Set(primaries).count > nodes / 2)
    }

    @Test(.slow, arguments: [0, 3]) func aClusterThatGrowsByOneNodeAtATimeKeepsFewPartners(zones: Int) throws {
        var cluster = try PlannerModel(nodes: 3, shards: 256, zones: zones)
        for number in 3..<27 {
            try join(&cluster, zone: zones == 0 ? nil : "z\(number % zones)")
            #expect(cluster.map.mostPartners <= 6)
        }
    }

    @Test(.slow) func aHundredNodesKeepFewPartnersThroughTwoHundredJoinsAndRemovals() throws {
        var cluster = try PlannerModel(nodes: 100, shards: 256, zones: 3)
        var random = SeededRandom(seed: 1)
        for _ in 0..<20 {
            let names = cluster.map.nodeNames.shuffled(using: &random).prefix(5)
            let zones = names.map { cluster.map.zones[$0] }
            for name in names {
                if Bool.random(using: &random) { cluster.set(name, to: .overdue) }
                cluster.planner.policy.removed.insert(name)
                try cluster.settle()
            }
            for zone in zones { try join(&cluster, zone: zone) }
            let map = cluster.map
            #expect(map.nodes.count == 100 && map.mostPartners <= 6 && map.exposures == [])
            for name in map.nodeNames {
                let share = share(of: name, in: map)
                #expect((0.75 * share - 1)...(1.2 * share + 1) ~= Double(map.shards(of: name).count))
            }
        }
    }

    @Test func theCommandsForMapFilesKeepFewPartnersToo() throws {
        var random = SeededRandom(seed: 1)
        var generator = ShardMapGenerator(nodes: 18, shards: 128, replicas: 3)
        generator.zones = "a,b,c"
        var map = try generator.generate(using: &random)
        #expect(map.mostPartners == 2)
        for number in 1...10 {
            let old = map.nodeNames.randomElement(using: &random)!
            let address = NodeAddress(host: "127.0.0.1", port: number)
            map = try map.emptying([old]).dropping(old).adding("new\(number)", at: address, zone: map.zones[old])
            #expect(map.mostPartners <= 6 && map.replicaSpread <= 1)
        }
    }
}
