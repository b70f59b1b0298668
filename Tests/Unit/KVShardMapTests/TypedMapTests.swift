import KVShardMap
import Testing

/// Shard maps as people save and type them.
@Suite struct TypedMapTests {
    private static func text(top: String = "", node: String = "") -> String {
        #"{\#(top)"numShards":1,"nodes":{"n1":{\#(node)"address":"h","port":1}},"shards":{"1":["n1"]}}"#
    }

    private func fault(_ bytes: [UInt8]) -> String? {
        #expect(throws: ShardMapError.self) { try ShardMap(json: bytes) }?.description
    }

    @Test(arguments: [
        ("hashtags", "hashTags"), ("hash_tags", "hashTags"), ("Hash-Tags", "hashTags"), ("hashTag", "hashTags"),
        ("hashTgas", "hashTags"), ("min members", "minMembers"), ("NODES", "nodes"), ("Epoch", "epoch"),
    ])
    func aMisspelledFieldIsRefused(typed: String, meant: String) {
        let json = Self.text(top: #""\#(typed)":true,"#)
        #expect(fault(Array(json.utf8))?.hasPrefix(#""\#(typed)": the field must be spelled "\#(meant)""#) == true)
    }

    @Test func aMisspelledFieldOfANodeIsRefused() {
        let json = Self.text(node: #""Zone":"a","#)
        #expect(fault(Array(json.utf8)) == #"nodes."n1"."Zone": the field must be spelled "zone""#)
    }

    @Test func otherFieldsAreIgnored() throws {
        let json = Array(Self.text(top: #""notes":"","_comment":1,"#, node: #""ports":[],"#).utf8)
        #expect(try ShardMap(json: json) == ShardMap(json: Array(Self.text().utf8)))
        #expect(ShardMap.unknownFields(in: json).count == 3)
    }

    @Test func onlyUTF8IsText() throws {
        #expect(try TextFile.decode(Array("\u{feff}é\r\n".utf8)) == "é\r\n")
        let wide: [UInt8] = Self.text().utf8.flatMap { [$0, 0] }
        for bytes in [wide, [0xff, 0xfe] + wide] {
            #expect(fault(bytes) == "line 1: the file is UTF-16 or binary: save it as UTF-8")
        }
        #expect(fault(Array("{\n\n".utf8) + [0xe9]) == "line 3: the text is not UTF-8: save it as UTF-8")
    }
}
