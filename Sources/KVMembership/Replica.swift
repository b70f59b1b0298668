import KVCore
import KVSharding
import KVWire

/// What a node knows of one shard, and the role that it has in it.
///
/// ```
/// outside ──▶ joining ──▶ member: follower ⇄ taking over ──▶ primary
///    ▲───────────┴───────────┘
/// ```
/// The view decides the role. A shard's first view, and the view of a recovery, make a node a member at once.
struct Replica: Sendable {
    enum Role: Sendable {
        case outside(Outsider)
        case joining(Joiner)
        case member(Member)
    }

    /// The node has no replica.
    struct Outsider: Sendable {
        /// The state of the records that the node keeps without a replica (R15).
        enum KeptCopy: Equatable {
            case none
            case kept
            /// R13: the node's memory did not suffice to bring the copy up to date.
            case inTheWay
            /// R16. A copy of another history of the registry is erased afterwards.
            case beingSetAside(erases: Bool)
            /// R16: it may still be the shard's last copy, so it stays until it has caught up.
            case wasSetAside
        }

        var copy = KeptCopy.none
        /// When it may join again.
        var joinAt = MonotonicTime.zero

        var isSettingAside: Bool { if case .beingSetAside = copy { true } else { false } }
    }

    /// The replica gets the stream, and copies the rest (S8).
    struct Joiner: Sendable {
        enum Progress: Equatable {
            case waiting(until: MonotonicTime)
            /// - id: tells this attempt from all others of the process.
            case copying(source: String, id: UInt64)
            /// It has everything that was acknowledged before it joined.
            case complete
            /// R13: it has no memory for the copy, and leaves.
            case outOfMemory
        }

        var progress = Progress.waiting(until: .zero)
        var failedAttempts = 0
        /// Those of them for which the source was ready.
        var faults = 0
    }

    struct Member: Sendable {
        let since: MonotonicTime
        var duty = Duty.follower
        /// Since when the present view has had a down link inside; nil = it has none.
        var splitSince: MonotonicTime?
    }

    enum Duty: Sendable {
        case follower
        /// It was the primary from this view on, and the next primary has not asked for its tail yet (S7).
        case handingOver(primarySince: UInt64)
        case takingOver(Takeover)
        case primary(Primary)
    }

    /// A new primary collects the tails of the other replicas (S7).
    struct Takeover: Sendable {
        /// The view in which it became the first member.
        let since: UInt64
        var answered: Set<String> = []
        var asked: Set<String> = []
        var retryAt = MonotonicTime.zero
    }

    /// What a primary wants of the next view.
    struct Primary: Sendable {
        /// R18: how far it has come, in this view, in making all writes durable.
        enum Raise: Equatable {
            case none
            /// New writes are durable, and all replicas are to flush the earlier ones.
            case due(MonotonicTime)
            case flushing
            case flushed
        }

        /// The view in which it became the first member.
        let since: UInt64
        /// It is this shard's turn to go to the primary that the map prefers.
        var mayHandOver = false
        /// The next view needs a greater number than this.
        var raiseAbove: UInt64 = 0
        /// An operator has acknowledged the losses up to this view.
        var acknowledgedThrough: UInt64 = 0
        var raise = Raise.none
        /// When a write last named a level below `durable`.
        var loweredAt: MonotonicTime?
    }

    let shard: Int
    /// The newest view that is known; nil = the shard never had one.
    private(set) var view: ShardView?
    /// That view as the registry has it. Heartbeats and Stores pass these bytes on.
    private(set) var viewEntry: HeartbeatResponse.ViewEntry?
    /// Counts the node's changes of views; other nodes ask for those that they lack.
    private(set) var change: UInt64 = 0
    private(set) var learnedAt = MonotonicTime.zero
    private(set) var role: Role
    /// The view in which this node's replica joined; 0 = it has none.
    private(set) var joined: UInt64 = 0
    /// The replica's disk has failed a durable write, so it leaves as soon as it may (R17).
    private(set) var hasFailedDisk = false
    /// How long the node waited before it last joined again.
    private var rejoinPause: UInt64 = 0

    /// Nil = some member is in reach.
    var recovery: ShardRecovery?
    /// This node has told another one its position in this view, so it must not erase its copy.
    var isCandidate = false

    init(shard: Int, hasCopy: Bool = false) {
        self.shard = shard
        role = .outside(Outsider(copy: hasCopy ? .kept : .none))
    }

    /// The revision of the view's entry in the registry.
    var revision: UInt64 { viewEntry?.revision ?? 0 }

