internal import KVAdmin
package import KVCore
internal import KVDiskLog
package import KVHistory
package import KVMembership
package import KVMetadata
import KVNode
internal import KVRegistry
import KVReplica
package import KVShardMap
internal import KVStatus
internal import KVStorage
internal import KVWire
internal import SimulatedDisk

/// A whole cluster in one thread: real nodes, a simulated network and registry, a manual clock. The same seed gives the
/// same run.
package final class SimulatedCluster: @unchecked Sendable {
    /// The time at the start, in milliseconds.
    package let beginning: UInt64

    private let seed: UInt64
    private(set) lazy var steps = Steps(self)
    private(set) lazy var noise = Noise(self, seed: seed)
    package var network: Network
    /// It is nil unless a fault tells open connections from new ones.
    var connections: Connections?
    package var registry: SimulatedRegistry
    package private(set) var now: UInt64
    /// The processes that seek admission. They have loaded no records and opened no port, and are not in `processes`.
    private(set) var starting: [String: SimulatedProcess] = [:]
    /// The nodes whose last attempt to load their disk has failed.
    var nodesThatFailedToLoad: Set<String> = []
    package internal(set) var processes: [String: SimulatedProcess] = [:] {
        didSet { indexProcesses() }
    }
    /// Earlier processes that still run, on another machine than their node's newest one.
    var twins: [String: (process: SimulatedProcess, callers: Set<String>)] = [:] {
        didSet { indexProcesses() }
    }
    /// `processes` and `twins` by their numbers: nearly every event asks for one.
    private var numbered: [SimulatedProcess?] = []
    /// What happened, for people; empty unless it `isLogging`.
    package private(set) var events: [String] = []
    /// What nodes reported, in order.
    package private(set) var reports: [(node: String, event: ReplicationEvent)] = []
    package let identity: ClusterIdentity
    package let times: ReplicationTimes
    package var ablations: Set<Ablation> = []
    /// How wrong clocks are, by machine.
    package var clocks: [String: MachineClock] = [:]
    private(set) var darkMachines: Set<String> = []
    package var memoryLimits: [String: Int] = [:]
    /// The working memory of all nodes, or nil if they have enough.
    var workingBytes: Int? {
        didSet {
            if let workingBytes { for process in processes.values { process.limitWorkingMemory(to: workingBytes) } }
        }
    }
    var thresholds = Scenario.Thresholds()
    /// The zones that nodes name when they register.
    package var zones: [String: String] = [:]
    /// Each machine has a disk.
    package var hasDisks = false
    /// The processes that start from now on make no view durable although they have disks. Only scripted tests set it,
    /// to get the views that release 0.3.0 has stored at the level `logged`, and writes that no disk has.
    package var isLevelLowered = false
    var durability: ClusterSettings.Durability { hasDisks ? isLevelLowered ? .logged : .durable : .memory }
    /// How many event loops each process has.
    package var loopCount = 1
    /// The time between two flushes that no write has asked for. 0 = each tick flushes.
    var flushMilliseconds: UInt64 = 0
    var slowDisks: [String: SlowDisk] = [:]
    /// How much longer than usual the flushes of some machines take, in milliseconds.
    var flushDelays: [String: UInt64] = [:]
    /// For how many milliseconds a client's request stalls its node.
    var requestCost: ClosedRange<Int>?
    /// Clients need one of the `SimulatedToken`s.
    var hasTokens = false
    /// How often each node has got a new address, or nil if none ever does.
    var moves: [String: Int]?
    /// The asynchronous work of servers and commands.
    var tasks: [SimulatedTask] = []
    /// A machine on which no process starts.
    var lostHost: String?
    /// Is told of the steps of the protocol at which faults are aimed.
    var onMoment: ((FaultSchedule.Moment, _ node: String) -> Void)?
    /// Called when a node has begun to hang.
    var onHang: ((_ node: String) -> Void)?
    /// Is told of each write that an honest client sends.
    var onClientWrite: ((any MutationRequest) -> Void)?
    /// The same for each write that has succeeded.
    var onAnsweredWrite: ((any MutationRequest, _ sender: String) -> Void)?
    /// For how many milliseconds the request for a page of a copy waits before it is served.
    var pageMilliseconds: ClosedRange<UInt64>?
    /// The newest view of each shard that a node has written.
    private(set) var views: [Int: ShardView] = [:]
    /// If false, records are flushed only when a write waits for the disk.
    package var flushesUnasked = true
    /// Nodes that make checkpoints now and then though nothing needs them, or nil for all.
    package var unaskedCheckpoints: Set<String>?
    /// Checkpoints take seconds, so that faults meet them. Otherwise they run without a pause, as in a server.
    package var hasSlowUpkeep = true
    /// What copies of shards have brought to all nodes.
    package internal(set) var copiedRecords = 0
    /// For how long faults have held up the copies of values with times to live. They end so much later at most.
    var lateValues: [[UInt8]: UInt64] = [:]
    /// The size limit of a page of a shard copy, or nil to use the size that the node requests.
    package var maxCopyPageBytes: Int?
    /// If it is false, the source of a copy always sends whole records, so that a test can see each comparison.
    package var hasSummaries = true
    /// How long a node waits for a page of a copy, or nil for the node's own timeout.
    package var copyTimeoutMilliseconds: UInt64?
    /// The greatest cutoff that each shard has told a caller.
    var toldCutoffs: [Int: UInt64] = [:]
    /// The latest time that a node's clock has shown before it was set, or before the node ended.
    private var latestClock: UInt64 = 0
    var disks: [String: SimulatedDisk] = [:]
    var unmounted: [String: SimulatedDisk] = [:]
    /// The disk with which each process has started.
    private(set) var volumes: [UInt64: SimulatedDisk] = [:]
    /// The processes that have ended with all their records on their disks.
    var closedLogs: Set<UInt64> = []
    /// The nodes that the operator has named with `registry rebuild --without`, whether or not the command succeeded.
    var nodesNamedInRebuilds: Set<String> = []
    var asideFolders: [String: SimulatedQuarantineFolder] = [:]
    /// The machines whose disks end no flush.
    package var hungDisks: Set<String> = []
    /// The map in force.
    package private(set) var map: ShardMap?
    /// It is nil in a scripted scenario, which makes its own checks.
    var checkers: Checkers?
    /// All nodes are on one machine: the system knows which processes have ended.
    package let isLocal: Bool

    private let isLogging: Bool
    private var agenda = Agenda()
    private var clientNumbers: [String: UInt64] = [:]
    private var lastProcess: UInt64 = 0
    /// The last process that has started on each machine.
    private(set) var lastProcesses: [String: UInt64] = [:]
    private var ended: Set<UInt64> = []
    private var lastInstant: UInt64 = 0
    /// For how long nothing happened, anywhere.
    private var slept: UInt64 = 0
    /// When processes started, in milliseconds.
    private(set) var starts: [UInt64: UInt64] = [:]
    /// When processes ended, as instants.
    var ends: [UInt64: UInt64] = [:]
    package private(set) var losses: [Loss] = []
    /// The indices of the `losses` that no caller may notice, because the shard is durable.
    private(set) var invisibleLosses: Set<Int> = []
    package private(set) var viewCount = 0
    /// What must not happen whatever becomes of the machines.
    package internal(set) var faults: [String] = []

    package init(
        seed: UInt64,
        shardCount: Int,
        hashTags: Bool = false,
        network: Network = Network(),
        times: ReplicationTimes = ReplicationTimes(),
        isLocal: Bool = false,
        isLogging: Bool = true,
        beginning: UInt64 = 1_000_000,
        registryRevision: UInt64 = 0
    ) {
        (self.beginning, now) = (beginning, beginning)
        self.seed = seed
        identity = ClusterIdentity(name: "simulated", shardCount: shardCount, hashTags: hashTags, secret: "secret")
        self.network = network
        self.times = times
        self.isLocal = isLocal
        self.isLogging = isLogging
        registry = SimulatedRegistry()
        registry.table.apply(RegistrySnapshot(entries: [], revision: registryRevision))
        _ = registry.table.replace([RegistryChange(key: "cluster", expected: 0, value: identity.json)])
    }

    /// The stream of the current fault or call. The world's own decisions draw from `noise`.
    var random: SeededRandom {
        get { steps.current?.random ?? noise["other", ""] }
        set { if let context = steps.current { context.random = newValue } else { noise["other", ""] = newValue } }
    }

    // MARK: Time

    package func after(_ milliseconds: UInt64, _ action: @escaping () -> Void) {
        agenda.plan(at: now + milliseconds, Agenda.Slot(context: steps.current, action: action))
    }

    /// Plans an event that follows the others of its millisecond, except those with a greater rank.
    func last(after milliseconds: UInt64, rank: UInt64, _ action: @escaping () -> Void) {
        agenda.plan(at: now + milliseconds, rank: rank, Agenda.Slot(context: nil, action: action))
    }

    package func run(milliseconds: UInt64) {
        let end = now - slept + milliseconds
        while let event = agenda.next(until: end + slept) {
            now = max(now, event.time)
            steps.within(event.slot.context, event.slot.action)
        }
        now = max(now, end + slept)
    }

    /// All machines sleep, and wake up at the same moment.
    package func sleep(_ milliseconds: UInt64) {
        log("all machines sleep for \(milliseconds) ms")
        now += milliseconds
        slept += milliseconds
    }

    /// Runs until `condition` holds, at most so long; returns whether it does.
    package func run(atMost milliseconds: UInt64, until condition: () -> Bool) -> Bool {
        let end = now + milliseconds
        while now < end {
            if condition() { return true }
            run(milliseconds: 5)
        }
        return condition()
    }

    package func status(of name: String) -> GetStatusResponse? {
        processes[name].map { $0.node.status(now: $0.now) }
    }

    func liftMemoryLimits() {
        memoryLimits = [:]
        for process in processes.values { process.node.pool.limitBytes = 0 }
    }

    /// The time without that for which all machines slept.
    var awake: UInt64 { now - slept }

    /// Nothing happens any more; what was planned is forgotten.
    package func stop() {
        for task in exchange(&tasks, with: []) { task.cancel() }
        for process in allProcesses + twins.values.map(\.process) { process.forgetWaiting() }
        agenda = Agenda()
        network = Network()
        (checkers, onMoment, onClientWrite, onAnsweredWrite) = (nil, nil, nil, nil)
        processes = [:]
        starting = [:]
        twins = [:]
        // A call that is under way may keep the cluster itself alive.
        (disks, volumes, unmounted, asideFolders, reports) = ([:], [:], [:], [:], [])
    }

    /// Microseconds, different and greater with each call: a total order of what happens.
    package func instant() -> UInt64 {
        lastInstant = max(lastInstant + 1, now * 1000)
        return lastInstant
    }

    package func wall(_ name: String) -> UInt64 { (clocks[name] ?? MachineClock()).wall(now) }

    /// Sets the wall clock of a machine so far ahead, in milliseconds.
    package func setClock(of name: String, offset: Int64) {
        log("the clock of \(name) is \(offset) ms ahead")
        noteClocks()
        clocks[name, default: MachineClock()].offset = offset
        // A shard sets its cutoff a moment after its view was written.
        for index in losses.indices where losses[index].span.end / 1000 + times.longestCall > now {
            if mayRepeatCalls(of: losses[index].shard) { losses[index].repeatsCalls = true }
        }
    }

    private func noteClocks() {
        for name in processes.keys { latestClock = max(latestClock, wall(name)) }
    }

    /// A shard that has lost its memory takes the calls that began over 10 s after its primary's time. Before, it took
    /// those that began up to 5 s after a primary's time, or just above its cutoff. Wrong clocks let the two overlap.
    private func mayRepeatCalls(of shard: Int) -> Bool {
        if checkers?.ledger.hasCorrectClocks == true { return false }
        noteClocks()
        let cutoff = (processes.keys.map(wall).min() ?? now) + 10_000
        return cutoff < latestClock + 5000 || cutoff <= toldCutoffs[shard] ?? 0
    }

    // MARK: The registry

    /// Puts a map in force at once.
    package func publish(_ map: ShardMap) {
        administerAtOnce { _, registry in
            let outcome = try await MapPublisher(registry).publish(map, isChange: true, routing: map.routing)
            precondition(outcome == .inForce, "\(outcome)")
        }
    }

    /// A shard's view in force.
    package func view(of shard: Int) -> ShardView? {
        registry.table.entries(since: 0).first { $0.key == "shard/\(shard)" }.flatMap { try? ShardView(json: $0.value) }
    }

    /// - Parameter author: the process that asks for the changes, if it is a node's.
    func replace(_ changes: [RegistryChange], by author: UInt64? = nil) -> [RegistryOutcome] {
        defer { tellNodes() }
        return write(changes, by: author)
    }

    /// Like `replace`, but tells no node.
    func write(_ changes: [RegistryChange], by author: UInt64? = nil) -> [RegistryOutcome] {
        let outcomes = registry.table.replace(changes)
        for (change, outcome) in zip(changes, outcomes) {
            if case .written = outcome, change.key == "map", let planned = try? ShardMap(json: change.value) {
                map = planned
                checkers?.note(planned)
                log("map: \(planned.shards.map { planned.members(of: $0).joined(separator: ",") })")
            }
            guard case .written = outcome, change.key.hasPrefix("shard/"), let shard = Int(change.key.dropFirst(6)),
                let view = try? ShardView(json: change.value)
            else { continue }
            changed(shard, from: views.updateValue(view, forKey: shard), to: view, by: author)
        }
        return outcomes
    }

    /// How long a message between a machine and the registry takes.
    func registryDelay(for name: String) -> UInt64 {
        UInt64.random(in: registry.delayMilliseconds, using: &noise["registry", name])
    }

    /// All nodes hear of what has changed, each after a moment.
    package func tellNodes() {
        for name in processes.keys.sorted() {
            guard let process = processes[name] else { continue }
            after(registryDelay(for: name)) { [self] in
                guard processes[name] === process, process.isRegistered, !registry.isAway(for: name, process.number)
                else { return }
                let entries = registry.table.entries(since: process.toldRevision)
                process.toldRevision = registry.table.revision
                process.whenAwake { [self] in
                    process.node.registryChanged(entries)
                    updateDialer(of: process)
                }
            }
        }
    }

    // MARK: Processes

    func living(_ number: UInt64) -> SimulatedProcess? { Int(number) < numbered.count ? numbered[Int(number)] : nil }

    func lives(_ process: SimulatedProcess) -> Bool { living(process.number) != nil }

    /// Tells a client's connections from those of the other clients, and of all processes.
    func number(ofClient name: String) -> UInt64 {
        if clientNumbers[name] == nil { clientNumbers[name] = 1 << 20 + UInt64(clientNumbers.count) }
        return clientNumbers[name]!
    }

    private func indexProcesses() {
        var all = [SimulatedProcess?](repeating: nil, count: Int(lastProcess) + 1)
        for process in processes.values { all[Int(process.number)] = process }
        for twin in twins.values { all[Int(twin.process.number)] = twin.process }
        numbered = all
    }

    /// The node's newest process, also if it is still `starting`.
    func current(_ name: String) -> SimulatedProcess? { processes[name] ?? starting[name] }

    /// The `current` processes, in the order of their names.
    var allProcesses: [SimulatedProcess] { Set(processes.keys).union(starting.keys).sorted().compactMap(current) }

    func isDown(_ name: String) -> Bool { current(name) == nil }

    func startIfDown(_ name: String) { if isDown(name) { start(name) } }

    package func start(_ name: String) {
        if name == lostHost { return }
        lastProcess += 1
        let number = lastProcess
        lastProcesses[name] = number
        let clock = ProcessClock(clocks[name] ?? MachineClock(), now: now)
        let environment = SimulatedEnvironment(cluster: self, name: name, process: number, clock: clock)
        let process = SimulatedProcess(name: name, number: number, environment: environment, steps: steps)
        if hasDisks, !disk(name).isPowered { disk(name).restart() }
        starting[name] = process
        darkMachines.remove(name)
        log("\(name) starts as process \(number)")
        // A scripted scenario may use a node as soon as it has started it.
        if checkers == nil, !load(process) { return }
        enroll(process)
        if checkers == nil { tick(name, process) }
    }

    /// Reads the records from the disk, creates the node, and opens its ports.
    /// - Returns: false if the start has failed.
    func load(_ process: SimulatedProcess) -> Bool {
        let name = process.name
        let number = process.number
        let hashSeed = noise["hash", name].next()
        let pool = MemoryPool(limitBytes: memoryLimits[name] ?? 0, hashSeed: hashSeed, shape: thresholds.storage)
        var data: StoredData?
        if hasDisks {
            let disk = disk(name)
            do {
                data = try StoredData(
                    disk,
                    cluster: identity,
                    node: name,
                    pool: pool,
                    fileBytes: thresholds.logFileBytes,
                    frameBytes: thresholds.logFrameBytes,
                    bufferBytes: slowDisks[name]?.bufferBytes,
                    now: process.now
                )
                volumes[number] = disk
                nodesThatFailedToLoad.remove(name)
            } catch {
                nodesThatFailedToLoad.insert(name)
                failStart(of: name, "\(error)")
                return false
            }
        }
        if let found = data?.found {
            let counts = found.liveCounts.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }
            log("\(name) finds live records by shard [\(counts.joined(separator: ", "))]")
            checkers?.note(found, on: name)
        }
        var slack = SettingsChange()
        slack.databaseSlacks[RedisRefusalCallers.database] = RedisRefusalCallers.slackMilliseconds
        process.makeNode(
            cluster: identity,
            pool: pool,
            data: data,
            quarantineFolder: quarantineFolder(name),
            loopCount: loopCount,
            times: times,
            thresholds: thresholds,
            ablations: ablations,
            settings: ClusterSettings(durability: durability).applying(slack),
            hasTokens: hasTokens,
            report: { [unowned self] event in
                reports.append((name, event))
                log("\(name): \(event)")
            }
        )
        if let workingBytes { process.limitWorkingMemory(to: workingBytes) }
        if hasDisks { process.node.onWaitingForDisk { [unowned self] in flushSoon(name, number) } }
        starting[name] = nil
        processes[name] = process
        starts[number] = now
        checkers?.clocks.noteStart(of: number, on: name)
        return true
    }

    /// The process exits, and a supervisor starts the next one.
    func failStart(of name: String, _ reason: String) {
        log("\(name) can't start: \(reason)")
        crash(name)
        after(100) { self.startIfDown(name) }
    }

    /// - Parameter isDark: with its machine, so that nobody is told anything.
    package func crash(_ name: String, isDark: Bool = false) {
        noteClocks()
        guard let process = processes.removeValue(forKey: name) ?? starting.removeValue(forKey: name) else { return }
        log("\(name) crashes\(isDark ? " with its machine" : "")")
        if isDark { darkMachines.insert(name) } else { process.disconnect() }
        cancelTasks(of: process)
        process.forgetWaiting()
        ended.insert(process.number)
        ends[process.number] = instant()
        if let lost = registry.lost, !processes.values.contains(where: { lost.witnesses.contains($0.number) }) {
            repairRegistry()
        }
    }

    package func hang(_ name: String) {
        log("\(name) hangs")
        current(name)?.hang()
        onHang?(name)
    }

    package func resume(_ name: String) {
        guard let process = current(name), process.isHung else { return }
        log("\(name) goes on")
        for body in process.resume() { process.whenAwake(body) }
    }

    /// The process does nothing for a moment, unless that would take it beyond a third of its time.
    func stall(_ process: SimulatedProcess, for milliseconds: UInt64) {
        guard now >= process.nextStall else { return }
        process.nextStall = now + 3 * milliseconds
        process.stall()
        after(milliseconds) { for body in process.endStall() { process.whenAwake(body) } }
    }

    /// Of these processes, those of which the system knows that they have ended.
    func findEnded(_ processes: [UInt64]) -> Set<UInt64> { isLocal ? ended.intersection(processes) : [] }

    func tick(_ name: String, _ process: SimulatedProcess) {
        after(UInt64.random(in: 45...55, using: &noise["tick", name])) { [self] in
            guard lives(process) else { return }
            if process.isHung { return tick(name, process) }
            if process.node.isLeftOut, processes[name] === process { return refuse(name) }
            if process.node.hasLostRegistration, processes[name] === process {
                crash(name)
                return start(name)
            }
            process.whenAwake { [self] in
                process.node.tick()
                process.hasTicked = true
                process.node.runHousekeeping()
                process.maintain()
                writeToDisk(name, process)
                process.planPasses()
                tick(name, process)
            }
        }
    }

    // MARK: What is true

    /// A view was written.
    func changed(_ shard: Int, from old: ShardView?, to view: ShardView, by author: UInt64?) {
        viewCount += 1
        log("shard \(shard): view \(view.number) of \(names(view.members)), joining \(names(view.joining))")
        if let old, view.logStart != old.logStart, !old.members.isEmpty {
            log("shard \(shard) begins a new replication log, and reports the loss of \(view.reportedLoss)")
            let span = Span(old.members.compactMap { ends[$0.process] }.max() ?? 0, instant())
            losses.append(Loss(shard: shard, span: span, remains: .all, repeatsCalls: mayRepeatCalls(of: shard)))
            // R10 takes a node's new process for the end of its earlier one.
            for member in old.members where twins[member.node]?.process.number == member.process {
                endTwin(member.node)
            }
        }
        checkers?.note(view, of: shard, after: old, by: author)
        if let primary = view.primary { onMoment?(.viewChange, primary.node) }
    }

    /// A primary has opened the replication log of the shard's last recovery.
    /// - Returns: the index of the loss that the recovery ends.
    func noteRecovery(of shard: Int, remains: Loss.Remains) -> Int? {
        guard let index = losses.lastIndex(where: { $0.shard == shard }) else { return nil }
        losses[index].viewWrittenAt = losses[index].viewWrittenAt ?? losses[index].span.end
        (losses[index].span.end, losses[index].remains) = (instant(), remains)
        return index
    }

    /// A recovery has replaced one that had reported a loss. That one counts only if it never opened its log.
    func noteSupersededRecovery(of shard: Int) {
        guard let index = losses.indices.filter({ losses[$0].shard == shard }).dropLast().last,
            losses[index].viewWrittenAt == nil
        else { return }
        losses[index].viewWrittenAt = losses[index].span.end
        (losses[index].span.end, losses[index].remains) = (instant(), .superseded)
    }

    func requireInvisible(loss index: Int) { if losses[index].remains != .all { invisibleLosses.insert(index) } }

    /// The members of a shard whose processes still run.
    func runningMembers(of shard: Int) -> [String] {
        views[shard]?.members.filter { living($0.process) != nil }.map(\.node) ?? []
    }

    package func shard(of key: [UInt8]) -> Int { key.withUnsafeBytes { identity.routing.shard(of: $0) } }

    /// One key with this prefix for each shard, in their order.
    func keyOfEachShard(prefix: String) -> [[UInt8]] {
        var (keys, number) = ([Int: [UInt8]](), 0)
        while keys.count < identity.shardCount {
            number += 1
            let key = Array("\(prefix)\(number)".utf8)
            keys[shard(of: key)] = key
        }
        return keys.sorted { $0.key < $1.key }.map(\.value)
    }

    /// A `request_id` with the time of a machine's wall clock.
    func newRequestID(on name: String) -> String {
        let digits = String(UInt128(wall(name)) << 80 | UInt128(random.next()), radix: 16)
        return String(repeating: "0", count: 32 - digits.count) + digits
    }

    private func names(_ replicas: [ShardView.Replica]) -> String {
        "[\(replicas.map { "\($0.node)/\($0.joined)" }.joined(separator: " "))]"
    }

    /// The values that never expire, as a member gives them to a client. Time passes until it does.
    package func contents(of shard: Int, on name: String) -> [[UInt8]: Version] {
        for _ in 1...100 {
            var answer: Result<GetShardContentsResponse, RPCError>?
            let request = GetShardContentsRequest(shard: shard)
            processes[name]?.answer(request, connection: 0, timeoutMilliseconds: 0) { answer = $0 }
            _ = run(atMost: times.longestCall) { answer != nil }
            if case .success(let response) = answer {
                let values = response.values.filter { $0.ttlMillisecondsRemaining == 0 }
                return Dictionary(values.map { ($0.key, $0.version) }) { $1 }
            }
            run(milliseconds: times.lease)
        }
        faults.append("\(name) does not give the contents of shard \(shard)")
        return [:]
    }

    package func log(_ event: @autoclosure () -> String) {
        guard isLogging else { return }
        let text = event()
        events.append("\(now - beginning): \(text)")
        if let step = steps.current?.step { steps.observer?(.log(step, time: steps.elapsed, text)) }
    }

    /// Every shard is served by the nodes that the map wants, and by nobody else.
    package func isSettled(_ map: ShardMap) -> Bool {
        map.shards.allSatisfy { shard in
            let owners = map.members(of: shard)
            return processes.keys.allSatisfy { name in
                processes[name]?.node.state(of: shard) == (owners.contains(name) ? .serving : .absent)
            }
        }
    }
}
