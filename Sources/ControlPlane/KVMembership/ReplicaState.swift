package import KVCore
package import KVMetadata
import KVShardMap
package import KVWire

/// The flags that decide which requests a replica may serve.
package struct ReplicaRole: Hashable, Sendable {
    /// Whether the replica is in sync, which means that it has every acknowledged write.
    package var isMember: Bool
    /// Whether the replica orders the shard's writes: it is the first member, has collected the entries of all other
    /// replicas, and waits for no lease.
    package var isPrimary: Bool
    /// Whether another member of the shard has no memory left.
    package var isFull: Bool
    /// Bit N is set if Redis database N has reached its memory limit at another member of the shard.
    package var fullDatabases: UInt16
    /// Whether a commit needs a disk that is nearly full (R17).
    package var lacksDiskRoom = false

    package init(isMember: Bool = false, isPrimary: Bool = false, isFull: Bool = false, fullDatabases: UInt16 = 0) {
        self.fullDatabases = fullDatabases
        self.isMember = isMember
        self.isPrimary = isPrimary
        self.isFull = isFull
    }
}

/// The membership state of one shard, which the coordinator publishes to the node's request path.
///
/// Members are the shard's in-sync replicas, and entries are the writes in its replication log. Tags such as R17 name
/// rules of docs/internals/replication.md.
package struct ReplicaState: Sendable, Equatable {
    package var role = ReplicaRole()
    /// The number of the shard's view (its current replica list), or 0 if this node has no replica.
    package var view: UInt64 = 0
    /// The view's encoded registry entry.
    package var viewEntry: HeartbeatResponse.ViewEntry?
    /// The number of the view in which this node's replica joined.
    package var joined: UInt64 = 0
    /// The number of the view in which the shard's replication log began, at its creation or its last recovery. No
    /// replica has an older entry.
    package var logStart: UInt64 = 0
    /// Whether the shard has been recovered, which loses the call ids that deduplicate retries of earlier writes.
    package var hasEarlierLog = false
    /// Whether the copy from which the shard was recovered may lack earlier writes.
    package var isAfterGap = true
    /// Whether the view names this node as the primary, even if the takeover is not complete.
    package var isFirstMember = false
    /// Until when the replica takes no entries, because a dropped replica may still hold a lease (P3).
    package var leaseWaitEnd = MonotonicTime.zero
    /// Whether the node has no replica, but may get one: it has not read the shard map yet, the map assigns the shard
    /// to it, or it had a replica before it restarted. Such a node must not tell clients that the shard belongs
    /// elsewhere.
    package var isWaiting = false
    /// Why the shard takes no writes now, or nil if it has enough members.
    package var tooFewMembers: String?
    /// The other replicas' nodes.
    package var others: [String] = []
    /// How many members must flush an entry for its commit, or 0 if the view is not durable (S3).
    package var flushQuorum = 0
    /// Why too few of the members' disks work for a commit, or nil if enough of them do (R17).
    package var lackOfDisks: String?
    /// The replicas and addresses to which clients are redirected.
    package var redirect: View
    /// Whether the shard has no keys, because the map gives it to no node and its last members have let it go.
    package var isUnassigned = false

    package init(redirect: View) { self.redirect = redirect }

    /// Derives the state to publish from the node's role in the shard.
    /// - Parameter isBeingDropped: whether this node has proposed a view without its own replica, and awaits the
    ///   outcome.
    init(_ replica: Replica, _ known: ClusterState, isBeingDropped: Bool) {
        redirect = replica.clientView(known.roster)
        guard replica.joined > 0, let shardView = replica.view else {
            let hasMembers = replica.view?.members.isEmpty == false
            isUnassigned = !hasMembers && known.roster.map?.members(of: replica.shard).isEmpty == true
            isWaiting = known.roster.map == nil || known.wants(replica.shard) || replica.view?.member(known.node) != nil
            return
        }
        let others = replica.others(than: known.node).map(\.node)
        leaseWaitEnd = replica.leaseWaitEnd(known) ?? .zero
        // A stored view that is not durable must be raised before its primary accepts writes (R18).
        let isLowered = known.isDurable && !shardView.isDurable
        let isHeldBack = isBeingDropped || isLowered || leaseWaitEnd != .zero || replica.pauseEnd(known) != nil
        let needingRoom = known.keeps(.makingRoom) ? shardView.members : shardView.replicas
        role = ReplicaRole(
            isMember: replica.member != nil,
            isPrimary: replica.primary != nil && !isHeldBack,
            isFull: needingRoom.contains { $0.node != known.node && !known.links.condition(of: $0.node).hasRoom },
            fullDatabases: shardView.members.reduce(0) { mask, member in
                member.node == known.node ? mask : mask | known.links.condition(of: member.node).fullDatabases
            }
        )
        role.lacksDiskRoom = known.lacksDiskRoom(in: shardView)
        view = shardView.number
        viewEntry = replica.viewEntry
        joined = replica.joined
        logStart = shardView.logStart
        hasEarlierLog = shardView.hasEarlierLog
        isAfterGap = shardView.gaps.contains { $0.view >= shardView.logStart }
        isFirstMember = replica.isFirstMember
        tooFewMembers = shardView.tooFewMembersText.map { "shard \(replica.shard): \($0)" }
        self.others = others
        flushQuorum = shardView.flushQuorum
        let failed = known.disksThatBlock(shardView)
        if !failed.isEmpty {
            lackOfDisks =
                "shard \(replica.shard) cannot accept durable writes, because the disk is full, failing or missing on "
                + "\(failed.listed): see shardkv status"
        }
    }
}

extension Replica {
    /// Returns the shard's replicas with their addresses, in the form that clients receive.
    func clientView(_ roster: Roster) -> View {
        func member(_ name: String, _ incarnation: UInt64) -> View.Member {
            let address = roster.address(of: name)
            return View.Member(
                node: name,
                address: address?.host ?? "",
                port: UInt16(clamping: address?.port ?? 0),
                incarnation: incarnation
            )
        }
        guard let view, !view.members.isEmpty else {
            return View(shard: shard, number: 0, members: roster.owners(of: shard).map { member($0, 0) })
        }
        return View(
            shard: shard,
            number: view.number,
            members: view.members.map { member($0.node, $0.incarnation) },
            joining: view.joining.map { member($0.node, $0.incarnation) }
        )
    }
}

extension ShardView {
    /// The message that explains why writes are refused, or nil if the view has enough members.
    var tooFewMembersText: String? {
        hasTooFewMembers
            ? "writes are refused, because they need \(minMembers) in-sync replicas, and the shard has \(members.count)"
            : nil
    }
}
