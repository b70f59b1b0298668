import KVCore
import KVRegistry
import KVSharding
import KVWire

/// Decides which replicas of a node's shards there are, what they may do, and when the views change: the protocol of
/// docs/replication.md, whose rules the comments name (`R7`).
///
/// No I/O and no clock: inputs in, actions out. Each input marks the shards that it concerns; then one loop reconciles
/// marked shards until none is left, and what they want goes out together. Inputs that come late, twice or out of order
/// are normal.
struct ReplicationCoordinator: Sendable {
    /// A node as it registered.
    struct Registration: Sendable {
        var node: NodeRegistration
        /// The entry's revision.
        var incarnation: UInt64
        var learnedAt: MonotonicTime
    }

    let node: String
    let process: UInt64
    let times: ReplicationTimes
    let startedAt: MonotonicTime
    let ablations: Ablations

    /// This process's registration; 0 = it has none yet, and takes part in nothing.
    var incarnation: UInt64 = 0
    /// Another process has registered under this node's name since.
    var isReplaced = false
    var isLeaving = false
    var leavingSince = MonotonicTime.zero
    var disk = DiskCondition()
    var map: ShardMap?
    /// The revision of the map's entry.
    var epoch: UInt64 = 0
    /// The greatest revision of all entries that this process has seen (R12).
    var registryRevision: UInt64 = 0
    var registrations: [String: Registration] = [:]
    var ended: Set<UInt64> = []
    var peers: [Peer] = []
    var peerIndex: [String: Int] = [:]
    /// The nodes that the views named at a change.
    var viewNodes: (change: UInt64, names: Set<String>) = (0, [])
    var planning = PlanningState()
    /// The map's shards that one failure takes away.
    var exposures: [ShardMap.Exposure] = []
    var replicas: [Replica]
    /// How often a shard has lost its records and gone on at this process.
    var lossCount = 0
    /// For this step: the shards that dropped this node, and those that began empty, grouped by the nodes that lost
    /// them.
    var dropped: [Int] = []
    var lost: [RecordLoss: [Int]] = [:]

    /// The number of the last change of a view.
    var changeCount: UInt64 = 0
    /// Shards to reconcile in this step.
    var marked: [Int] = []
    /// Shards that wait for a timer.
    var waiting: Set<Int> = []
    /// The last one that a tick has looked at.
    var lastWaitingShard = 0
    /// Shards whose view should change.
    var changing: Set<Int> = []
    var proposed: [(shard: Int, view: ShardView, change: RegistryChange)] = []
    var isProposing = false
    var proposeAt = MonotonicTime.zero
    var hasRegistryFailed = false
    var published: [Publication?]
    var leases: [MonotonicTime]
    /// The leases of all shards are to be renewed in this step.
    var hasNewGrants = false
    /// Shards whose leases are to be renewed in this step.
    var staleLeases: Set<Int> = []
    var copyCount = 0
    var findEndedAt = MonotonicTime.zero
    var spreadAt = MonotonicTime.zero

    /// The step's time, by the steady clock and by the wall clock.
    var now: MonotonicTime
    var wall = WallTime.zero
    var tickedAt: MonotonicTime
    /// When this process last resumed after a stall. Other nodes do not count as silent during the stall.
    var awakeAt: MonotonicTime
    var actions: [ReplicationAction] = []

    /// Copies at a time. Only two of them get more than their first page: see `Copies`.
    static let copiesMax = 16
    /// Shards that one tick looks at.
    static let waitingShardsMax = 400
    static let retryMilliseconds: UInt64 = 100

    /// - Parameters:
    ///   - process: random, greater than 0.
    ///   - copies: what the node has found on its disk, by shard.
    init(
        node: String,
        process: UInt64,
        shardCount: Int,
        times: ReplicationTimes,
        ablations: Ablations = [],
        copies: [Int: CopyOrigin] = [:],
        now: MonotonicTime
    ) {
        self.node = node
        self.process = process
        self.times = times
        self.ablations = ablations
        startedAt = now
        self.now = now
        tickedAt = now
        awakeAt = now
        replicas = (1...shardCount).map { Replica(shard: $0) }
        published = Array(repeating: nil, count: shardCount)
        leases = Array(repeating: .zero, count: shardCount)
        for (shard, copy) in copies { replicas[shard - 1].copy = copy }
    }

