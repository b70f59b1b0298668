import KVShardMap
import Testing

/// Returns the validation errors of a shard map, or an empty array if the map is valid.
func faults(_ json: String) -> [String] {
    do throws(ShardMapError) {
        _ = try ShardMap(json: Array(json.utf8))
        return []
    } catch {
        return error.faults.map(\.description)
    }
}

func map(_ json: String) throws(ShardMapError) -> ShardMap {
    try ShardMap(json: Array(json.utf8))
}

@Suite struct ShardMapTests {
    static let exampleJSON = """
        {"numShards": 5, "nodes": {"n1": {"address": "127.0.0.1", "port": 9001}, "n3": {"address": "::1", "port": 9003},
         "n10": {"address": "host.example", "port": 65535}}, "shards": {"1": ["n3","n1"], "5": ["n10"], "4": null}}
        """

    @Test func parsesBasicShardMapJSON() throws {
        let map = try map(Self.exampleJSON)
        #expect(map.epoch == nil)
        #expect(map.numShards == 5)
        #expect(map.nodeNames == ["n1", "n3", "n10"])
        #expect(map.nodes["n1"] == NodeAddress(host: "127.0.0.1", port: 9001))
        #expect(map.nodes["n3"]?.description == "[::1]:9003")
        #expect(map.members(of: 1) == ["n3", "n1"])
        #expect([2, 3, 4].allSatisfy { map.members(of: $0).isEmpty })
        #expect(map.shards(of: "n10") == [5])
        #expect(map.shards(of: "n9") == [])
    }

    @Test func unknownJSONFieldsAreIgnored() throws {
        let text = Self.exampleJSON.replacing(
            "\"numShards\"",
            with: "\"comment\": [{\"nodes\": 1}, 2], \"epoch\": 12, \"numShards\""
        )
        .replacing("9001}", with: "9001, \"rack\": \"a\"}")
        let map = try map(text)
        #expect(map.epoch == 12)
        let original = try KVShardMapTests.map(Self.exampleJSON)
        #expect(map.hasSameContent(as: original))
        #expect(map.fingerprint == original.fingerprint)
    }

    @Test func bracketsAreStrippedFromIPv6Address() throws {
        let map = try map(#"{"numShards":1,"nodes":{"a":{"address":"[::1]","port":1}},"shards":{}}"#)
        #expect(map.nodes["a"] == NodeAddress(host: "::1", port: 1))
    }

    @Test func jsonEncodingIsCanonicalAndRoundTrips() throws {
        let map = try map(Self.exampleJSON)
        #expect(
            map.json() == """
                {
                  "numShards": 5,
                  "nodes": {
                    "n1": { "address": "127.0.0.1", "port": 9001 },
                    "n3": { "address": "::1", "port": 9003 },
                    "n10": { "address": "host.example", "port": 65535 }
                  },
                  "shards": {
                    "1": ["n3", "n1"],
                    "2": [],
                    "3": [],
                    "4": [],
                    "5": ["n10"]
                  }
                }

                """
        )
        #expect(try ShardMap(json: Array(map.json().utf8)) == map)
        let mapWithEscapes = try ShardMap(
            epoch: 3,
            numShards: 1,
            nodes: ["a\"\\b é😀": NodeAddress(host: "h", port: 1)],
            members: [1: ["a\"\\b é😀"]]
        )
        #expect(try ShardMap(json: Array(mapWithEscapes.json().utf8)) == mapWithEscapes)
        let empty = try ShardMap(numShards: 1, nodes: [:], members: [:])
        let decodedEmpty = try ShardMap(json: Array(empty.json().utf8))
        #expect(decodedEmpty.nodes.isEmpty)
    }

    @Test func initializerRejectsInvalidShardCountShardOrEpoch() {
        #expect(throws: ShardMapError.self) { try ShardMap(numShards: 0, nodes: [:], members: [:]) }
        #expect(throws: ShardMapError.self) { try ShardMap(numShards: 2, nodes: [:], members: [3: []]) }
        #expect(throws: ShardMapError.self) { try ShardMap(epoch: .max, numShards: 1, nodes: [:], members: [:]) }
    }

    @Test func naturalOrder() {
        #expect(
            ["n10", "n2", "n02", "n1", "n", "a9b", "a10a", "b"].sorted(by: NaturalOrder.precedes)
                == ["a9b", "a10a", "b", "n", "n1", "n02", "n2", "n10"]
        )
    }

    @Test func addressParsingRoundTripsAndRejectsMalformedInput() {
        for text in ["localhost:9000", "127.0.0.1:0", "[::1]:9000"] {
            #expect(NodeAddress(parsing: text)?.description == text)
        }
        for text in ["", "h", ":1", "h:", "h:65536", "h:-1", "::1:9000", "[]:1", "[::1:9"] {
            #expect(NodeAddress(parsing: text) == nil, "\(text)")
        }
    }
}
