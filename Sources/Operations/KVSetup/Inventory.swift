package import KVOperations

/// The hosts of a cluster that `shardkv setup` manages, and the changes that are not installed yet.
package struct Inventory: Codable, Equatable {
    /// A host as given on the command line: `HOST` or `HOST=ZONE`.
    package struct Place {
        package let address: HostName
        package var zone: String?

        package init(_ text: String) throws {
            let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            address = try HostName.parse(parts[0].lowercased())
            zone = parts.dropFirst().first
            guard let zone else { return }
            guard (1...63).contains(zone.count), zone.allSatisfy({ $0.isLetter || $0.isNumber || "-_.".contains($0) })
            else {
                throw CommandFailure(
                    "a zone name must consist of 1 to 63 letters, digits, dots, hyphens and underscores"
                )
            }
        }
    }

    package struct Host: Codable, Equatable {
        package let node: String
        package let address: HostName
        package var zone: String?
        /// The number of the host's etcd member, or nil if it runs none. Each new member gets a higher number.
        var member: Int?

        package var memberName: String? { member.map { "e\($0)" } }
        var peerURL: String { "https://\(address.at(Port.etcdPeer))" }
        package var label: String { "\(node) (\(address))" }
    }

    /// The ports of each host. etcd does not use its default ports, so that it can run beside another etcd.
    enum Port {
        static let native = 9000
        static let admin = 9100
        static let grpc = 9101
        static let redis = 9102
        static let redisCluster = 9103
        static let etcdClient = 9379
        static let etcdPeer = 9380
    }

    let shards: Int
    /// Further names in each node's certificate, such as that of a load balancer.
    package var sharedNames: [HostName]
    package private(set) var hosts: [Host]
    /// Hosts that were replaced or removed, until their nodes and etcd members have left the cluster.
    var retired: [Host] = []
    /// The etcd members up to this number have started. It is 0 if the cluster is not bootstrapped yet.
    var startedMembers = 0
    /// It is nil if no backups are scheduled.
    package var backups: BackupSchedule?
    /// The replacement of the CAs and the secret that is under way.
    package var rotation: Rotation?
    /// The number of the newest node. Numbers are never reused, so a retired host that comes back cannot be mistaken
    /// for a new node.
    private var lastNode: Int
    /// The number of the last founding member, if etcd was founded anew.
    private(set) var lastFounder: Int?
    /// Set while a new etcd has yet to be installed.
    var hasNewEtcd: Bool?

    /// Creates the inventory of a new cluster, and spreads etcd's members over the zones.
    package init(_ places: [Place], memberCount: Int, shards: Int, sharedNames: [HostName]) throws(CommandFailure) {
        guard places.count >= memberCount else {
            throw CommandFailure("name at least \(memberCount) hosts, one for each member of etcd")
        }
        self.shards = shards
        self.sharedNames = sharedNames
        hosts = []
        lastNode = 0
        for place in places { try add(place) }
        let ranks = places.indices.map { index in places[..<index].count { $0.zone == places[index].zone } }
        let chosen = places.indices.sorted { (ranks[$0], $0) < (ranks[$1], $1) }.prefix(memberCount)
        for (number, index) in zip(1..., chosen.sorted()) { hosts[index].member = number }
    }

    var isBootstrapped: Bool { startedMembers > 0 }

    /// The hosts that run etcd, the oldest member first.
    var members: [Host] { hosts.filter { $0.member != nil }.sorted { $0.member! < $1.member! } }

    /// The hosts whose members have yet to join a running etcd.
    var joiners: [Host] { isBootstrapped ? members.filter { $0.member! > startedMembers } : [] }

    var registry: String {
        "etcd://" + members.map { $0.address.at(Port.etcdClient) }.sorted().joined(separator: ",")
    }

    var url: String { "shardkv://" + hosts.map { $0.address.at(Port.native) }.joined(separator: ",") }

    /// Whether a name has the form reserved for nodes: n1, n2, and so on.
    static func isNodeName(_ name: String) -> Bool { name.lowercased().first == "n" && UInt(name.dropFirst()) != nil }

    package mutating func add(_ place: Place) throws(CommandFailure) {
        if let other = hosts.first(where: { $0.address == place.address }) {
            throw CommandFailure("\(place.address) is already the host of \(other.node)")
        }
        if let other = retired.first(where: { $0.address == place.address }) {
            throw CommandFailure("\(other.label) has not left the cluster yet: run shardkv setup install FOLDER first")
        }
        if let first = hosts.first, (first.zone == nil) != (place.zone == nil) {
            throw CommandFailure(
                "either all hosts or none must have a zone (HOST=ZONE): compare \(first.address) and \(place.address)"
            )
        }
        lastNode += 1
        hosts.append(Host(node: "n\(lastNode)", address: place.address, zone: place.zone))
    }

    /// Replaces a host. The new host inherits the zone, and gets a new etcd member if the old host had one. At the same
    /// address it also keeps the node's name.
    package mutating func replace(_ name: String, by place: Place) throws(CommandFailure) {
        guard isBootstrapped else {
            throw CommandFailure("the cluster was never installed: run shardkv setup create NEW_FOLDER HOST... instead")
        }
        let index = try index(of: name)
        let old = hosts[index]
        var place = place
        place.zone = place.zone ?? old.zone
        let member = old.member.map { _ in hosts.compactMap(\.member).max()! + 1 }
        if place.address == old.address {
            hosts[index].zone = place.zone
            hosts[index].member = member
        } else {
            try add(place)
            hosts[hosts.count - 1].member = member
            hosts.remove(at: index)
        }
        retire(old)
    }

    private mutating func retire(_ host: Host) {
        retired.append(host)
        rotation?.departedHosts.append(host.label)
    }

    /// Replaces all members of etcd at once. The new ones found an empty etcd on the same hosts.
    package mutating func replaceEtcd() throws(CommandFailure) {
        guard isBootstrapped else { throw CommandFailure("the cluster was never installed, so it has no etcd yet") }
        var number = hosts.compactMap(\.member).max()!
        for index in hosts.indices where hosts[index].member != nil {
            number += 1
            hosts[index].member = number
        }
        startedMembers = number
        lastFounder = number
        hasNewEtcd = true
    }

    package mutating func remove(_ name: String) throws(CommandFailure) {
        let index = try index(of: name)
        guard hosts[index].member == nil else {
            throw CommandFailure(
                "\(hosts[index].label) runs a member of etcd: use shardkv setup replace FOLDER \(hosts[index].node) NEW"
            )
        }
        retire(hosts.remove(at: index))
    }

    /// - Parameter name: a host's address, or else its node's name.
    package func index(of name: String) throws(CommandFailure) -> Int {
        let found = hosts.indices.filter { hosts[$0].address.rawValue == name || hosts[$0].node == name }
        if let index = found.first(where: { hosts[$0].node != name }) ?? found.first { return index }
        throw CommandFailure("there is no host \(name); the hosts are \(hosts.map(\.label).joined(separator: ", "))")
    }
}
