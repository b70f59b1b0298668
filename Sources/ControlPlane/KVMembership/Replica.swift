import KVCore
import KVMetadata
import KVShardMap
import KVWire

/// The role of a node in one shard. The view is the list of replicas, and its members are the in-sync ones.
///
/// ```
/// outside ──▶ joining ──▶ member: follower ⇄ taking over ──▶ primary
///    ▲───────────┴───────────┘
/// ```
/// The view decides the role. A shard's first view, and the view of a recovery, make a node a member at once.
///
/// An entry is one write in the shard's replication log. Tags such as R15 and S7 name rules of
/// docs/internals/replication.md.
struct Replica: Sendable {
    enum Role: Sendable {
        case outside(Outsider)
        case joining(Joiner)
        case member(Member)
    }

    /// The state of a node that has no replica of the shard.
    struct Outsider: Sendable {
        /// The state of the data that a node keeps after leaving the shard, until a better copy is complete (R15).
        enum KeptCopy: Equatable {
            case none
            case kept
            /// The node ran out of memory while updating the copy, so it evicts the copy and starts afresh (R13).
            case inTheWay
            /// The copy has records that the shard lacks, and is being saved as a backup (R16). If `erases` is set, the
            /// copy stems from views that the registry does not know, and is erased after the backup.
            case beingQuarantined(erases: Bool)
            /// The backup is written. The copy is not erased, because it may be the shard's only remaining one (R16).
            case wasQuarantined
            /// The copy's writes beyond the cut of this view are being saved (R16).
            case beingSaved(cut: UInt64, wereCommitted: Bool)
            /// The disk's consistent copy is being loaded for a recovery (R9).
            case beingReloaded
        }

        var copy = KeptCopy.none
        /// The view of the last cut beyond which the copy's writes are saved.
        var savedCut: UInt64 = 0
        /// Whether some of those writes were committed, and the view does not report a loss yet.
        var hasUnreportedLoss = false
        /// When the node may join again.
        var joinAt = MonotonicTime.zero

        /// Whether the disk's thread works on the copy, so that the node must not join.
        var isBusy: Bool { ![.none, .kept, .inTheWay, .wasQuarantined].contains(copy) }

        /// Whether a recovery may choose the copy now.
        var isReportable: Bool { if case .beingSaved = copy { true } else { !isBusy } }
    }

    /// The state of a joining replica, which receives new writes while it copies the older records (S8).
    struct Joiner: Sendable {
        enum Progress: Equatable {
            case waiting(until: MonotonicTime)
            /// `id` distinguishes this attempt from all others in the process.
            case copying(source: String, id: UInt64)
            /// The replica has every write that was acknowledged before it joined.
            case complete
            /// The node has no memory for the copy, so the replica leaves and retries later (R13).
            case outOfMemory
        }

        var progress = Progress.waiting(until: .zero)
        var failedAttempts = 0
        /// The failed attempts, excluding those in which the source was merely not ready.
        var faults = 0
        /// Whether the next attempt tries another member.
        var changesSource = false
    }

    struct Member: Sendable {
        let since: MonotonicTime
        var duty = Duty.follower
    }

    enum Duty: Sendable {
        case follower
        /// This node was the primary from the given view on, and its successor has not yet fetched its unreplicated
        /// entries (S7).
        case handingOver(primarySince: UInt64)
        case takingOver(Takeover)
        case primary(Primary)
    }

    /// The state of a new primary while it collects the other replicas' tails, their unreplicated entries (S7).
    struct Takeover: Sendable {
        /// The view in which this node became the first member.
        let since: UInt64
        var answered: Set<String> = []
        var asked: Set<String> = []
        var retryAt = MonotonicTime.zero
    }

    /// The state of an active primary, mostly the changes that it wants in the next view.
    struct Primary: Sendable {
        /// The view in which this node became the first member.
        let since: UInt64
        /// Whether this shard may now hand over to the primary that the shard map prefers. The coordinator allows only
        /// a few handovers at a time.
        var mayHandOver = false
        /// A number that the next view's number must exceed, or 0 if no such request was made.
        var raiseAbove: UInt64 = 0
        /// An operator has acknowledged the losses up to this view.
        var acknowledgedThrough: UInt64 = 0
        /// The `ShardView.lostRanges` that a restore has repaired.
        var repaired: [LostRange] = []
    }

