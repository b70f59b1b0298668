import KVCore
import KVMetadata

/// A node's current copy of the cluster state, apart from the state of its shards. The decisions on a shard's next view
/// (its replica list) and on its recovery depend only on this value and that shard.
struct ClusterState: Sendable {
    let times: ReplicationTimes
    let disabled: Ablations

    var roster: Roster
    var links: LinkMonitor
    var partitions: PartitionResolver
    var grants: LeaseGrants
    var registry: RegistryContact
    var wall = WallTime.zero
    /// The earliest time that may be the right one, which one clock that is ahead does not affect.
    var earliestWall = WallTime.zero
    var disk = DiskCondition.good
    var isDiskNearlyFull = false
    /// Whether the cluster is durable. It stays the same for the life of the process.
    var isDurable = false
    /// The period from the start of this process's shutdown to its exit deadline, or nil if it is not shutting down.
    var drain: ClosedRange<MonotonicTime>?
    var capacity = LinkMonitor.Capacity()

    init(node: String, process: UInt64, times: ReplicationTimes, disabled: Ablations = [], now: MonotonicTime) {
        self.times = times
        self.disabled = disabled
        roster = Roster(node: node, process: process)
        links = LinkMonitor(times: times, disabled: disabled, now: now)
        partitions = PartitionResolver(node: node)
        grants = LeaseGrants(disabled: disabled)
        registry = RegistryContact(times: times)
    }

    var node: String { roster.node }
    var now: MonotonicTime { links.now }
    var isLeaving: Bool { drain != nil }
    var isPlannerPaused: Bool { wall.milliseconds < roster.policy?.pausedUntilMilliseconds ?? 0 }

    /// Returns the number for a view that follows the one with `number`. It is never behind the clock.
    func viewNumber(after number: UInt64) -> UInt64 {
        max(number + 1, ShardView.leastNumber(wallMilliseconds: earliestWall.milliseconds))
    }

    /// Whether the protocol rule is enabled. It is always true outside mutation tests.
    func keeps(_ rule: Ablation) -> Bool { !disabled.contains(rule) }

    /// Whether the named node is this node, or has answered heartbeats recently.
    func reaches(_ name: String) -> Bool { name == node || links.isInContact(name) }

    /// Whether the named node is a peer that has answered recently and is not shutting down.
    func isStaying(_ name: String) -> Bool { links.isInContact(name) && !links.condition(of: name).isLeaving }

    /// Whether this process is shutting down and is still unsure that some peer is alive: the peer has neither timed
    /// out nor answered a heartbeat sent since the shutdown began.
    var awaitsAnswers: Bool {
        guard let drain else { return false }
        return links.calledNodes.contains { links.isInContact($0) && !links.hasAnswered($0, since: drain.lowerBound) }
    }

    func capacity(of name: String) -> LinkMonitor.Capacity { name == node ? capacity : links.capacity(of: name) }

    /// Whether one of the view's members is close to its memory limit, so that a new replica may be too.
    /// - Parameter percent: a lower share of that limit that counts too.
    func areMembersNearlyFull(in view: ShardView, orAbove percent: Int = 100) -> Bool {
        view.members.contains { $0.node != node && links.capacity(of: $0.node).memoryPercent >= min(95, percent) }
    }

    /// Whether the shard map assigns the shard to this node, and this process is not shutting down.
    func wants(_ shard: Int) -> Bool { !isLeaving && roster.owners(of: shard).contains(node) }

    /// Whether the named node's disk has failed (rule R17 of docs/internals/replication.md).
    func diskFails(at name: String) -> Bool {
        name == node ? disk == .failed : links.condition(of: name).diskFails
    }

    /// Whether a commit in the view needs a disk that is nearly full (R17).
    func lacksDiskRoom(in view: ShardView) -> Bool {
        let withRoom = view.members.map(\.node).count { name in
            let isNearlyFull = name == node ? isDiskNearlyFull : links.condition(of: name).isDiskNearlyFull
            return !isNearlyFull && !diskFails(at: name)
        }
        return withRoom < min(view.flushQuorum, view.members.count)
    }

    /// Returns the members whose disks have failed or are missing, if the others are too few for a commit in the view.
    func disksThatBlock(_ view: ShardView) -> [String] {
        let failed = view.members.filter { !$0.hasDisk || diskFails(at: $0.node) }.map(\.node)
        return view.members.count - failed.count < view.flushQuorum ? failed : []
    }
}
