internal import KVCore

/// Turns a JSON document into a `ShardMap`. It collects all errors instead of stopping at the first, and skips the
/// checks that would fail only because of an earlier error.
struct ShardMapReader {
    static let maxNameBytes = 255

    private(set) var faults: [ShardMap.Fault] = []
    private var unknownFields: [ShardMap.Fault] = []
    private var zones: [String: String] = [:]

    /// Validates a document and returns its map. Unknown fields are ignored, so that a later release may add some,
    /// unless they misspell a known one.
    static func read(_ document: JSONValue) throws(ShardMapError) -> ShardMap {
        var reader = ShardMapReader()
        let map = reader.map(document)
        guard let map, reader.faults.isEmpty else { throw ShardMapError(faults: reader.faults) }
        return map
    }

    /// Lists the fields of a document that `read` ignores.
    static func unknownFields(in document: JSONValue) -> [ShardMap.Fault] {
        var reader = ShardMapReader()
        _ = reader.map(document)
        return reader.unknownFields
    }

    private mutating func map(_ document: JSONValue) -> ShardMap? {
        guard let members = object(document, at: "top level") else { return nil }
        let top = fields(["epoch", "numShards", "hashTags", "minMembers", "nodes", "shards"], of: members, at: "")
        let epoch = top["epoch"].map { integer($0, at: "epoch", in: 0...Int.max) }
        let numShards = integer(top["numShards"], at: "numShards", in: 1...ShardMap.maxShards)
        let hashTags = top["hashTags"].flatMap { boolean($0, at: "hashTags") } ?? false
        let minMembers = top["minMembers"].flatMap { integer($0, at: "minMembers", in: 1...255) }
        let nodes = nodes(top["nodes"])
        let shards = shards(top["shards"], numShards: numShards, names: nodes?.names)
        guard let numShards, let nodes, let shards else { return nil }
        return ShardMap(
            checkedEpoch: epoch?.map { UInt64($0) },
            numShards: numShards,
            hashTags: hashTags,
            minMembers: minMembers,
            nodes: nodes.addresses,
            zones: zones,
            membersByShard: shards.members,
            unnamedShards: shards.unnamed
        )
    }

    /// Reads the `nodes` object. `names` includes nodes with an invalid address, so that shards that refer to them
    /// cause no further errors.
    private mutating func nodes(_ value: JSONValue?) -> (names: Set<String>, addresses: [String: NodeAddress])? {
        guard let members = object(value, at: "nodes") else { return nil }
        var names: Set<String> = []
        var addresses: [String: NodeAddress] = [:]
        var holders: [NodeAddress: String] = [:]
        for member in members {
            let place = "nodes.\(JSONText.quotedShort(member.name))"
            check(member.name, called: "name", allowsSpace: true, at: place)
            guard names.insert(member.name).inserted else {
                fault(place, "the node appears twice")
                continue
            }
            guard let node = object(member.value, at: place) else { continue }
            let fields = fields(["address", "port", "zone"], of: node, at: place + ".")
            zones[member.name] = zone(fields["zone"], at: place)
            guard let address = address(fields, at: place) else { continue }
            if let holder = holders.updateValue(member.name, forKey: address) {
                fault(place, "node \(JSONText.quotedShort(holder)) has the same address and port, \(address)")
            }
            addresses[member.name] = address
        }
        return (names, addresses)
    }

    private mutating func address(_ fields: [String: JSONValue], at place: String) -> NodeAddress? {
        let host = string(fields["address"], at: "\(place).address")
        if let host { check(host, called: "address", allowsSpace: false, at: "\(place).address") }
        let port = integer(fields["port"], at: "\(place).port", in: 1...65535)
        guard let host, let port else { return nil }
        return NodeAddress(host: host, port: port)
    }

    private mutating func zone(_ value: JSONValue?, at place: String) -> String? {
        guard let value, let zone = string(value, at: "\(place).zone") else { return nil }
        check(zone, called: "zone", allowsSpace: true, at: "\(place).zone")
        return zone
    }

    private typealias Shards = (members: [[String]], unnamed: [Int])

    /// Reads the `shards` object. If another error left `numShards` or `names` nil, the checks against it are skipped.
    private mutating func shards(_ value: JSONValue?, numShards: Int?, names: Set<String>?) -> Shards? {
        guard let lists = object(value, at: "shards") else { return nil }
        var membersByShard = [[String]](repeating: [], count: numShards ?? 0)
        var seen: Set<String> = []
        for list in lists {
            let place = "shards.\(JSONText.quotedShort(list.name))"
            let members = members(list.value, at: place, names: names)
            if !seen.insert(list.name).inserted {
                fault(place, "the shard appears twice")
            } else if !Self.isCanonicalInteger(list.name) {
                fault(place, "not a shard number (an integer in plain digits)")
            } else if let numShards {
                if let shard = Int(list.name), (1...numShards).contains(shard) {
                    membersByShard[shard - 1] = members
                } else {
                    fault(place, "shard \(JSONText.shortened(list.name)) is outside 1…\(numShards)")
                }
            }
        }
        let unnamed = (1...(numShards ?? 1)).filter { !seen.contains("\($0)") }
        return (membersByShard, unnamed)
    }