    let shard: Int
    /// The newest known view (the shard's replica list), or nil if the shard never had one.
    private(set) var view: ShardView?
    /// The encoded registry entry of `view`, which heartbeats and replication requests pass on to other nodes.
    private(set) var viewEntry: HeartbeatResponse.ViewEntry?
    /// The node's count of view changes when it learned this view. Peers use it to fetch only the views that they lack.
    private(set) var change: UInt64 = 0
    private(set) var learnedAt = MonotonicTime.zero
    private(set) var role: Role
    /// The view in which this node's replica joined, or 0 if the node has no replica.
    private(set) var joined: UInt64 = 0
    private var joinedAt = MonotonicTime.zero
    /// The last backoff before rejoining the shard, in milliseconds. It doubles if the replica is soon dropped again.
    private var rejoinPause: UInt64 = 0
    private var leaseWait = LeaseWait()

    /// The member from which an unfinished copy has got its pages. It outlasts a drop.
    var lastSource: String?
    /// The recovery that this node runs while no member of the shard is reachable, or nil if there is none.
    var recovery: ShardRecovery?
    /// Whether this node has offered its copy for a recovery in this view, and so must not erase it.
    var isCandidate = false
    /// Whether this replica has seen the no-op entry of `view` committed (R18).
    var hasSeenCommit = false
    /// A recovery that needs the copy on this node's disk, with what the operator has told it. The node first writes a
    /// new view, so that no recovery counts on the inconsistent copy that it has reported (R9).
    var interruptedRecovery: ShardRecovery?

    init(shard: Int, hasCopy: Bool = false) {
        self.shard = shard
        role = .outside(Outsider(copy: hasCopy ? .kept : .none))
    }

    /// The revision of the view's entry in the registry.
    var revision: UInt64 { viewEntry?.revision ?? 0 }

    /// The other replicas.
    func others(than node: String) -> [ShardView.Replica] { view?.replicas.filter { $0.node != node } ?? [] }

    // MARK: The state of each role
    // Each of these accessors is nil in the other roles. Setting one changes the state, never the role.

    var outsider: Outsider? {
        get { if case .outside(let state) = role { state } else { nil } }
        set { if outsider != nil, let newValue { role = .outside(newValue) } }
    }

    var joiner: Joiner? {
        get { if case .joining(let state) = role { state } else { nil } }
        set { if joiner != nil, let newValue { role = .joining(newValue) } }
    }

    private(set) var member: Member? {
        get { if case .member(let state) = role { state } else { nil } }
        set { if member != nil, let newValue { role = .member(newValue) } }
    }

    var takeover: Takeover? {
        get { if case .takingOver(let state)? = member?.duty { state } else { nil } }
        set { if takeover != nil, let newValue { member?.duty = .takingOver(newValue) } }
    }

    var primary: Primary? {
        get { if case .primary(let state)? = member?.duty { state } else { nil } }
        set { if primary != nil, let newValue { member?.duty = .primary(newValue) } }
    }

    /// Whether the view names this node as the primary, even if the takeover is not complete.
    var isFirstMember: Bool { primary != nil || takeover != nil }

    /// If this replica has won a recovery and still waits for the leases of absent members to expire, when that wait
    /// ends (R7).
    func pauseEnd(_ known: ClusterState) -> MonotonicTime? {
        guard let member, let view, view.needsPause, joined == view.logStart, known.keeps(.winnerPause) else {
            return nil
        }
        let end = member.since + known.times.winnerPause
        return known.now < end ? end : nil
    }

    /// If this member still waits for the lease of a dropped replica, when that wait ends (P3).
    func leaseWaitEnd(_ known: ClusterState) -> MonotonicTime? {
        guard member != nil, let view, known.keeps(isFirstMember ? .primaryWait : .followerWait) else { return nil }
        return leaseWait.end(in: view, known)
    }

    var owesHandover: Bool { if case .handingOver? = member?.duty { true } else { false } }

    /// The node from which a joining replica is currently copying the shard.
    var source: String? { if case .copying(let source, _)? = joiner?.progress { source } else { nil } }

    /// Checks that the role is the one that the view gives to this node.
    func checkInvariants(at node: String) {
        precondition((joined == 0) == (outsider != nil), "only an outsider has not joined")
        precondition(joiner == nil || view?.joiner(node)?.joined == joined, "the view names a joining replica")
        precondition(member == nil || view?.member(node)?.joined == joined, "the view names a member")
        precondition(member == nil || isFirstMember == (view?.primary?.node == node), "S7: the first member leads")
        precondition(member == nil || recovery == nil, "R10: no member recovers its shard")
        if let source { precondition(view?.member(source) != nil, "S8: a copy comes from a member") }
    }

