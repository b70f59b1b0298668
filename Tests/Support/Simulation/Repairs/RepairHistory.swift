internal import KVAdmin
internal import KVBackup
internal import KVCore
internal import KVHistory
internal import KVMembership
internal import KVMetadata
internal import KVOperations
internal import KVShardMap
internal import KVStatus
internal import KVWire
internal import Synchronization

/// A durable cluster with continuous backups loses writes once or twice, and an operator repairs it. Writes, backups,
/// gaps and acknowledgments come in random order. `RepairModel` judges each key after each repair.
final class RepairHistory {
    private(set) var findings: [Finding] = []
    private(set) var repairCount = 0

    private static let shortLife = Duration.seconds(8)

    private let cluster: SimulatedCluster
    private let map: ShardMap
    private let archive: FollowedArchive
    private var random: SeededRandom
    private var model = RepairModel()
    private let keys: [RepairKey]
    /// Whether the backups may have a hole.
    private var mayHaveHole = false
    /// Whether a full backup was taken after the short life of key 0 began.
    private var hasLateBase = false
    /// Whether a repair has listed key 0 instead of restoring it.
    private var isRenewalNamed = false
    private var lossCount = 0
    /// When the short life of key 0 has ended.
    private var expiry: UInt64 = 0

    var events: [String] { cluster.events }

    init(seed: UInt64, ablations: Set<Ablation> = [], isLogging: Bool = false) {
        random = .stream("repairs", of: seed)
        let nodes = (1...random.number(3...5)).map { "n\($0)" }
        let shards = 1...random.number(1...5)
        let members = shards.map { shard in (shard, (0..<3).map { nodes[(shard + $0) % nodes.count] }) }
        map = try! ShardMap(
            numShards: shards.count,
            hashTags: true,
            nodes: Dictionary(uniqueKeysWithValues: nodes.map { ($0, NodeAddress(host: $0, port: 1)) }),
            members: Dictionary(uniqueKeysWithValues: members)
        )
        cluster = SimulatedCluster(
            seed: seed,
            shardCount: shards.count,
            hashTags: true,
            times: ReplicationTimes(lease: 500),
            isLogging: isLogging,
            beginning: Scenario.Age().milliseconds
        )
        (cluster.hasDisks, cluster.ablations, cluster.unaskedCheckpoints) = (true, ablations, [])
        archive = FollowedArchive(cluster)
        let native = (0..<6).map { RepairKey(record: Array("key\($0)".utf8), isHash: false) }
        let redis = (0..<8).map { number in
            let key = RedisKey(Array("key\(number)".utf8), database: number % 2, isSharded: number % 2 == 1)
            return RepairKey(record: key.record, isHash: number >= 4)
        }
        keys = native + redis
    }

    func run() {
        defer { cluster.stop() }
        do {
            cluster.publish(map)
            map.nodeNames.forEach(cluster.start)
            try settle()
            try command("redis shard 1") { session, _ in try await session.shard(1) }
            try write(random.number(0...10))
            try takeRound()
            try takeFullBackup()
            for _ in 1...random.number(1...2) { try lose() }
            try repair()
        } catch { report(.unhealed, "\(error)") }
    }

    // MARK: Steps

    /// One node stays away. Then others lose their disks, so that some shards are rolled back, and some begin empty.
    private func lose() throws {
        let nodes = map.nodeNames.shuffled(using: &random)
        let absent = nodes[0]
        let wiped = random.chance(0.2) ? nodes : Array(nodes.dropFirst().prefix(random.number(2...3)))
        try takeSteps()
        let renews = lossCount == 0 && random.chance(0.5)
        if renews { try beginShortLife() }
        cluster.run(milliseconds: 300)
        cluster.exit(absent)
        let since = model.step
        try wait("for the drop of \(absent)") { cluster.views.values.allSatisfy { $0.replica(absent) == nil } }
        if renews { try write(0, "renewed", ttl: .seconds(3600)) }
        try takeSteps()
        if random.chance(0.7) { try takeRound() }
        cluster.run(milliseconds: 300)
        cluster.cutPower(random.chance(0.5) ? nodes : wiped, duringFlush: false)
        wiped.forEach(cluster.replaceDisk)
        for (number, key) in keys.enumerated() {
            let survivors = Set(map.members(of: cluster.shard(of: key.record))).subtracting(wiped)
            if survivors.isSubset(of: [absent]) { model.noteLoss(of: number, since: survivors.isEmpty ? 0 : since) }
        }
        model.noteRecovery()
        lossCount += 1
        if lossCount > 1 { mayHaveHole = true }
        nodes.forEach(cluster.startIfDown)
        try settle()
        try takeSteps()
    }