    /// Reads the nodes of one shard. Null counts as an empty list, because some languages encode an empty list that
    /// way.
    private mutating func members(_ value: JSONValue, at place: String, names: Set<String>?) -> [String] {
        if value == .null { return [] }
        guard case .array(let elements) = value else {
            fault(place, "expected an array of node names, found \(value.kind)")
            return []
        }
        var members: [String] = []
        var seen: Set<String> = []
        for (index, element) in elements.enumerated() {
            guard let name = string(element, at: "\(place)[\(index)]") else { continue }
            if let names, !names.contains(name) {
                fault("\(place)[\(index)]", "unknown node \(JSONText.quotedShort(name))")
            }
            if !seen.insert(name).inserted {
                fault("\(place)[\(index)]", "node \(JSONText.quotedShort(name)) appears twice")
            }
            members.append(name)
        }
        return members
    }

    private static func isCanonicalInteger(_ text: String) -> Bool {
        let digits = text.hasPrefix("-") ? text.dropFirst() : Substring(text)
        guard let first = digits.utf8.first, digits.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else {
            return false
        }
        return first != UInt8(ascii: "0") || text == "0"
    }
}

/// Typed accessors for JSON values. On a mismatch, each records a fault and returns nil.
extension ShardMapReader {
    private mutating func fault(_ place: String, _ message: String) {
        faults.append(ShardMap.Fault(place: place, message: message))
    }

    private mutating func expected(_ what: String, at place: String, found value: JSONValue?) {
        fault(place, value.map { "expected \(what), found \($0.kind)" } ?? "missing")
    }

    private mutating func object(_ value: JSONValue?, at place: String) -> [JSONValue.Member]? {
        if case .object(let members) = value { return members }
        expected("an object", at: place, found: value)
        return nil
    }

    private mutating func string(_ value: JSONValue?, at place: String) -> String? {
        if case .string(let text) = value { return text }
        expected("a string", at: place, found: value)
        return nil
    }

    private mutating func boolean(_ value: JSONValue, at place: String) -> Bool? {
        if case .boolean(let flag) = value { return flag }
        expected("true or false", at: place, found: value)
        return nil
    }

    private mutating func integer(_ value: JSONValue?, at place: String, in range: ClosedRange<Int>) -> Int? {
        guard case .number(let text) = value, !text.contains(where: { ".eE".contains($0) }) else {
            expected("an integer", at: place, found: value)
            return nil
        }
        if let number = Int(text), range.contains(number) { return number }
        fault(place, "\(JSONText.shortened(text)) is outside \(range.lowerBound)…\(range.upperBound)")
        return nil
    }

    /// Returns the fields with these names. A duplicate is an error, because JSON parsers disagree about which one
    /// counts.
    private mutating func fields(
        _ names: [String],
        of members: [JSONValue.Member],
        at prefix: String
    ) -> [String: JSONValue] {
        var fields: [String: JSONValue] = [:]
        var unknown: [JSONValue.Member] = []
        for member in members {
            guard names.contains(member.name) else {
                unknown.append(member)
                continue
            }
            if fields.updateValue(member.value, forKey: member.name) != nil {
                fault(prefix + member.name, "appears twice")
            }
        }
        for member in unknown {
            let place = prefix + JSONText.quotedShort(member.name)
            // Beside "nodes", a field "notes" is no typo.
            let meant = names.first { Spelling.differences(member.name, $0) <= (fields[$0] == nil ? 1 : 0) }
            if let meant {
                fault(place, "the field must be spelled \"\(meant)\"")
                fields[meant] = fields[meant] ?? member.value
            } else {
                let message = "unknown field, which is ignored; the known ones are \(names.joined(separator: ", "))"
                unknownFields.append(ShardMap.Fault(place: place, message: message))
            }
        }
        return fields
    }

    private mutating func check(_ text: String, called what: String, allowsSpace: Bool, at place: String) {
        if text.isEmpty { fault(place, "the \(what) is empty") }
        if text.utf8.count > Self.maxNameBytes { fault(place, "the \(what) is longer than \(Self.maxNameBytes) bytes") }
        if text.unicodeScalars.contains(where: JSONText.isControl) {
            fault(place, "the \(what) has a control character")
        }
        if !allowsSpace, text.utf8.contains(UInt8(ascii: " ")) { fault(place, "the \(what) has a space") }
    }
}