    /// The other replicas.
    func others(than node: String) -> [ShardView.Replica] { view?.replicas.filter { $0.node != node } ?? [] }

    // MARK: The state of each role
    // Each is nil in the other roles. Setting one changes the state, never the role.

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

    /// It is the view's primary, ready or not.
    var isFirstMember: Bool { primary != nil || takeover != nil }

    var owesHandover: Bool { if case .handingOver? = member?.duty { true } else { false } }

    /// The node from which it copies now.
    var source: String? { if case .copying(let source, _)? = joiner?.progress { source } else { nil } }

    // MARK: Changes of the role

    /// Takes on a newer view, and the role that it gives to this process.
    /// - Parameter change: the node's count of view changes.
    mutating func adopt(_ next: ShardView, _ entry: HeartbeatResponse.ViewEntry, change: UInt64, _ known: Knowledge) {
        precondition(next.number > view?.number ?? 0, "R2: views follow each other")
        let mine = next.replica(known.node).flatMap { $0.incarnation == known.roster.incarnation ? $0 : nil }
        if joined > 0, mine?.joined != joined { end(known, rejoins: mine == nil) }
        if let mine, joined == 0 { (joined, role) = (mine.joined, .joining(Joiner())) }
        (view, viewEntry, learnedAt, recovery, isCandidate) = (next, entry, known.now, nil, false)
        self.change = change
        guard let mine, next.members.contains(mine) else {
            precondition(member == nil, "a member does not become a joining replica")
            // The source may lack what is committed from now on, so the copy begins again at a member.
            if let source, next.member(source) == nil { joiner?.progress = .waiting(until: .zero) }
            return
        }
        // The winner of a recovery may hear of a later view first. Nobody else can have an entry of its stream.
        let beginsStream = member == nil && next.hasEarlierStream && mine.joined == next.streamStart
        if member == nil { role = .member(Member(since: known.now)) }
        let duty = duty(isFirst: next.primary == mine, beginsStream: beginsStream, in: next, known)
        member?.duty = duty
        member?.splitSince = nil
    }

    mutating func noteSplit(_ isSplit: Bool, now: MonotonicTime) {
        let since = isSplit ? member?.splitSince ?? now : nil
        member?.splitSince = since
    }

    /// The registry has the same view under a newer revision.
    mutating func refresh(_ entry: HeartbeatResponse.ViewEntry) { viewEntry = entry }

    private func duty(isFirst: Bool, beginsStream: Bool, in view: ShardView, _ known: Knowledge) -> Duty {
        guard isFirst else {
            return (primary?.since ?? takeover?.since).map { .handingOver(primarySince: $0) } ?? .follower
        }
        if let takeover { return .takingOver(takeover) }
        if var primary {
            (primary.mayHandOver, primary.raise) = (false, .none)
            return .primary(primary)
        }
        // S7: a new primary orders nothing before it has the tails of the others. A new stream has none.
        let needsTails = view.streamStart != view.number && !beginsStream && known.keeps(.gather)
        return needsTails ? .takingOver(Takeover(since: view.number)) : .primary(Primary(since: view.number))
    }

    /// The replica ends, and the node keeps its records (R15).
    private mutating func end(_ known: Knowledge, rejoins: Bool) {
        let isOutOfMemory = joiner?.progress == .outOfMemory
        var next = Outsider(copy: isOutOfMemory ? .inTheWay : .kept)
        // A replica that failed pauses before it joins again. One that the map has moved does not.
        if rejoins, known.roster.owners(of: shard).contains(known.node) {
            let rejoin = known.times.rejoin
            let wasSteady = member.map { known.now > $0.since + rejoin.upperBound } ?? false
            let longest = isOutOfMemory ? known.times.longestRejoin : rejoin.upperBound
            rejoinPause = wasSteady ? 0 : min(longest, max(rejoin.lowerBound, 2 * rejoinPause))
            next.joinAt = known.now + rejoinPause
        }
        (role, joined, hasFailedDisk) = (.outside(next), 0, false)
    }

    /// S7: it has the tails of all other replicas.
    mutating func completeTakeover() {
        guard let takeover else { preconditionFailure("only a first member becomes the primary") }
        member?.duty = .primary(Primary(since: takeover.since))
    }

    /// The primary of that view has all of this replica's tail. This node may know only a later view.
    mutating func completeHandover(in view: UInt64) {
        if case .handingOver(let since)? = member?.duty, view > since { member?.duty = .follower }
    }

    /// - Returns: whether that is news.
    mutating func noteFailedDisk() -> Bool { joined > 0 && !exchange(&hasFailedDisk, with: true) }
}
