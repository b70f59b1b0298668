import KVCore

/// The replicas of a shard. The registry has one sequence of views for each shard. A compare-and-set replaces each view
/// by the next (R2).
package struct ShardView: Sendable, Hashable {
    /// A replica of one shard. It is another one when its node has lost its memory, and when it was dropped and joins
    /// again.
    package struct Replica: Sendable, Hashable {
        package var node: String
        /// The incarnation of the node's memory.
        package var incarnation: UInt64
        /// Tells whether the system knows that the replica's process has ended.
        package var process: UInt64
        /// The number of the view in which it joined; 0 = its copy lacks records of the shard.
        package var joined: UInt64
        /// Its process writes to a disk.
        package var hasDisk: Bool

        package var isOutdated: Bool { joined == 0 }

        package init(node: String, incarnation: UInt64, process: UInt64, joined: UInt64, hasDisk: Bool = false) {
            self.node = node
            self.incarnation = incarnation
            self.process = process
            self.joined = joined
            self.hasDisk = hasDisk
        }
    }

    /// A replica that has left the view, and keeps its records (R15).
    package struct Former: Sendable, Hashable {
        package var replica: Replica
        /// The first view without it; 0 = it never had all records.
        package var leftIn: UInt64
        /// When it left, since 1970.
        package var wallMilliseconds: UInt64

        package init(replica: Replica, leftIn: UInt64, wallMilliseconds: UInt64) {
            self.replica = replica
            self.leftIn = leftIn
            self.wallMilliseconds = wallMilliseconds
        }
    }

    /// A recovery that went on without some member's records. An older copy that it has not merged may know more than
    /// the shard (R16).
    package struct Gap: Sendable, Hashable {
        package var view: UInt64
        /// The incarnations whose copies it merged.
        package var merged: [UInt64]

        package init(view: UInt64, merged: [UInt64]) {
            self.view = view
            self.merged = merged
        }
    }

    /// All nodes that had all records of the shard lost them (R10).
    package struct Loss: Sendable, Hashable {
        package var nodes: [String]
        /// The nodes with whose older copies the shard went on; none = it began empty.
        package var disks: [String]
        /// When, since 1970.
        package var wallMilliseconds: UInt64

        package init(nodes: [String], disks: [String], wallMilliseconds: UInt64) {
            self.nodes = nodes
            self.disks = disks
            self.wallMilliseconds = wallMilliseconds
        }
    }

    /// From 2 on: requests use 0 and 1 for "no view".
    package var number: UInt64
    /// In-sync replicas: written and read. The first one is the primary.
    package var members: [Replica]
    /// Written, not read yet: they still copy.
    package var joining: [Replica]
    /// Earlier replicas whose copies have what is left of the shard: the primary merges it before it answers. Empty in
    /// most views. Each one's `process` is the one that has the copy now.
    package var recovering: [Replica]
    /// Empty while all nodes that the map wants are members.
    package var former: [Former] = []
    /// The shard's last gap, which every later view keeps.
    package var gap: Gap?
    /// The shard's last loss of records, which every later view keeps.
    package var loss: Loss?
    /// The number of the view in which the shard last began empty, or with outdated records.
    package var began: UInt64
    /// The number of the last view that followed the loss of all members' memory, with or without disks, or a time in
    /// which the shard had no nodes; 0 = there was none.
    package var memorySince: UInt64
    /// With fewer members than this the shard takes no writes.
    package var minMembers = 1

    /// The number of a shard's first view: the seconds since 2026, so that a new cluster's versions are above an older
    /// one's. A clock that is far ahead still leaves half of the numbers.
    package static func firstNumber(wallMilliseconds: UInt64) -> UInt64 {
        let start: UInt64 = 1_767_225_600
        return min(max(wallMilliseconds / 1000, start + 2) - start, 1 << 31)
    }

    package init(
        number: UInt64,
        members: [Replica],
        joining: [Replica] = [],
        recovering: [Replica] = [],
        began: UInt64,
        memorySince: UInt64 = 0
    ) {
        self.recovering = recovering
        self.number = number
        self.members = members
        self.joining = joining
        self.began = began
        self.memorySince = memorySince
    }

    package var replicas: [Replica] { joining.isEmpty ? members : members + joining }
    package var hasTooFewMembers: Bool { !members.isEmpty && members.count < minMembers }
    /// The number of the view in which the shard's stream began. No member has an older entry.
    package var streamStart: UInt64 { max(began, memorySince) }
    package var primary: Replica? { members.first }

    package func member(_ node: String) -> Replica? { members.first { $0.node == node } }
    package func joiner(_ node: String) -> Replica? { joining.first { $0.node == node } }
    package func replica(_ node: String) -> Replica? { member(node) ?? joiner(node) }

    /// The same replicas in the same roles.
    package func hasSameReplicas(as other: ShardView) -> Bool {
        members == other.members && joining == other.joining && recovering == other.recovering && began == other.began
    }
}