    private func takeSteps() throws {
        for _ in 0..<random.number(1...5) {
            switch random.number(1...20) {
            case 1...8: try write(random.number(1...8))
            case 9...13: try takeRound()
            case 14, 15:
                try takeRound()
                try takeFullBackup()
                guard lossCount == 0, random.chance(0.3) else { break }
                try archive.forgetHistory()
                model.noteRemovedRounds(isAll: true)
            case 16:
                try write(2)
                purgeTombstones()
            case 17:
                cluster.log("$ a round is lost")
                try archive.loseRound()
                model.noteRemovedRounds(isAll: false)
                mayHaveHole = true
            case 18: try command("recover --acknowledge") { _, recovery in try await recovery().acknowledge { _ in } }
            default: if lossCount > 0 { try repair() }
            }
        }
    }

    private func write(_ count: Int) throws {
        for _ in 0..<count {
            let number = random.number(1...keys.count - 1)
            try write(number, random.chance(0.35) ? nil : "v\(model.step)", ttl: number <= 3 ? .seconds(7200) : nil)
        }
    }

    private func write(_ number: Int, _ value: String?, ttl: Duration? = nil) throws {
        let (key, field) = (keys[number], random.number(0...11))
        try command("write \(key.name): \(value ?? "nothing")") { [self] session, _ in
            let transfer = session.makeTransfer()
            let old = try await transfer.retry { try await key.read(session) }
            guard old.value != nil || value != nil else { return }
            try await transfer.retry { try await key.write(value, field: field, ttl: ttl, session) }
            let new = try await transfer.retry { try await key.read(session) }
            model.note(ttl == Self.shortLife ? nil : new.value, of: number)
        }
    }

    /// Key 0 expires before the next repair, unless its renewal is kept. That expiry is no later delete.
    private func beginShortLife() throws {
        try write(0, "short", ttl: Self.shortLife)
        expiry = cluster.now + UInt64(Self.shortLife / .milliseconds(1))
        try takeRound()
    }

    private func takeRound() throws {
        try command("a round") { [self] session, _ in model.noteRound(isWhole: try await archive.takeRound(session)) }
    }

    private func takeFullBackup() throws {
        try command("a full backup") { [self] session, _ in try await archive.takeFullBackup(session) }
        model.noteFullBackup()
        hasLateBase = expiry > 0
    }

    private func purgeTombstones() {
        for milliseconds: UInt64 in [61_000, 6000, 6000, 6000] {
            cluster.sleep(milliseconds)
            cluster.run(milliseconds: 200)
        }
        model.notePurge()
        mayHaveHole = true
    }

    // MARK: The repair

    private func repair() throws {
        _ = cluster.run(atMost: 10_000) { cluster.now > expiry + 100 }
        let before = try readAll()
        let listing = Listing()
        if random.chance(0.2) {
            try restore(listing: Listing(), isDryRun: true)
            if try readAll() != before { report(.untouchedKeyChanged, "a dry run changes a key") }
        }
        if random.chance(0.2) { try? restore(listing: listing, interruptedAfter: UInt64(random.number(5...150))) }
        try restore(listing: listing)
        let hasHole = listing.state.withLock { $0.hasHole }
        if hasHole, !mayHaveHole { report(.wrongRepairReport, "whole backups are said to have a hole") }
        if listing.state.withLock({ $0.hasHole || !$0.failures.isEmpty }) {
            try restore(listing: listing, allowsDamage: true)
        }
        let after = try readAll()
        let (named, failures) = listing.state.withLock { ($0.named, $0.failures) }
        var outcomes: [(RepairModel.Outcome, hasFailed: Bool)] = []
        for (number, key) in keys.enumerated() {
            let hasFailed = failures.contains { $0.hasPrefix("key \(key.name):") }
            let outcome = RepairModel.Outcome(
                before: before[number].value,
                after: after[number].value,
                isRewritten: before[number] != after[number],
                isNamed: named.contains(key.record)
            )
            outcomes.append((outcome, hasFailed))
            // Only a gap can cost a large collection its pages, and only if the cluster lacks them too.
            if hasFailed, key.isHash, mayHaveHole, hasHole || outcome.before == nil || lossCount > 1,
                !outcome.isRewritten
            {
                continue
            }
            // Key 0 has a tombstone, and only unbroken backups from before the range prove that it is an expiry.
            if number == 0, !outcome.isRewritten, isRenewalNamed || outcome.isNamed && (mayHaveHole || hasLateBase) {
                isRenewalNamed = true
                continue
            }
            if hasFailed { report(.lostWriteNotRestored, "\(failures)") }
            if let (symptom, text) = model.objection(to: outcome, of: number, hasHole: hasHole) {
                report(symptom, "\(key.name): \(text)")
            }
        }
        for (number, (outcome, hasFailed)) in outcomes.enumerated() {
            model.noteRepair(of: number, outcome, hasFailed: hasFailed, hasHole: hasHole)
        }
        repairCount += 1
        try repeatRepair(deleting: outcomes.indices.dropFirst().first { outcomes[$0].0.isRewritten })
    }

