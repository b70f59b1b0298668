import KVPlanner
import KVShardMap
import PlannerModel
import Testing

@Suite struct PlanningTests {
    private let address = NodeAddress(host: "127.0.0.1", port: 9100)

    private func map(nodes: Int, shards: Int, replicas: Int, epoch: UInt64? = nil) throws -> ShardMap {
        var random = SeededRandom(seed: 1)
        return try ShardMapGenerator(
            nodes: nodes,
            shards: shards,
            replicas: replicas,
            maxReplicas: nil,
            stripe: true,
            address: "127.0.0.1",
            basePort: 9000,
            epoch: epoch
        ).generate(using: &random)
    }

    @Test func aReplacementHasThePlacesOfTheOldNode() throws {
        let old = try map(nodes: 3, shards: 6, replicas: 2, epoch: 7)
        let next = try old.replacing("n2", by: "n9", at: address)
        #expect(next.epoch == 8)
        #expect(next.shards(of: "n9") == old.shards(of: "n2"))
        #expect(next.nodes["n2"] == old.nodes["n2"] && next.shards(of: "n2") == [])
        #expect(try next.dropping("n2").nodeNames == ["n1", "n3", "n9"])
    }

    @Test func aNewNodeGetsItsShareFromTheFullest() throws {
        let next = try map(nodes: 4, shards: 20, replicas: 2).adding("n5", at: address)
        #expect(next.nodeNames.map { next.shards(of: $0).count } == [8, 8, 8, 8, 8])
        #expect(next.shards.allSatisfy { next.members(of: $0).count == 2 })
        // There is nothing to share out.
        #expect(try map(nodes: 2, shards: 1, replicas: 1).adding("n3", at: address).shards(of: "n3") == [])
    }

    @Test func theShardsOfANodeThatGoesAreSpread() throws {
        let next = try map(nodes: 5, shards: 20, replicas: 2).emptying(["n3"])
        #expect(next.nodeNames.map { next.shards(of: $0).count } == [10, 10, 0, 10, 10])
        // The other nodes have all shards already.
        #expect(try map(nodes: 2, shards: 4, replicas: 2).emptying(["n1"]).members(of: 1) == ["n2"])
        let both = try map(nodes: 5, shards: 20, replicas: 2).emptying(["n1", "n2"])
        #expect(both.shards(of: "n1") == [] && both.shards(of: "n2") == [])
        #expect(both.shards.allSatisfy { both.members(of: $0).count == 2 })
    }

    @Test func anEmptiedNodeGetsShardsOnlyToKeepTheReplicas() throws {
        let next = try map(nodes: 5, shards: 12, replicas: 2).emptying(["n5"]).emptying(["n4"])
        #expect(next.nodeNames.map { next.shards(of: $0).count } == [8, 8, 8, 0, 0])
        let tight = try map(nodes: 4, shards: 12, replicas: 3).emptying(["n4"]).emptying(["n3"])
        #expect(tight.nodeNames.map { tight.shards(of: $0).count } == [12, 12, 0, 12])
    }

    @Test func aNewNodeGetsNoShardThatItsHostHasAlready() throws {
        var random = SeededRandom(seed: 1)
        let old = try ShardMapGenerator(nodes: 4, shards: 48, replicas: 2, address: "a,b,c,d").generate(using: &random)
        let second = NodeAddress(host: "a", port: 9100)
        let replaced = try old.replacing("n2", by: "n5", at: second).dropping("n2")
        for next in [replaced, try old.adding("n5", at: second), try old.adding("n5", at: address, zone: "a")] {
            #expect(next.exposures == [] && next.replicaSpread <= 1 && next.primarySpread <= 1)
        }
    }

    @Test func shardsThatOneFailureTakesAwayAreNamed() throws {
        func map(hosts: [String], zones: [String: String] = [:]) throws -> ShardMap {
            let nodes = hosts.enumerated().map { ("n\($0 + 1)", NodeAddress(host: $1, port: $0 + 1)) }
            let members = [1: ["n1", "n2"], 2: ["n2", "n3"], 3: ["n1"]]
            return try ShardMap(
                numShards: 3,
                nodes: Dictionary(uniqueKeysWithValues: nodes),
                zones: zones,
                members: members
            )
        }
        func notes(_ map: ShardMap) -> [String] { map.exposures.map { "\($0.place) \($0.shards)" } }
        #expect(notes(try map(hosts: ["a", "a", "b"])) == ["host a [1]"])
        #expect(notes(try map(hosts: ["a", "b", "c"], zones: ["n2": "x", "n3": "x"])) == ["zone x [2]"])
        #expect(notes(try map(hosts: ["a", "a", "a"])) == [])
        #expect(notes(try map(hosts: ["a", "b", "c"], zones: ["n1": "x", "n2": "x", "n3": "x"])) == [])
        #expect(throws: ShardMapError.self) { try map(hosts: ["a", "b", "c"], zones: ["n1": ""]) }
    }

    @Test func madeMapsHaveHashTagsAndChangesKeepWhatAMapHas() throws {
        let made = try map(nodes: 3, shards: 2, replicas: 2)
        let plain = try ShardMap(numShards: 2, nodes: made.nodes, members: [1: ["n1"], 2: ["n2"]])
        #expect(made.hashTags && !plain.hashTags)
        for map in [made, plain] {
            let next = [
                try map.adding("n4", at: address), try map.replacing("n1", by: "n4", at: address),
                try map.emptying(["n1"]),
            ]
            #expect(next.allSatisfy { $0.hashTags == map.hashTags })
        }
    }

    @Test func whatCanNotBeIsRefused() throws {
        let one = try map(nodes: 1, shards: 2, replicas: 1)
        #expect(throws: ShardMapError.self) { try one.emptying(["n1"]) }
        #expect(throws: ShardMapError.self) { try one.emptying(["n7"]) }
        #expect(throws: ShardMapError.self) { try one.adding("n1", at: address) }
        #expect(throws: ShardMapError.self) { try one.replacing("n1", by: "n2", at: one.nodes["n1"]!) }
        #expect(throws: ShardMapError.self) { try one.dropping("n1") }
    }

    @Test func theMinimumOfMembersFollowsTheListsAndOutlastsAChange() throws {
        let nodes = try map(nodes: 3, shards: 1, replicas: 1).nodes
        let members = [1: ["n1"], 2: ["n1", "n2"], 3: ["n1", "n2", "n3"]]
        let usual = try ShardMap(numShards: 4, nodes: nodes, members: members)
        #expect(usual.shards.map(usual.minMembers) == [1, 1, 2, 1])
        let strict = try ShardMap(numShards: 4, minMembers: 3, nodes: nodes, members: members)
        #expect(strict.shards.map(strict.minMembers) == [1, 2, 3, 1])
        #expect(strict != usual && strict.fingerprint != usual.fingerprint)
        #expect(try ShardMap(json: Array(strict.json().utf8)) == strict)
        #expect(try strict.adding("n4", at: address).minMembers == 3 && strict.renumbered(after: usual) == strict)
        #expect(throws: ShardMapError.self) {
            try ShardMap(numShards: 4, minMembers: 0, nodes: nodes, members: members)
        }
    }
}