// MARK: As values of the registry: JSON that a person can read.

extension ShardView {
    /// `{"view": 7, "began": 2, "members": [["n1", 12, 4711, 2]], "joining": []}`: a replica's node, incarnation,
    /// process, first view, and `"disk"` if it has one. The other fields follow where the view has them.
    package var json: [UInt8] {
        func item(_ replica: Replica) -> String {
            "[\(JSONText.quoted(replica.node)), \(replica.incarnation), \(replica.process), \(replica.joined)"
                + (replica.hasDisk ? ", \"disk\"]" : "]")
        }
        func list(_ replicas: [Replica]) -> String { replicas.map(item).joined(separator: ", ") }
        func numbers(_ values: [UInt64]) -> String { "[\(values.map { String($0) }.joined(separator: ", "))]" }
        func names(_ names: [String]) -> String { "[\(names.map(JSONText.quoted).joined(separator: ", "))]" }
        var text =
            "{\"view\": \(number), \"began\": \(began), \"members\": [\(list(members))], \"joining\": [\(list(joining))]"
        if let loss {
            text += ", \"lostAt\": \(loss.wallMilliseconds), \"lostBy\": \(names(loss.nodes))"
            text += ", \"olderDisks\": \(names(loss.disks))"
        }
        if !recovering.isEmpty { text += ", \"recovering\": [\(list(recovering))]" }
        if !former.isEmpty {
            text += ", \"former\": [\(list(former.map(\.replica)))], \"leftIn\": \(numbers(former.map(\.leftIn)))"
            text += ", \"leftAt\": \(numbers(former.map(\.wallMilliseconds)))"
        }
        if let gap { text += ", \"gap\": \(gap.view), \"merged\": \(numbers(gap.merged))" }
        if minMembers > 1 { text += ", \"minMembers\": \(minMembers)" }
        if memorySince > 0 { text += ", \"memorySince\": \(memorySince)" }
        return Array((text + "}").utf8)
    }

    /// Nil for what is no view.
    package init?(json: [UInt8]) {
        guard let document = RegistryDocument(json), let number = document.number("view"),
            let began = document.number("began"), let members = Self.replicas(document["members"]),
            let joining = Self.replicas(document["joining"])
        else { return nil }
        let recovering = document["recovering"] == nil ? [] : Self.replicas(document["recovering"])
        guard let recovering else { return nil }
        self.init(number: number, members: members, joining: joining, recovering: recovering, began: began)
        guard Set(replicas.map(\.node)).count == replicas.count else { return nil }
        minMembers = Int(clamping: document.number("minMembers") ?? 1)
        memorySince = document.number("memorySince") ?? 0
        let left = zip(document.numbers("leftIn"), document.numbers("leftAt"))
        former = zip(Self.replicas(document["former"]) ?? [], left).map {
            Former(replica: $0, leftIn: $1.0, wallMilliseconds: $1.1)
        }
        gap = document.number("gap").map { Gap(view: $0, merged: document.numbers("merged")) }
        loss = document.number("lostAt").map {
            Loss(nodes: document.strings("lostBy"), disks: document.strings("olderDisks"), wallMilliseconds: $0)
        }
    }

    private static func replicas(_ value: JSONValue?) -> [Replica]? {
        guard case .array(let items)? = value else { return nil }
        let replicas = items.compactMap { item -> Replica? in
            guard case .array(let parts) = item, (4...5).contains(parts.count), case .string(let node) = parts[0],
                case .number(let incarnation) = parts[1], let incarnation = UInt64(incarnation),
                case .number(let process) = parts[2], let process = UInt64(process),
                case .number(let joined) = parts[3], let joined = UInt64(joined)
            else { return nil }
            return Replica(
                node: node,
                incarnation: incarnation,
                process: process,
                joined: joined,
                hasDisk: parts.count == 5
            )
        }
        return replicas.count == items.count ? replicas : nil
    }
}