    /// A completed repair is recorded, so that not even a key whose delete has left no trace comes back.
    private func repeatRepair(deleting number: Int?) throws {
        guard let number, random.chance(0.5) else { return }
        try write(number, nil)
        purgeTombstones()
        let before = try readAll()
        try restore(listing: Listing())
        if try readAll() != before { report(.laterWriteUndone, "a repeated repair writes") }
    }

    /// What the runs of a repair have said.
    private final class Listing: Sendable {
        let state = Mutex((named: Set<[UInt8]>(), failures: [String](), hasHole: false))
    }

    private func restore(
        listing: Listing,
        isDryRun: Bool = false,
        allowsDamage: Bool = false,
        interruptedAfter: UInt64? = nil
    )
        throws
    {
        try command("restore --if-older", interruptedAfter: interruptedAfter) { [self] session, _ in
            let transfer = session.makeTransfer()
            let found = try await Repair(
                from: archive.backupSet,
                in: session,
                selecting: KeySelection(),
                allowsDamage: allowsDamage,
                transfer
            )
            // No shard has lost all its replicas.
            guard var repair = found else { return }
            repair.listener.onKey = { notice in listing.state.withLock { _ = $0.named.insert(notice.key) } }
            repair.listener.onFailure = { text in listing.state.withLock { $0.failures.append(text) } }
            if repair.faults.contains(where: { $0.contains("hole") }) { listing.state.withLock { $0.hasHole = true } }
            let counts = try await isDryRun ? repair.forecast(transfer) : repair.run(transfer)
            cluster.log("shards \(repair.shards): \(counts), \(repair.faults)")
        }
    }

    private func readAll() throws -> [RepairKey.State] {
        var states: [RepairKey.State] = []
        try command("read all keys") { [keys] session, _ in
            for key in keys { states.append(try await session.makeTransfer().retry { try await key.read(session) }) }
        }
        return states
    }

    // MARK: The cluster

    /// Gives up the lost disks until all replicas serve.
    private func settle() throws {
        for _ in 1...30 {
            if cluster.run(atMost: 1000, until: { cluster.isSettled(map) }) { return cluster.run(milliseconds: 500) }
            try? command("recover --without-disks") { _, recovery in
                let recovery = try await recovery()
                try await recovery.apply(recovery.steps(without: .disks), without: .disks) { _ in }
            }
        }
        throw CommandFailure("not all replicas serve")
    }

    private func wait(_ purpose: String, until condition: () -> Bool) throws {
        guard cluster.run(atMost: 20_000, until: condition) else { throw CommandFailure("it waits in vain \(purpose)") }
    }

    /// Runs an operator's or an application's command to its end.
    private func command(
        _ title: String,
        interruptedAfter milliseconds: UInt64? = nil,
        _ body: @escaping (SimulatedSession, () async throws -> Recovery) async throws -> Void
    ) throws {
        cluster.log("$ \(title)")
        var failure: (any Error)?
        let task = SimulatedTask(on: SimulatedConsole.machine, in: cluster) { [map] task in
            let nodes = ConsoleConnections(task, chosenNode: nil, onRecovery: nil)
            do {
                try await body(SimulatedSession(nodes, map: map)) {
                    try Recovery(
                        shard: nil,
                        status: await nodes.status(of: nil),
                        Admin(nodes: nodes, service: nil) { _ in },
                        nodes
                    )
                }
            } catch { failure = error }
        }
        if !cluster.run(atMost: milliseconds ?? 60_000, until: { task.isFinished }) { task.cancel() }
        if let failure { throw CommandFailure("\(title) fails: \(failure)") }
    }

    private func report(_ symptom: Finding.Symptom, _ text: String) {
        let finding = Finding(symptom: symptom, text: "in a repair history, \(text)", faults: [])
        cluster.log("VIOLATION of \(finding)")
        findings.append(finding)
    }
}
