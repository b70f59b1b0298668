import KVCore
import KVRegistry
import KVSharding

/// What a node has read in the registry about the cluster's nodes: the map, the policy and the registrations. It also
/// has the processes that the operating system knows to have ended.
struct Roster: Sendable {
    /// A node as it registered.
    struct Registration: Sendable {
        let node: NodeRegistration
        /// The entry's revision.
        let incarnation: UInt64
        let learnedAt: MonotonicTime
    }

    /// This node, and its process.
    let node: String
    let process: UInt64

    /// This process's registration; 0 = it has none yet, and takes part in nothing.
    private(set) var incarnation: UInt64 = 0
    /// Another process has registered under this node's name since.
    private(set) var isReplaced = false
    private(set) var map: ShardMap?
    /// The revision of the map's entry.
    private(set) var epoch: UInt64 = 0
    /// The map's shards that one failure takes away.
    private(set) var exposures: [ShardMap.Exposure] = []
    /// Nil = the cluster follows a map file.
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
        (map, epoch, exposures) = (next, revision, next.exposures)
    }

    mutating func take(_ next: ClusterPolicy, revision: UInt64) {
        precondition(revision > policyRevision, "policies follow each other")
        (policy, policyRevision) = (next.isPlanned ? next : nil, revision)
    }

    mutating func take(_ registration: NodeRegistration, of name: String, revision: UInt64, now: MonotonicTime) {
        precondition(revision > incarnation(of: name), "incarnations grow")
        registrations[name] = Registration(node: registration, incarnation: revision, learnedAt: now)
        guard name == node else { return }
        if registration.process == process { incarnation = revision } else if incarnation > 0 { isReplaced = true }
    }

    mutating func noteEnded(_ processes: Set<UInt64>) { ended.formUnion(processes) }

    // MARK: Nodes

    /// 0 = the node has never registered.
    func incarnation(of name: String) -> UInt64 { registrations[name]?.incarnation ?? 0 }

    func hasEnded(_ process: UInt64) -> Bool { ended.contains(process) }

    func hasDisk(_ name: String) -> Bool { registrations[name]?.node.disk != nil }

    func isInMap(_ name: String) -> Bool { map?.nodes[name] != nil }

    /// The nodes that the map wants for a shard, the preferred primary first.
    func owners(of shard: Int) -> [String] { map?.members(of: shard) ?? [] }

    /// Where a node is. In a planned cluster its registration counts, so a name may move.
    func address(of name: String) -> NodeAddress? {
        let (mapped, registered) = (map?.nodes[name], registrations[name]?.node.address)
        return policy == nil ? mapped ?? registered : registered ?? mapped
    }

    // MARK: Replicas

    /// A replica at the node's newest process; nil = the node has never registered.
    func replica(at name: String, joined: UInt64) -> ShardView.Replica? {
        registrations[name].map {
            .init(node: name, incarnation: $0.incarnation, process: $0.node.process, joined: joined, disk: $0.node.disk)
        }
    }

    /// A newer process has registered for the replica's node.
    func hasRestarted(_ replica: ShardView.Replica) -> Bool { incarnation(of: replica.node) > replica.incarnation }

    /// The replica's process has ended, or has a successor.
    func isOver(_ replica: ShardView.Replica) -> Bool { hasEnded(replica.process) || hasRestarted(replica) }

    /// As far as this node knows, the replica's records are still in its memory or on its disk.
    func hasCopy(_ replica: ShardView.Replica) -> Bool {
        !isOver(replica) || replica.hasDisk && registrations[replica.node]?.node.disk == replica.disk
    }
}
