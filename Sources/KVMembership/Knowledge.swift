import KVCore
import KVSharding

/// All that a node knows at one moment, apart from its shards. The rules for the next view and for a recovery are
/// functions of this and of one shard.
struct Knowledge: Sendable {
    let times: ReplicationTimes
    let disabled: Set<MembershipRule>

    var roster: Roster
    var links: LinkMonitor
    var grants: Grants
    var registry: RegistryContact
    var wall = WallTime.zero
    var disk = DiskCondition()
    /// The cluster's durability level is `durable`.
    var isDurable = false
    /// From when this process began to shut down until it ends at the latest; nil = it has not begun.
    var drain: ClosedRange<MonotonicTime>?
    var capacity = LinkMonitor.Capacity()

    init(node: String, process: UInt64, times: ReplicationTimes, disabled: Set<MembershipRule> = [], now: MonotonicTime)
    {
        self.times = times
        self.disabled = disabled
        roster = Roster(node: node, process: process)
        links = LinkMonitor(times: times, disabled: disabled, now: now)
        grants = Grants(times: times)
        registry = RegistryContact(times: times)
    }

    var node: String { roster.node }
    var now: MonotonicTime { links.now }
    var isLeaving: Bool { drain != nil }
    var isPlannerPaused: Bool { wall.milliseconds < roster.policy?.pausedUntilMilliseconds ?? 0 }

    func keeps(_ rule: MembershipRule) -> Bool { disabled.isEmpty || !disabled.contains(rule) }

    /// It is this node, or has answered lately.
    func reaches(_ name: String) -> Bool { name == node || links.isInContact(name) }

    /// It is another node that has answered lately, and is not about to end.
    func isStaying(_ name: String) -> Bool { links.isInContact(name) && !links.condition(of: name).isLeaving }

    /// This process is about to end, and some node has neither answered since then nor fallen silent. It may be dead.
    var awaitsAnswers: Bool {
        guard let drain else { return false }
        return links.calledNodes.contains { links.isInContact($0) && !links.hasAnswered($0, since: drain.lowerBound) }
    }

    func capacity(of name: String) -> LinkMonitor.Capacity { name == node ? capacity : links.capacity(of: name) }

    /// The map wants the shard at this node, and the process is not about to end.
    func wants(_ shard: Int) -> Bool { !isLeaving && roster.owners(of: shard).contains(node) }

    /// R17: the shard takes durable writes without this node's replica.
    func mayLeaveForDisk(_ name: String, _ view: ShardView) -> Bool {
        guard roster.hasDisk(name), keeps(.failedDisk) else { return false }
        if view.joiner(name) != nil { return true }
        let good = view.members.count { member in
            let isBehind = member.node == node ? disk.isBehind : links.condition(of: member.node).isDiskBehind
            return member.node != name && member.hasDisk && !isBehind
        }
        return good >= max(1, view.minMembers)
    }
}