    mutating func step(_ input: ReplicationInput, now: MonotonicTime, wall: WallTime) -> [ReplicationAction] {
        self.now = max(self.now, now)
        self.wall = wall
        // R8: a stalled process could not hear the others. Any input may be the first after a stall.
        if self.now > tickedAt + times.pause { awakeAt = self.now }
        switch input {
        case .registry(let entries): for entry in entries { take(entry) }
        case .replaced(let result): replaced(result)
        case .tick: tick()
        case .heartbeat(let request): heartbeat(request)
        case .heartbeatEnded(let name, let sentAt, let result): heartbeatEnded(name, sentAt: sentAt, result)
        case .ended(let processes):
            ended.formUnion(processes)
            for shard in replicas.indices
            where replicas[shard].view?.replicas.contains(where: { processes.contains($0.process) }) == true {
                mark(shard + 1)
            }
        case .copied(let shard, let joined, let result): copied(shard, joined: joined, result)
        case .gathered(let shard, let view, let name, let isDone):
            gathered(shard, view: view, from: name, isDone: isDone)
        case .handedOver(let shard, let view): handedOver(shard, view: view)
        case .unanswered(let name): unanswered(name)
        case .answered(let name): answered(name)
        case .disk(let condition):
            disk = condition
            markAll()
        case .diskFailed(let shards):
            for shard in shards where replicas[shard - 1].joined > 0 && !replicas[shard - 1].hasFailedDisk {
                change(shard) { $0.hasFailedDisk = true }
                mark(shard)
            }
        case .setAside(let shard): eraseCopy(shard)
        case .raiseView(let shard, let above):
            change(shard) { $0.raiseAbove = max($0.raiseAbove, above) }
            mark(shard)
        case .leave: leave()
        case .recover(let request): recover(request)
        }
        reconcile()
        reportTogether()
        defer { actions = [] }
        return actions
    }

    // MARK: The loop

    mutating func mark(_ shard: Int) { marked.append(shard) }

    mutating func markAll() { marked += 1...replicas.count }

    mutating func markShards(of name: String) {
        for replica in replicas where replica.view?.replica(name) != nil { mark(replica.shard) }
    }

    private mutating func reconcile() {
        while !marked.isEmpty {
            let shards = Set(marked).sorted()
            marked = []
            for shard in shards { reconcile(shard) }
        }
        propose()
        // A view that was written at once has marked its shard again.
        renewLeases()
    }

    private mutating func reconcile(_ shard: Int) {
        waiting.remove(shard)
        changing.remove(shard)
        settleCopy(shard)
        noteRecoverable(shard)
        copyIfNeeded(shard)
        gatherIfNeeded(shard)
        if !replicas[shard - 1].isProposed {
            switch decide(replicas[shard - 1]) {
            case .stay: break
            case .wait: waiting.insert(shard)
            case .change: changing.insert(shard)
            }
        }
        publish(shard)
    }

    private mutating func tick() {
        tickedAt = now
        chooseCalledPeers()
        for index in peers.indices where peers[index].isCalled { look(at: index) }
        noteAbsences()
        let due = nextWaitingShards()
        marked += due
        spreadPrimaries()
        findEnded(in: due + changing)
        askForGrants()
    }

    /// Shards that wait take turns, so a tick is short however many there are. Heartbeats wait for its end.
    private mutating func nextWaitingShards() -> [Int] {
        let shards = waiting.sorted()
        let first = shards.firstIndex { $0 > lastWaitingShard } ?? 0
        let due = Array((shards[first...] + shards[..<first]).prefix(Self.waitingShardsMax))
        lastWaitingShard = due.last ?? 0
        return due
    }

    private mutating func leave() {
        (isLeaving, leavingSince) = (true, now)
        markAll()
    }

    /// Another node takes over a shard of this process: as a member, or while it copies. A node that the map wants has
    /// a moment to begin its copy.
    var isHandoverPending: Bool {
        let changedAt = replicas.reduce(leavingSince) { max($0, $1.learnedAt) }
        return replicas.contains { replica in
            guard replica.joined > 0, let view = replica.view, view.member(node) != nil else { return false }
            let wanted = now < changedAt + 2 * times.lease ? map?.members(of: replica.shard) ?? [] : []
            return (view.replicas.map(\.node) + wanted).contains(where: isStaying)
        }
    }

    /// The shards of which this process is a member, and no other one that stays.
    var lastHeldShards: [Int] {
        replicas.filter { replica in
            guard replica.joined > 0, let view = replica.view, view.member(node) != nil else { return false }
            return !view.members.map(\.node).contains(where: isStaying)
        }.map(\.shard)
    }

    private func isStaying(_ name: String) -> Bool {
        name != node && isInContact(name) && !peers[peerIndex[name]!].isLeaving
    }
}