/// A node as it registered at its start. The revision of the entry is its incarnation.
package struct NodeRegistration: Sendable, Hashable {
    package var address: NodeAddress
    package var process: UInt64
    /// Nil = it names none.
    package var zone: String?
    /// Its disk; nil = it keeps its records in memory only.
    package var disk: Disk?

    /// What a node's disk held at its start.
    package struct Disk: Sendable, Hashable {
        package enum State: String, Sendable {
            case whole
            /// The disk failed or was full, so some records were never written. All durable ones are there.
            case incomplete
            /// Records are missing that had been on the disk.
            case damaged
        }

        /// The last ones that wrote to this very disk, the newest first.
        package var incarnations: [UInt64]
        package var state: State

        /// The newest; 0 = the disk is new.
        package var incarnation: UInt64 { incarnations.first ?? 0 }

        package init(incarnations: [UInt64], state: State) {
            self.incarnations = incarnations
            self.state = state
        }
    }

    package init(address: NodeAddress, process: UInt64, zone: String? = nil, disk: Disk? = nil) {
        self.address = address
        self.zone = zone
        self.process = process
        self.disk = disk
    }

    /// `{"address": "10.0.0.1", "port": 9000, "process": 4711, "disk": [12, 3], "state": "whole"}`; the last two only
    /// where there is a disk. A `"zone"` follows the port.
    package var json: [UInt8] {
        let place = "\"address\": \(JSONText.quoted(address.host)), \"port\": \(address.port)"
        let zone = zone.map { ", \"zone\": \(JSONText.quoted($0))" } ?? ""
        let data = disk.map { ", \"disk\": \($0.incarnations), \"state\": \"\($0.state.rawValue)\"" } ?? ""
        return Array("{\(place)\(zone), \"process\": \(process)\(data)}".utf8)
    }

    package init?(json: [UInt8]) {
        guard let document = RegistryDocument(json), let host = document.string("address"),
            let port = document.number("port"), port <= 65_535, let process = document.number("process")
        else { return nil }
        self.init(
            address: NodeAddress(host: host, port: Int(port)),
            process: process,
            zone: document.string("zone"),
            disk: document.string("state").map {
                Disk(incarnations: document.numbers("disk"), state: Disk.State(rawValue: $0) ?? .damaged)
            }
        )
    }
}

/// What the first node of a cluster writes once.
package struct ClusterIdentity: Sendable, Hashable {
    /// Random.
    package var name: String
    package var shardCount: Int
    package var hashTags: Bool
    /// What servers prove their membership with, as hexadecimal digits.
    package var secret: String

    package init(name: String, shardCount: Int, hashTags: Bool = false, secret: String) {
        self.name = name
        self.shardCount = shardCount
        self.hashTags = hashTags
        self.secret = secret
    }

    package var routing: KeyRouting { KeyRouting(shardCount: shardCount, hashTags: hashTags) }

    /// `{"cluster": "5f0c…", "numShards": 6, "hashTags": true, "secret": "…"}`
    package var json: [UInt8] {
        let text =
            "{\"cluster\": \(JSONText.quoted(name)), \"numShards\": \(shardCount), \"hashTags\": \(hashTags), "
            + "\"secret\": \(JSONText.quoted(secret))}"
        return Array(text.utf8)
    }

    package init?(json: [UInt8]) {
        guard let document = RegistryDocument(json), let name = document.string("cluster"),
            let count = document.number("numShards"), (1...UInt64(ShardMap.maxShards)).contains(count),
            let secret = document.string("secret")
        else { return nil }
        self.init(name: name, shardCount: Int(count), hashTags: document["hashTags"] == .boolean(true), secret: secret)
    }
}

/// The members of a JSON object.
struct RegistryDocument {
    private let members: [JSONValue.Member]

    init?(_ json: [UInt8]) {
        guard case .object(let members)? = try? JSONParser.parse(json) else { return nil }
        self.members = members
    }

    subscript(name: String) -> JSONValue? { members.first { $0.name == name }?.value }

    func number(_ name: String) -> UInt64? {
        if case .number(let text)? = self[name] { UInt64(text) } else { nil }
    }

    func numbers(_ name: String) -> [UInt64] {
        guard case .array(let items)? = self[name] else { return [] }
        return items.compactMap { if case .number(let text) = $0 { UInt64(text) } else { nil } }
    }

    func strings(_ name: String) -> [String] {
        guard case .array(let items)? = self[name] else { return [] }
        return items.compactMap { if case .string(let text) = $0 { text } else { nil } }
    }

    func string(_ name: String) -> String? {
        if case .string(let text)? = self[name] { text } else { nil }
    }
}
