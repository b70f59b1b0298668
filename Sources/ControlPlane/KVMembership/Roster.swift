import KVCore
import KVMetadata
import KVPlanner
import KVRegistry
import KVShardMap

/// A node's copy of the registry's data about the cluster's nodes: the shard map, the planner's policy and the
/// registrations. It also records which processes the operating system has confirmed to have exited.
struct Roster: Sendable {
    /// A node's latest registration.
    struct Registration: Sendable {
        let node: NodeRegistration
        /// The revision of the registry entry, which grows with each restart of the node.
        let incarnation: UInt64
        let learnedAt: MonotonicTime
    }

    /// This node, and its process.
    let node: String
    let process: UInt64

    /// The revision of this process's registration. It is 0 until the process has registered and may take part in
    /// shards.
    private(set) var incarnation: UInt64 = 0
    /// Whether a newer process has registered under this node's name.
    private(set) var isReplaced = false
    private(set) var map: ShardMap?
    /// The revision of the map's entry.
    private(set) var epoch: UInt64 = 0
    /// The shards that would lose all replicas if one host or zone failed.
    private(set) var exposures: [ShardMap.Exposure] = []
    /// For each node, with how many others the map lets it share a shard.
    private(set) var partnerCounts: [String: Int] = [:]
    /// The planner's policy, or nil if the cluster follows a map file.
    private(set) var policy: ClusterPolicy?
    private(set) var policyRevision: UInt64 = 0
    private(set) var registrations: [String: Registration] = [:]
    private var ended: Set<UInt64> = []

    init(node: String, process: UInt64) {
        precondition(process > 0, "0 stands for no process")
        self.node = node
        self.process = process
    }

    // MARK: Learning

    mutating func take(_ next: ShardMap, revision: UInt64) {
        precondition(revision > epoch, "maps follow each other")
        map = next
        epoch = revision
        exposures = next.exposures
        var sharing: [String: Set<String>] = [:]
        for members in Set((1...next.numShards).map(next.members(of:))) {
            for name in members { sharing[name, default: []].formUnion(members) }
        }
        partnerCounts = sharing.mapValues { $0.count - 1 }
    }

    mutating func take(_ next: ClusterPolicy, revision: UInt64) {
        precondition(revision > policyRevision, "policies follow each other")
        policy = next.isPlanned ? next : nil
        policyRevision = revision
    }

    mutating func take(_ registration: NodeRegistration, of name: String, revision: UInt64, now: MonotonicTime) {
        precondition(revision > incarnation(of: name), "incarnations grow")
        registrations[name] = Registration(node: registration, incarnation: revision, learnedAt: now)
        guard name == node else { return }
        if registration.process == process { incarnation = revision } else if incarnation > 0 { isReplaced = true }
    }

    mutating func noteEnded(_ processes: Set<UInt64>) { ended.formUnion(processes) }

    // MARK: Nodes

    /// Returns the revision of a node's latest registration, or 0 if it has never registered.
    func incarnation(of name: String) -> UInt64 { registrations[name]?.incarnation ?? 0 }

    /// Whether the operating system has confirmed the process's exit. Unlike `hasExitedOrRestarted`, this proves that
    /// it serves no more reads, so its lease need not be waited out.
    func hasExited(_ process: UInt64) -> Bool { ended.contains(process) }

    func hasDisk(_ name: String) -> Bool { registrations[name]?.node.disk != nil }

    func isInMap(_ name: String) -> Bool { map?.nodes[name] != nil }

    /// The nodes that the map assigns to a shard, the preferred primary first.
    func owners(of shard: Int) -> [String] { map?.members(of: shard) ?? [] }

    /// Returns a node's address. In a planned cluster the registration takes precedence over the map, so a node can
    /// change its address.
    func address(of name: String) -> NodeAddress? {
        let mapped = map?.nodes[name]
        let registered = registrations[name]?.node.address
        return policy == nil ? mapped ?? registered : registered ?? mapped
    }

    // MARK: Replicas

    /// Returns a replica that names the node's most recently registered process, or nil if it has never registered.
    func replica(at name: String, joined: UInt64) -> ShardView.Replica? {
        registrations[name].map {
            .init(node: name, incarnation: $0.incarnation, process: $0.node.process, joined: joined, disk: $0.node.disk)
        }
    }

    /// Whether a newer process has registered for the replica's node. The old process may still be running.
    func hasRestarted(_ replica: ShardView.Replica) -> Bool { incarnation(of: replica.node) > replica.incarnation }

    /// Whether the replica's process has exited, or its node has restarted.
    func hasExitedOrRestarted(_ replica: ShardView.Replica) -> Bool {
        hasExited(replica.process) || hasRestarted(replica)
    }

    /// Whether the replica's records are still in its memory or on its disk, as far as this node knows.
    func hasCopy(_ replica: ShardView.Replica) -> Bool {
        !hasExitedOrRestarted(replica) || replica.hasDisk && registrations[replica.node]?.node.disk == replica.disk
    }
}