    /// The member from which to copy, or nil if the copy must wait. Only its last source can resume at its page (R9).
    func nextSource(_ known: ClusterState) -> String? {
        let members = view?.members.map(\.node) ?? []
        let reached = members.filter(known.links.isInContact)
        guard let lastSource, members.contains(lastSource) else {
            return reached.isEmpty ? nil : reached[shard % reached.count]
        }
        guard let index = reached.firstIndex(of: lastSource) else { return nil }
        return joiner?.changesSource == true ? reached[(index + 1) % reached.count] : lastSource
    }

    // MARK: Changes of the role

    /// Adopts a newer view, and the role that it gives to this process.
    /// - Parameter change: the node's count of view changes.
    mutating func adopt(_ next: ShardView, _ entry: HeartbeatResponse.ViewEntry, change: UInt64, _ known: ClusterState)
    {
        precondition(next.number > view?.number ?? 0, "R2: views follow each other")
        let mine = next.replica(known.node).flatMap { $0.incarnation == known.roster.incarnation ? $0 : nil }
        if joined > 0, let view { leaseWait.follow(from: view, to: next, known) }
        if joined > 0, mine?.joined != joined { end(known, rejoins: mine == nil) }
        if let mine, joined == 0 {
            joined = mine.joined
            joinedAt = known.now
            role = .joining(Joiner())
        }
        view = next
        viewEntry = entry
        learnedAt = known.now
        recovery = nil
        isCandidate = false
        self.change = change
        hasSeenCommit = false
        guard let mine, next.members.contains(mine) else {
            precondition(member == nil, "a member does not become a joining replica")
            // A source that has left the view may miss later commits, so restart the copy from a member.
            if let source, next.member(source) == nil { joiner?.progress = .waiting(until: .zero) }
            return
        }
        // The winner of a recovery needs no takeover, even if the first view that it learns of is a later one: no other
        // replica can have entries from after the recovery.
        let beginsLog = member == nil && next.hasEarlierLog && mine.joined == next.logStart
        lastSource = nil
        if member == nil { role = .member(Member(since: known.now)) }
        let duty = duty(isFirst: next.primary == mine, beginsLog: beginsLog, in: next, known)
        member?.duty = duty
    }

    /// Replaces the stored registry entry when the registry has the same view under a newer revision.
    mutating func refresh(_ entry: HeartbeatResponse.ViewEntry) { viewEntry = entry }

    private func duty(isFirst: Bool, beginsLog: Bool, in view: ShardView, _ known: ClusterState) -> Duty {
        guard isFirst else {
            return (primary?.since ?? takeover?.since).map { .handingOver(primarySince: $0) } ?? .follower
        }
        if let takeover { return .takingOver(takeover) }
        if var primary {
            primary.mayHandOver = false
            return .primary(primary)
        }
        // A new primary must collect the others' unreplicated entries before it orders writes (S7). A new or just
        // recovered shard has no such entries.
        let needsTails = view.logStart != view.number && !beginsLog && known.keeps(.gather)
        return needsTails ? .takingOver(Takeover(since: view.number)) : .primary(Primary(since: view.number))
    }

    /// Leaves the shard. The node keeps its records until a better copy is complete (R15).
    private mutating func end(_ known: ClusterState, rejoins: Bool) {
        let isOutOfMemory = joiner?.progress == .outOfMemory
        var next = Outsider(copy: isOutOfMemory ? .inTheWay : .kept)
        // Back off before rejoining if the replica left because of a failure, but not if the shard map moved it.
        if rejoins, known.roster.owners(of: shard).contains(known.node) {
            let rejoin = known.times.rejoin
            let wasSteady = member.map { known.now > $0.since + rejoin.upperBound } ?? false
            let longest = isOutOfMemory ? known.times.longestRejoin : rejoin.upperBound
            // A node that stalls now and then must get the time between its stalls.
            if !isOutOfMemory, known.now > joinedAt + known.times.settling { rejoinPause = 0 }
            rejoinPause = wasSteady ? 0 : min(longest, max(rejoin.lowerBound, 2 * rejoinPause))
            next.joinAt = known.now + rejoinPause
        }
        role = .outside(next)
        joined = 0
    }

    /// Makes this node the active primary, once it has the unreplicated entries of all other replicas (S7).
    mutating func completeTakeover() {
        guard let takeover else { preconditionFailure("only a first member becomes the primary") }
        member?.duty = .primary(Primary(since: takeover.since))
    }

    /// Records that the primary of `view` has fetched all of this replica's unreplicated entries. `view` may be older
    /// than the current view.
    mutating func completeHandover(in view: UInt64) {
        if case .handingOver(let since)? = member?.duty, view > since { member?.duty = .follower }
    }
}
