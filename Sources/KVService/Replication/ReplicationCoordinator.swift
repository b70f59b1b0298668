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
    }

    let node: String
    let process: UInt64
    let times: ReplicationTimes
    let startedAt: UInt64
    let ablations: Set<Ablation>

    /// This process's registration; 0 = it has none yet, and takes part in nothing.
    private(set) var incarnation: UInt64 = 0
    /// Another process has registered under this node's name since.
    private(set) var isReplaced = false
    private(set) var isLeaving = false
    private(set) var map: ShardMap?
    /// The revision of the map's entry.
    private(set) var epoch: UInt64 = 0
    private(set) var registrations: [String: Registration] = [:]
    var ended: Set<UInt64> = []
    var peers: [Peer] = []
    var peerIndex: [String: Int] = [:]
    var replicas: [Replica]
    var losses: [Loss] = []
    /// Shards of this step that the others went on with alone, and those that began empty by who had lost them.
    private var dropped: [Int] = []
    private var lost: [RecordLoss: [Int]] = [:]

    /// The number of the last change of a view.
    private(set) var changeCount: UInt64 = 0
    /// Shards to reconcile in this step.
    private var marked: [Int] = []
    /// Shards for which only time has to pass.
    private var waiting: Set<Int> = []
    /// Shards whose view should change.
    private var changing: Set<Int> = []
    private var proposed: [(shard: Int, view: ShardView)] = []
    private var isProposing = false
    private var proposeAt: UInt64 = 0
    private var hasRegistryFailed = false
    private var published: [Publication?]
    private var leases: [UInt64]
    private var hasNewGrants = false
    private var copyCount = 0
    private var findEndedAt: UInt64 = 0

    /// The step's time, by the steady clock and by the wall clock.
    private(set) var now: UInt64
    private(set) var wall: UInt64 = 0
    private var tickedAt: UInt64
    /// When this process last went on after it had stood still: nobody was silent meanwhile but itself.
    private(set) var awakeAt: UInt64
    var actions: [ReplicationAction] = []

    /// Copies at a time.
    private static let copiesMax = 16
    private static let retryMilliseconds: UInt64 = 100

    /// - Parameter process: random, greater than 0.
    init(
        node: String,
        process: UInt64,
        shardCount: Int,
        times: ReplicationTimes,
        ablations: Set<Ablation> = [],
        now: UInt64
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
        leases = Array(repeating: 0, count: shardCount)
    }

    mutating func step(_ input: ReplicationInput, now: UInt64, wall: UInt64) -> [ReplicationAction] {
        self.now = max(self.now, now)
        self.wall = wall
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

    private mutating func markAll() { marked += 1...replicas.count }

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
        forgetDiskIfPossible(shard)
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
        // R8: a process that was itself held up, by a busy machine or a suspended one, has not given the others a
        // chance.
        if now > tickedAt + times.heartbeat { awakeAt = now }
        tickedAt = now
        for index in peers.indices { look(at: index) }
        for shard in waiting { mark(shard) }
        findEnded()
        askForGrants()
    }

    private mutating func leave() {
        isLeaving = true
        markAll()
    }

    /// This process holds records that others can take over, or reads that they wait for.
    var isHandoverPending: Bool {
        replicas.contains { replica in
            guard replica.joined > 0, let view = replica.view, view.member(node) != nil else { return false }
            let successors = view.replicas.map(\.node) + (map?.members(of: replica.shard) ?? [])
            return successors.contains { $0 != node && isInContact($0) }
        }
    }

    // MARK: The registry

    private mutating func take(_ entry: RegistryEntry) {
        let parts = entry.key.split(separator: "/", maxSplits: 1)
        switch parts.first {
        case "shard" where parts.count == 2:
            guard let shard = Int(parts[1]), replicas.indices.contains(shard - 1),
                entry.revision > replicas[shard - 1].revision, let view = ShardView(json: entry.value)
            else { return }
            learn(shard, view, revision: entry.revision)
        case "node" where parts.count == 2:
            guard let registration = NodeRegistration(json: entry.value) else { return }
            take(registration, of: String(parts[1]), incarnation: entry.revision)
        case "map":
            guard entry.revision > epoch, let next = try? ShardMap(json: entry.value),
                next.numShards == replicas.count
            else { return }
            map = next
            epoch = entry.revision
            for name in next.nodeNames where name != node { _ = peer(name) }
            markAll()
        default: break
        }
    }

    private mutating func take(_ registration: NodeRegistration, of name: String, incarnation number: UInt64) {
        guard number > registrations[name]?.incarnation ?? 0 else { return }
        registrations[name] = Registration(node: registration, incarnation: number)
        if name == node {
            if registration.process == process { incarnation = number } else if incarnation > 0 { isReplaced = true }
            markAll()
        } else {
            _ = peer(name)
            markShards(of: name)
        }
    }

    /// A newer view of a shard: this node's replica becomes what the view says.
    private mutating func learn(_ shard: Int, _ view: ShardView, revision: UInt64) {
        let old = replicas[shard - 1].view
        guard view.number > old?.number ?? 0 else {
            if view == old { replicas[shard - 1].revision = max(revision, replicas[shard - 1].revision) }
            return
        }
        setDropping(shard, [])
        changeCount += 1
        for replica in view.replicas where replica.node != node { _ = peer(replica.node) }
        let wasPrimary = isPrimary(replicas[shard - 1])
        let mine = view.replica(node).flatMap { $0.incarnation == incarnation && incarnation > 0 ? $0 : nil }
        let joined = mine?.joined ?? 0
        if joined != replicas[shard - 1].joined { replace(shard, joined: joined, view) }
        change(shard) { [changeCount, now, node] replica in
            replica.view = view
            replica.revision = revision
            replica.change = changeCount
            replica.learnedAt = now
            replica.isInDoubt = false
            replica.givenUp = []
            if joined > 0, view.member(node) != nil, replica.memberSince == 0 {
                replica.isComplete = true
                replica.memberSince = now
            }
        }
        let isNowPrimary = isPrimary(replicas[shard - 1])
        change(shard) { [ablations] replica in
            // R6: it decides nothing before it knows what the others have taken.
            if isNowPrimary && !wasPrimary {
                replica.isReady = view.began == view.number && view.recovering.isEmpty || ablations.contains(.gather)
                replica.gathered = []
                replica.gathering = []
                replica.gatherAt = 0
            }
            replica.owesHandover = wasPrimary && !isNowPrimary && joined > 0
        }
        if isNowPrimary, view.recovering.isEmpty, old?.recovering.isEmpty == false { actions.append(.settle(shard)) }
        report(shard, view, after: old, joined: joined)
        mark(shard)
    }

    /// This node's replica ends, and another one begins, or none (R10).
    private mutating func replace(_ shard: Int, joined: UInt64, _ view: ShardView) {
        let old = replicas[shard - 1]
        if old.joined > 0 {
            actions.append(.drop(shard))
            published[shard - 1] = nil
        }
        // One that joins leaves its disk to the primary, which merges it.
        let isFromDisk = view.member(node) != nil && view.recovering.contains { $0.node == node }
        if joined > 0 {
            let isAfterLoss = view.began == joined && old.view?.members.isEmpty == false
            actions.append(.host(shard, fromDisk: isFromDisk, afterLoss: isAfterLoss))
        }
        if old.isCopying { copyCount -= 1 }
        change(shard) { [times, now] replica in
            var next = Replica(shard: shard)
            next.view = old.view
            next.hasForgottenDisk = old.hasForgottenDisk
            next.joined = joined
            next.isFromDisk = isFromDisk
            // Where the shard began empty there is nothing to copy.
            next.isComplete = joined > 0 && view.began == joined
            if joined == 0 && old.joined > 0 {
                let wasLong = old.memberSince > 0 && now > old.memberSince + times.rejoin.upperBound
                next.joinPause =
                    wasLong ? 0 : min(times.rejoin.upperBound, max(times.rejoin.lowerBound, 2 * old.joinPause))
                next.joinAt = old.memberSince > 0 && wasLong ? 0 : now + next.joinPause
            } else {
                next.joinPause = old.joinPause
            }
            replica = next
        }
    }

    private mutating func report(_ shard: Int, _ view: ShardView, after old: ShardView?, joined: UInt64) {
        let isMember = joined > 0 && view.member(node) != nil
        let wasReplica = old?.replica(node)?.incarnation == incarnation
        if isMember, view.began == view.number, let lost = old?.members, !lost.isEmpty {
            let loss = RecordLoss(nodes: lost.map(\.node).sorted(), disks: view.recovering.map(\.node).sorted())
            if isPrimary(replicas[shard - 1]) { note(loss, of: shard) }
            self.lost[loss, default: []].append(shard)
        } else if isMember && old?.member(node)?.joined != joined {
            actions.append(.report(.serving(shard: shard, view: view.number, members: view.members.map(\.node))))
        } else if joined == 0 && wasReplica {
            let isWanted = map?.members(of: shard).contains(node) == true && !isLeaving
            if isWanted {
                dropped.append(shard)
            } else {
                actions.append(.report(.left(shard: shard, view: view.number)))
            }
        }
    }

    /// One event for all shards of a step.
    private mutating func reportTogether() {
        if !dropped.isEmpty { actions.append(.report(.wasDropped(shards: dropped.sorted()))) }
        for (loss, shards) in lost.sorted(by: { $0.value[0] < $1.value[0] }) {
            actions.append(.report(.lost(shards: shards.sorted(), loss)))
        }
        dropped = []
        lost = [:]
    }

    mutating func change(_ shard: Int, _ body: (inout Replica) -> Void) { body(&replicas[shard - 1]) }

    // MARK: Proposals

    /// All changes of views go out in one write; the next ones wait for its end.
    private mutating func propose() {
        guard !isProposing, !changing.isEmpty else { return }
        guard now >= proposeAt else {
            waiting.formUnion(changing)
            return
        }
        var changes: [RegistryChange] = []
        for shard in changing.sorted() {
            let replica = replicas[shard - 1]
            guard case .change(let next) = decide(replica) else {
                // Time has passed since it was marked.
                waiting.insert(shard)
                continue
            }
            changes.append(RegistryChange(key: "shard/\(shard)", expected: replica.revision, value: next.json))
            proposed.append((shard, next))
            change(shard) { $0.isProposed = true }
            // R8: a replica that is about to be dropped gets no grant any more, even if the answer is lost.
            if !ablations.contains(.regrant) {
                setDropping(shard, Set(replica.view?.replicas.filter { !next.replicas.contains($0) }.map(\.node) ?? []))
            }
            publish(shard)
        }
        changing = []
        guard !changes.isEmpty else { return }
        isProposing = true
        actions.append(.replace(changes))
    }

    private mutating func replaced(_ result: Result<[RegistryOutcome], RegistryError>) {
        let sent = proposed
        proposed = []
        isProposing = false
        for (shard, _) in sent {
            change(shard) { $0.isProposed = false }
            mark(shard)
        }
        switch result {
        case .success(let outcomes):
            if hasRegistryFailed { actions.append(.report(.registryBack)) }
            hasRegistryFailed = false
            for ((shard, view), outcome) in zip(sent, outcomes) {
                switch outcome {
                case .written(let revision): learn(shard, view, revision: revision)
                case .conflict(let entry):
                    setDropping(shard, [])
                    if let entry { take(entry) }
                }
            }
        case .failure(let error):
            proposeAt = now + Self.retryMilliseconds
            if !hasRegistryFailed { actions.append(.report(.registryFailed(error.message))) }
            hasRegistryFailed = true
            for (shard, _) in sent {
                if error.isInDoubt { change(shard) { $0.isInDoubt = true } } else { setDropping(shard, []) }
            }
            actions.append(.readRegistry)
        }
    }

    private mutating func setDropping(_ shard: Int, _ names: Set<String>) {
        for name in replicas[shard - 1].dropping.subtracting(names) where name != node {
            peers[peer(name)].dropCount -= 1
        }
        for name in names.subtracting(replicas[shard - 1].dropping) where name != node {
            peers[peer(name)].dropCount += 1
        }
        if names.contains(node) || replicas[shard - 1].dropping.contains(node) { hasNewGrants = true }
        change(shard) { $0.dropping = names }
    }

    // MARK: Copies

    /// What was on the disk is of no use once others go on without it, and no copy can spare anything by it.
    private mutating func forgetDiskIfPossible(_ shard: Int) {
        let replica = replicas[shard - 1]
        guard incarnation > 0, !replica.hasForgottenDisk, let view = replica.view, let map else { return }
        let isWanted = !isLeaving && map.members(of: shard).contains(node)
        if replica.joined == 0 ? isWanted : !replica.isComplete { return }
        let isAwaited = (view.members + view.recovering).contains { $0.node == node && $0.incarnation < incarnation }
        if isAwaited { return }
        actions.append(.forgetDisk(shard))
        change(shard) { $0.hasForgottenDisk = true }
    }

    private mutating func copyIfNeeded(_ shard: Int) {
        let replica = replicas[shard - 1]
        guard replica.joined > 0, !replica.isComplete, !replica.isCopying, !replica.givesUp, let view = replica.view
        else { return }
        let sources = view.members.map(\.node).filter(isInContact)
        guard now >= replica.copyAt, copyCount < Self.copiesMax, !sources.isEmpty else {
            waiting.insert(shard)
            return
        }
        let source = sources[(shard + replica.copyAttempts) % sources.count]
        copyCount += 1
        change(shard) { $0.isCopying = true }
        actions.append(.copy(shard: shard, joined: replica.joined, source: source))
    }

    private mutating func copied(_ shard: Int, joined: UInt64, _ result: Result<Void, RPCError>) {
        guard replicas[shard - 1].joined == joined, replicas[shard - 1].isCopying else { return }
        copyCount -= 1
        change(shard) { [now] replica in
            replica.isCopying = false
            switch result {
            case .success: replica.isComplete = true
            case .failure(let error):
                replica.copyAttempts += 1
                // The source may not know the view yet.
                replica.copyAt =
                    now + (error.reason == .notReady ? Self.retryMilliseconds / 10 : Self.retryMilliseconds)
                // R13: without memory it lets the others go on.
                if error.reason == .memoryFull { replica.givesUp = true }
            }
        }
        let attempts = replicas[shard - 1].copyAttempts
        if case .failure(let error) = result, error.reason != .notReady || attempts > 8, attempts & (attempts - 1) == 0
        {
            let source = replicas[shard - 1].view?.primary?.node ?? ""
            actions.append(.report(.copyFailed(shard: shard, source: source, error)))
        }
        mark(shard)
    }

    // MARK: A new primary (R6)

    private mutating func gatherIfNeeded(_ shard: Int) {
        let replica = replicas[shard - 1]
        guard isPrimary(replica), !replica.isReady, let view = replica.view else { return }
        let isRecovery = !view.recovering.isEmpty
        let others =
            isRecovery
            ? view.recovering.filter { $0.node != node || !replica.isFromDisk } : replica.others(than: node)
        let missing = others.map(\.node).filter { !replica.gathered.contains($0) }
        if missing.isEmpty {
            change(shard) { $0.isReady = true }
            // Behind the publication of this step, by which it decides.
            if !isRecovery { actions.append(.settle(shard)) }
            return
        }
        guard now >= replica.gatherAt else {
            waiting.insert(shard)
            return
        }
        for name in missing where !replica.gathering.contains(name) {
            change(shard) { $0.gathering.insert(name) }
            actions.append(.gather(shard: shard, view: view.number, node: name, isOfDisk: isRecovery))
        }
    }

    private mutating func gathered(_ shard: Int, view: UInt64, from name: String, isDone: Bool) {
        change(shard) { [now] replica in
            replica.gathering.remove(name)
            if isDone { replica.gathered.insert(name) } else { replica.gatherAt = now + Self.retryMilliseconds / 10 }
        }
        mark(shard)
    }

    private mutating func handedOver(_ shard: Int, view: UInt64) {
        guard let known = replicas[shard - 1].view, view >= known.number, replicas[shard - 1].owesHandover else {
            return
        }
        change(shard) { $0.owesHandover = false }
        mark(shard)
    }

    func isPrimary(_ replica: Replica) -> Bool {
        replica.joined > 0 && replica.view?.primary?.node == node && replica.view?.primary?.joined == replica.joined
    }

    // MARK: What requests see

    private mutating func publish(_ shard: Int) {
        let replica = replicas[shard - 1]
        let redirect = clientView(replica)
        guard replica.joined > 0, let view = replica.view else {
            let publication = Publication(redirect: redirect)
            if published[shard - 1] != publication { actions.append(.publish(shard, publication)) }
            published[shard - 1] = publication
            return
        }
        let others = replica.others(than: node).map(\.node)
        let isMember = view.member(node) != nil && view.recovering.isEmpty
        let publication = Publication(
            role: ReplicaRole(
                isMember: isMember,
                isPrimary: isMember && isPrimary(replica) && replica.isReady && !replica.dropping.contains(node),
                isFull: others.contains { !peers[peerIndex[$0]!].hasRoom }
            ),
            view: view.number,
            others: others,
            withoutDisk: others.filter { !hasDisk($0) || peers[peerIndex[$0]!].isDiskBehind },
            redirect: redirect
        )
        if published[shard - 1] == publication { return }
        // A lease that other replicas had a part in is none for these.
        leases[shard - 1] = 0
        hasNewGrants = true
        actions.append(.lease(shard, until: 0))
        published[shard - 1] = publication
        actions.append(.publish(shard, publication))
    }

    /// R7: a member reads as long as every other replica lets it.
    private mutating func renewLeases() {
        guard hasNewGrants else { return }
        hasNewGrants = false
        for replica in replicas where replica.joined > 0 {
            let until = leaseEnd(replica)
            guard until != leases[replica.shard - 1] else { continue }
            leases[replica.shard - 1] = until
            actions.append(.lease(replica.shard, until: until))
        }
    }

    private func leaseEnd(_ replica: Replica) -> UInt64 {
        guard let view = replica.view, view.member(node) != nil, view.recovering.isEmpty,
            !replica.dropping.contains(node), !isReplaced
        else { return 0 }
        if view.replicas.count == 1 { return ShardTable.alone }
        if ablations.contains(.lease) { return ShardTable.alone - 1 }
        var until = UInt64.max
        for other in view.replicas where other.node != node {
            until = min(until, peers[peerIndex[other.node]!].grantUntil)
        }
        return until
    }

    /// What clients are told of a shard's owners.
    func clientView(_ replica: Replica) -> View {
        func member(_ name: String, _ incarnation: UInt64) -> View.Member {
            let address = map?.nodes[name] ?? registrations[name]?.node.address
            return View.Member(
                node: name,
                address: address?.host ?? "",
                port: UInt16(clamping: address?.port ?? 0),
                incarnation: incarnation
            )
        }
        guard let view = replica.view, !view.members.isEmpty else {
            let wanted = map?.members(of: replica.shard) ?? []
            return View(shard: replica.shard, number: 0, members: wanted.map { member($0, 0) })
        }
        return View(
            shard: replica.shard,
            number: view.number,
            members: view.members.map { member($0.node, $0.incarnation) },
            joining: view.joining.map { member($0.node, $0.incarnation) }
        )
    }

    // MARK: Other nodes

    private mutating func look(at index: Int) {
        let isSilent = isSilent(index)
        if isSilent != peers[index].isSilent {
            peers[index].isSilent = isSilent
            markShards(of: peers[index].name)
        }
        let hasEnded = ended.contains(peers[index].process)
        let wasExpected = peers[index].contactAt > 0 || now > peers[index].knownSince + 5 * times.lease
        // Later than the shards go on: a node that only stutters is no news.
        let heardAt = max(peers[index].contactAt, peers[index].knownSince, awakeAt)
        let isLost = wasExpected && (hasEnded || now > heardAt + 2 * times.lease)
        guard isLost != peers[index].isReported else { return }
        peers[index].isReported = isLost
        let silence = now - min(now, peers[index].heardAt)
        let name = peers[index].name
        actions.append(
            .report(
                isLost ? .peerLost(node: name, silentMilliseconds: silence, hasEnded: hasEnded) : .peerBack(node: name)
            )
        )
    }

    /// Of processes that do not answer, the system may know that they have ended: then nobody has to wait for them.
    private mutating func findEnded() {
        guard now >= findEndedAt else { return }
        var processes: Set<UInt64> = []
        for shard in waiting.union(changing) {
            for replica in replicas[shard - 1].view?.replicas ?? [] {
                if replica.process != process && !ended.contains(replica.process) { processes.insert(replica.process) }
            }
        }
        guard !processes.isEmpty else { return }
        findEndedAt = now + Self.retryMilliseconds / 2
        actions.append(.findEnded(processes.sorted()))
    }

    private mutating func heartbeatEnded(_ name: String, sentAt: UInt64, _ result: Result<HeartbeatResponse, RPCError>)
    {
        let index = peer(name)
        peers[index].isAsked = false
        switch result {
        case .failure(let error):
            peers[index].askAt = now + times.heartbeat / 2
            // The connection broke: perhaps the process has ended, which the system knows at once.
            if error.code == .unavailable, peers[index].process > 0, !ended.contains(peers[index].process) {
                actions.append(.findEnded([peers[index].process]))
            }
        case .success(let response):
            let isNew = peers[index].process != response.process
            heard(of: index, process: response.process)
            if peers[index].contactAt == 0 { markAll() }
            peers[index].contactAt = max(peers[index].contactAt, sentAt)
            for entry in response.views where incarnation > 0 {
                take(RegistryEntry(key: entry.key, value: entry.value, revision: entry.revision))
            }
            peers[index].knownChange = response.change
            if response.isGranted {
                // R7: it counts from the moment of the question.
                let start = ablations.contains(.sentAt) ? now : sentAt
                peers[index].grantUntil = max(peers[index].grantUntil, start + times.held)
                hasNewGrants = true
                peers[index].askAt = sentAt + times.heartbeat
            } else {
                peers[index].askAt = isNew || !response.views.isEmpty ? now : now + times.heartbeat / 4
            }
            if peers[index].hasRoom != response.hasRoom {
                peers[index].hasRoom = response.hasRoom
                markShards(of: name)
            }
            peers[index].flushedAt = sentAt - min(sentAt, response.unflushedMilliseconds)
            let isDiskBehind = response.unflushedMilliseconds > 5 * times.lease
            if peers[index].isDiskBehind != isDiskBehind {
                peers[index].isDiskBehind = isDiskBehind
                markShards(of: name)
            }
            noteClock(of: index, response.wallMilliseconds, sentAt: sentAt)
            askForGrants()
        }
    }

    /// For how long the disk of another member of this node's shards has not had everything, in milliseconds; less than
    /// a few heartbeats count as nothing.
    var longestUnflushed: UInt64 {
        var longest = 5 * times.lease
        for peer in peers where hasDisk(peer.name) {
            let unflushed = now - min(now, peer.flushedAt ?? peer.knownSince)
            let isMember = { (replica: Replica) in replica.joined > 0 && replica.view?.member(peer.name) != nil }
            if unflushed > longest, replicas.contains(where: isMember) { longest = unflushed }
        }
        return longest > 5 * times.lease ? longest : 0
    }

    private mutating func noteClock(of index: Int, _ other: UInt64, sentAt: UInt64) {
        let middle = wall - min(wall, (now - min(now, sentAt)) / 2)
        let ahead = Int64(clamping: other) &- Int64(clamping: middle)
        let wasOff = peers[index].clockAhead.magnitude > UInt64(Self.clockMilliseconds)
        peers[index].clockAhead = ahead
        if !wasOff, ahead.magnitude > UInt64(Self.clockMilliseconds) {
            actions.append(.report(.clockDiffers(node: peers[index].name, milliseconds: ahead)))
        }
    }

    private mutating func askForGrants() {
        guard incarnation > 0 else { return }
        for index in peers.indices where !peers[index].isAsked && now >= peers[index].askAt {
            peers[index].isAsked = true
            let request = HeartbeatRequest(
                node: node,
                process: process,
                incarnation: incarnation,
                knownProcess: peers[index].process,
                knownChange: peers[index].knownChange,
                wallMilliseconds: wall
            )
            actions.append(.askForGrant(node: peers[index].name, request))
        }
    }

    private mutating func heartbeat(_ request: HeartbeatRequest) {
        var response = HeartbeatResponse(
            process: process,
            incarnation: incarnation,
            isGranted: false,
            views: [],
            change: changeCount,
            wallMilliseconds: wall,
            hasRoom: true
        )
        defer { actions.append(.answerHeartbeat(response)) }
        // Names of strangers are not kept.
        guard incarnation > 0, peerIndex[request.node] != nil else { return }
        let index = peer(request.node)
        heard(of: index, process: request.process)
        let known = request.knownProcess == process ? request.knownChange : 0
        let isBehind = request.knownProcess != process || known < changeCount
        if isBehind {
            response.views = replicas.compactMap { replica in
                guard replica.change > known, let view = replica.view else { return nil }
                return HeartbeatResponse.Entry(
                    key: "shard/\(replica.shard)",
                    value: view.json,
                    revision: replica.revision
                )
            }
        }
        // R7: no grant for a replica that may not know who the others are.
        let isRefused = isBehind && !ablations.contains(.behind) || peers[index].dropCount > 0 || isSilent(index)
        if isRefused { return }
        response.isGranted = true
        peers[index].grant(request.process, until: now + times.lease, now: now)
    }

    private mutating func heard(of index: Int, process: UInt64) {
        guard process != peers[index].process else { return }
        peers[index].process = process
        peers[index].knownChange = 0
        peers[index].stuckUntil = 0
        markShards(of: peers[index].name)
    }

    private mutating func unanswered(_ name: String) {
        let index = peer(name)
        peers[index].stuckUntil = now + 2 * times.lease
        markShards(of: name)
    }

    mutating func peer(_ name: String) -> Int {
        if let index = peerIndex[name] { return index }
        peers.append(Peer(name: name, now: now))
        peerIndex[name] = peers.count - 1
        return peers.count - 1
    }
}
