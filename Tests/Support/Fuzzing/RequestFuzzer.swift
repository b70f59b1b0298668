internal import CClusterProto
internal import CKeyValueProto
internal import CProtobufC
internal import KVCore
internal import KVHistory
internal import KVShardMap
package import KVWire

/// Makes requests that no client of ours sends: with numbers at the edges of their types, and with fields that are
/// missing, repeated, of another type or cut off. A seed repeats them.
///
/// The fields come from the descriptors that protoc-c generates, so every method of kv.proto is covered, a new one too.
/// Half of the values are ones that a server takes, or requests would end at the first check.
package struct RequestFuzzer: Sendable {
    /// What a sender can know of the cluster.
    package struct ClusterState: Sendable {
        package var shardCount: Int
        package var nodes: [String]
        /// Milliseconds since 1970.
        package var now: UInt64
        package var epoch: UInt64

        package init(shardCount: Int, nodes: [String], now: UInt64, epoch: UInt64) {
            self.shardCount = shardCount
            self.nodes = nodes
            self.now = now
            self.epoch = epoch
        }
    }

    package var knowledge: ClusterState
    private var random: SeededRandom
    /// Bytes of earlier answers: tokens, marks and keys, which are sent back where they belong and where they do not.
    private var heard: [[UInt8]] = []

    /// Numbers of earlier answers that may be those of views, and those that may be versions.
    private var views: [UInt64] = []
    private var versions: [UInt64] = []
    /// About the number of the newest call, which all of the few clients share.
    private var callNumber: UInt64 = 0

    private static let heardMax = 64
    private static let depthMax = 4
    private static let keys = (0..<50).map { Array("key \($0)".utf8) }

    package init(seed: UInt64, knowledge: ClusterState) {
        random = SeededRandom(seed: seed)
        self.knowledge = knowledge
    }

    package mutating func chance(_ probability: Double) -> Bool { random.chance(probability) }

    package mutating func pick<Element>(_ elements: [Element]) -> Element { elements.randomElement(using: &random)! }

    package mutating func number(in range: ClosedRange<Int>) -> Int { random.number(range) }

    /// The payload of a request to this method.
    package mutating func payload(of method: Method) -> [UInt8] {
        guard let input = Self.inputs[method] else { preconditionFailure("kv.proto has no method \(method)") }
        if method == .replicate, random.chance(0.8) {
            let writes: [Method] = [.set, .delete, .increment, .touch, .transact, .lock]
            let (write, shard) = (writes[random.number(0...writes.count - 1)], random.number(1...3))
            return ReplicateRequest(shard: shard, writeMethod: Int(write.rawValue), write: payload(of: write)).encoded()
        }
        if random.chance(0.1) { callNumber += 1 }
        var bytes = message(input.pointee, depth: 0)
        if random.chance(0.02) { bytes += message(input.pointee, depth: 0) }
        if random.chance(0.02) { bytes.removeLast(random.number(0...bytes.count)) }
        if random.chance(0.02), !bytes.isEmpty {
            bytes[random.number(0...bytes.count - 1)] ^= 1 << random.number(0...7)
        }
        return bytes
    }

    /// Takes in the payload of an answer.
    package mutating func hear(_ payload: [UInt8]) { hear(payload, depth: 0) }

    private mutating func hear(_ payload: [UInt8], depth: Int) {
        for field in FieldWalk(payload) {
            switch field {
            case .fixed64(let number) where number >> 36 == 0: Self.keep(number, in: &views, atMost: 8)
            case .fixed64(let number): Self.keep(number, in: &versions, atMost: Self.heardMax)
            case .bytes(let bytes) where depth == 0:
                if (1..<100).contains(bytes.count) { Self.keep(bytes, in: &heard, atMost: Self.heardMax) }
                if bytes.count < 1000 { hear(bytes, depth: 1) }
            // Of an inner message only the numbers count: the keys of a page are other clients'.
            case .bytes: break
            }
        }
    }

    private static func keep<Element: Equatable>(_ element: Element, in list: inout [Element], atMost count: Int) {
        if list.contains(element) { return }
        if list.count == count { list.removeFirst() }
        list.append(element)
    }

    nonisolated(unsafe) private static let inputs: [Method: UnsafePointer<ProtobufCMessageDescriptor>] = {
        var inputs: [Method: UnsafePointer<ProtobufCMessageDescriptor>] = [:]
        for case let service? in [kv_service_descriptor(), kv_admin_service_descriptor(), kv_peer_service_descriptor()]
        {
            for described in UnsafeBufferPointer(start: service.pointee.methods, count: Int(service.pointee.n_methods))
            {
                let name = String(cString: service.pointee.name) + "." + String(cString: described.name)
                if let method = Method.all.first(where: { $0.name == name })?.method {
                    inputs[method] = described.input
                }
            }
        }
        return inputs
    }()

    // MARK: Messages

    private mutating func message(_ descriptor: ProtobufCMessageDescriptor, depth: Int) -> [UInt8] {
        var fields = (0..<Int(descriptor.n_fields)).map { descriptor.fields[$0] }
        if random.chance(0.1) { fields.shuffle(using: &random) }
        var bytes: [UInt8] = []
        for field in fields {
            for _ in 0..<count(of: field, depth: depth) { append(field, depth: depth, to: &bytes) }
        }
        // A field that no version has.
        if random.chance(0.05) { bytes.append(varint: 1000 << 3, UInt64(random.number(0...300))) }
        return bytes
    }

    private mutating func count(of field: ProtobufCFieldDescriptor, depth: Int) -> Int {
        if random.chance(0.03) { return 2 }
        // Most Sets with one of these fields write nothing.
        let rare = ["condition", "with_version", "with_old_value", "keep_ttl", "copy"]
        let name = String(cString: field.name)
        if rare.contains(name) { return random.chance(0.2) ? 1 : 0 }
        // A transaction's operations have no call id, and a watch has only one beginning.
        if depth > 0 && name == "call" || ["after", "cursor", "page_token"].contains(name) {
            return random.chance(depth > 0 ? 0.02 : 0.4) ? 1 : 0
        }
        if field.label != PROTOBUF_C_LABEL_REPEATED { return random.chance(0.8) ? 1 : 0 }
        let many = field.type == PROTOBUF_C_TYPE_MESSAGE ? 30 : 2000
        return random.chance(0.02) ? random.number(0...many) : random.number(0...3)
    }

    private mutating func append(_ field: ProtobufCFieldDescriptor, depth: Int, to bytes: inout [UInt8]) {
        let tag = UInt64(field.id) << 3
        if random.chance(0.01) { return bytes.append(varint: tag, random.next()) }
        if random.chance(0.01) { return bytes.append(tag: tag | 2, pick(Self.keys)) }
        let name = String(cString: field.name)
        switch field.type {
        case PROTOBUF_C_TYPE_FIXED64, PROTOBUF_C_TYPE_SFIXED64, PROTOBUF_C_TYPE_DOUBLE:
            bytes.append(varint: tag | 1)
            bytes.append(fixed64: number(name))
        case PROTOBUF_C_TYPE_FIXED32, PROTOBUF_C_TYPE_SFIXED32, PROTOBUF_C_TYPE_FLOAT:
            bytes.append(varint: tag | 5)
            withUnsafeBytes(of: UInt32(truncatingIfNeeded: number(name)).littleEndian) { bytes += $0 }
        case PROTOBUF_C_TYPE_MESSAGE:
            let descriptor = field.descriptor!.assumingMemoryBound(to: ProtobufCMessageDescriptor.self)
            bytes.append(tag: tag | 2, depth < Self.depthMax ? message(descriptor.pointee, depth: depth + 1) : [])
        case PROTOBUF_C_TYPE_STRING: bytes.append(tag: tag | 2, text())
        case PROTOBUF_C_TYPE_BYTES: bytes.append(tag: tag | 2, data(name))
        case PROTOBUF_C_TYPE_BOOL, PROTOBUF_C_TYPE_ENUM:
            bytes.append(varint: tag, random.chance(0.9) ? UInt64(random.number(0...4)) : edge())
        default: bytes.append(varint: tag, number(name))
        }
    }

    // MARK: Values

    private mutating func number(_ field: String) -> UInt64 {
        // A call id has four numbers, and all must fit.
        let isOfCall = ["client", "number", "first_open", "began_ms"].contains(field)
        if random.chance(isOfCall ? 0.1 : 0.5) { return edge() }
        let now = knowledge.now
        switch field {
        case "shard": return UInt64(random.number(1...knowledge.shardCount))
        case "client": return UInt64(random.number(1...4))
        case "number": return callNumber + UInt64(random.number(0...20))
        case "first_open": return callNumber - min(callNumber, UInt64(random.number(0...5)))
        case "began_ms": return now &+ UInt64(random.number(0...3000)) &- 1000
        case "view": return pick([0, view()])
        case "version", "above", "after", "since": return version()
        case "ttl_ms": return UInt64(pick([0, 0, 1, 1000, 100_000]))
        case "wait_ms": return UInt64(pick([0, 1, 1, 50]))
        default: break
        }
        if field.hasPrefix("max_") { return UInt64(pick([0, 1, 100, 10_000, 1 << 20])) }
        if field.hasSuffix("_ms") { return pick([0, now, now &- 1000, now &+ 20_000, now &- 100_000]) }
        return random.next() >> UInt64(random.number(0...63))
    }

    private mutating func view() -> UInt64 { pick(views + [knowledge.epoch]) &+ pick([0, 0, 0, 1, .max]) }

    private mutating func version() -> UInt64 {
        if random.chance(0.5), !versions.isEmpty { return pick(versions) }
        return view() << 28 | UInt64(random.number(0...20))
    }

    private mutating func edge() -> UInt64 {
        let powers: [UInt64] = [7, 8, 14, 16, 30, 31, 32, 48, 53, 62, 63].map { 1 << $0 }
        let latest = TimeToLive.latest
        return pick([0, powers.randomElement(using: &random)!, latest, knowledge.epoch << 32, 0xFFFF_FFFF << 32])
            &+ pick([0, 0, 1, .max])
    }

    private mutating func text() -> [UInt8] {
        if random.chance(0.7) { return Array(pick(knowledge.nodes + ["", "stranger"]).utf8) }
        let long = [UInt8](repeating: 0x61, count: random.number(0...3000))
        return pick([[0], [0xFF, 0xFE], Array("n1\0n2".utf8), long])
    }

    private mutating func data(_ field: String) -> [UInt8] {
        if field == "runs", random.chance(0.9) { return (0..<random.number(1...3)).flatMap { _ in run() } }
        if random.chance(0.8), field.hasPrefix("key") { return pick(Self.keys) }
        if random.chance(0.8), field == "prefix" { return Array(pick(Self.keys).prefix(random.number(0...5))) }
        if random.chance(0.2), field == "value" { return Array(String(Int64(bitPattern: edge())).utf8) }
        if random.chance(0.5), !heard.isEmpty { return pick(heard) }
        let count = random.chance(0.05) ? random.number(0...100_000) : random.number(0...64)
        return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }

    // MARK: Streams

    /// A batch of an AppendEntries request. Its lengths are mostly right, and its entries follow each other.
    private mutating func run() -> [UInt8] {
        let view = view()
        var last = pick([view << 28, view << 28 | 1, version()])
        let commit = random.chance(0.8) ? last : version()
        var entries: [UInt8] = []
        for _ in 0..<random.number(0...4) {
            let records = (0..<pick([0, 1, 1, 1, 5])).flatMap { _ in record() }
            entries.append(fixed64: length(64 + records.count) | UInt64(random.number(0...7)) << 32, last &+ 1, last)
            for field in ["client", "number", "first_open", "began_ms", "version"] {
                entries.append(fixed64: number(field))
            }
            entries += records
            last &+= 1
        }
        var bytes: [UInt8] = []
        let shard = random.chance(0.95) ? UInt64(random.number(1...knowledge.shardCount)) : edge() & 0xFFFF_FFFF
        bytes.append(fixed64: shard | length(entries.count) << 32, view, commit, last, edge())
        return bytes + entries
    }

    private mutating func record() -> [UInt8] {
        let (key, value) = (pick(Self.keys), random.chance(0.8) ? data("value") : nil)
        var bytes: [UInt8] = []
        let valueLength = value.map { length($0.count) } ?? 0xFFFF_FFFF
        bytes.append(fixed64: length(key.count) | valueLength << 32, number("deadline_ms"))
        return bytes + key + (value ?? [])
    }

    private mutating func length(_ count: Int) -> UInt64 { random.chance(0.99) ? UInt64(count) : edge() & 0xFFFF_FFFF }
}
