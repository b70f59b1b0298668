internal import KVCore

extension ShardMap {
    /// Reads a shard map file's content.
    package init(json: [UInt8]) throws(ShardMapError) {
        self = try ShardMapReader.read(Self.document(in: json))
    }

    /// Lists the fields of a shard map file that this release ignores.
    package static func unknownFields(in json: [UInt8]) -> [Fault] {
        (try? document(in: json)).map(ShardMapReader.unknownFields) ?? []
    }

    private static func document(in json: [UInt8]) throws(ShardMapError) -> JSONValue {
        let text = try TextFile.decode(json)
        do throws(JSONError) {
            return try JSONParser.parse(Array(text.utf8))
        } catch {
            throw ShardMapError(place: "line \(error.line), column \(error.column)", message: error.message)
        }
    }

    /// Builds a map by passing it through the JSON reader, so that the validation rules exist in one place.
    /// - Parameter members: the nodes of each shard, by shard number. A missing shard has no nodes.
    package init(
        epoch: UInt64? = nil,
        numShards: Int,
        hashTags: Bool = false,
        minMembers: Int? = nil,
        nodes: [String: NodeAddress],
        zones: [String: String] = [:],
        members: [Int: [String]]
    ) throws(ShardMapError) {
        let nodes = nodes.sorted { NaturalOrder.precedes($0.key, $1.key) }.map { name, address in
            JSONValue.Member(
                name: name,
                value: .object(
                    [
                        JSONValue.Member(name: "address", value: .string(address.host)),
                        JSONValue.Member(name: "port", value: .number("\(address.port)")),
                    ] + (zones[name].map { [JSONValue.Member(name: "zone", value: .string($0))] } ?? [])
                )
            )
        }
        let shards = members.sorted { $0.key < $1.key }.map { shard, names in
            JSONValue.Member(name: "\(shard)", value: .array(names.map { .string($0) }))
        }
        var top = [
            JSONValue.Member(name: "numShards", value: .number("\(numShards)")),
            JSONValue.Member(name: "nodes", value: .object(nodes)),
            JSONValue.Member(name: "shards", value: .object(shards)),
        ]
        if let epoch { top.append(JSONValue.Member(name: "epoch", value: .number("\(epoch)"))) }
        if hashTags { top.append(JSONValue.Member(name: "hashTags", value: .boolean(true))) }
        if let minMembers { top.append(JSONValue.Member(name: "minMembers", value: .number("\(minMembers)"))) }
        self = try ShardMapReader.read(.object(top))
    }

    /// The map as a file: one line per node and per shard, nodes in natural order, shards by number. Equal maps give
    /// equal text, and `init(json:)` gives the map back.
    package func json() -> String {
        var top: [String] = []
        if let epoch { top.append("  \"epoch\": \(epoch)") }
        top.append("  \"numShards\": \(numShards)")
        if hashTags { top.append("  \"hashTags\": true") }
        if let minMembers { top.append("  \"minMembers\": \(minMembers)") }
        let nodes = nodes.sorted { NaturalOrder.precedes($0.key, $1.key) }.map { name, address in
            let place = "\"address\": \(JSONText.quoted(address.host)), \"port\": \(address.port)"
            let zone = zones[name].map { ", \"zone\": \(JSONText.quoted($0))" } ?? ""
            return "    \(JSONText.quoted(name)): { \(place)\(zone) }"
        }
        top.append(Self.block("nodes", nodes))
        let shards = shards.map { shard in
            "    \"\(shard)\": [\(members(of: shard).map(JSONText.quoted).joined(separator: ", "))]"
        }
        top.append(Self.block("shards", shards))
        return "{\n\(top.joined(separator: ",\n"))\n}\n"
    }

    private static func block(_ name: String, _ lines: [String]) -> String {
        lines.isEmpty ? "  \"\(name)\": {}" : "  \"\(name)\": {\n\(lines.joined(separator: ",\n"))\n  }"
    }

    /// A hash of the map's content, excluding the epoch. It is the same on all machines.
    package var fingerprint: UInt64 {
        var hash = StableHash()
        let content = ShardMap(
            checkedEpoch: nil,
            numShards: numShards,
            hashTags: hashTags,
            minMembers: minMembers,
            nodes: nodes,
            zones: zones,
            membersByShard: shards.map(members),
            unnamedShards: []
        )
        hash.combine(content.json().utf8)
        return hash.value
    }
}
