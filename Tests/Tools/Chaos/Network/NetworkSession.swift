internal import Foundation
internal import KVHistory
internal import KVSharding
internal import ShardKV
internal import TestCluster

/// The life of one cluster: its start, its runs with one fault each, the loss of a machine, and the check of all calls.
final class NetworkSession: Sendable {
    private static let clientCount = 2
    private static let callersPerClient = 3
    /// How long an outage of the registry lasts at most, and how long the cluster may take afterwards: five leases.
    private static let outageSeconds = 6
    private static let graceSeconds = 5

    private let plan: NetworkPlan
    private let cluster: HostedCluster
    private let recorder: Recorder
    private let person: Operator
    private let copies: CopiesChecker
    private let sums = Sums()
    private let pauseMilliseconds: Int

    /// - Parameter pauseMilliseconds: the longest that a caller waits before its next call.
    init(_ cluster: HostedCluster, pauseMilliseconds: Int) {
        plan = cluster.plan
        self.cluster = cluster
        self.pauseMilliseconds = pauseMilliseconds
        recorder = Recorder(shardCount: NetworkPlan.shardCount, hasDisks: plan.hasDisks)
        copies = CopiesChecker(isPlanned: plan.isPlanned)
        person = Operator(cluster, recorder)
    }

    /// - Parameter tell: gets each run when it has ended.
    func run(tell: (NetworkReport.Run) -> Void) async -> NetworkReport {
        var report = NetworkReport(plan: plan)
        let watch = Task { await copies.watch(cluster.registry, recorder) }
        do {
            try await cluster.begin()
            try await waitUntilWhole("at the start")
            for index in plan.faults.indices {
                report.runs.append(try await run(index))
                tell(report.runs[index])
            }
            report.failures += try await readAll()
        } catch { report.failures.append("\(error)") }
        report.failures += cluster.died.map { "\($0) ended by itself" }
        watch.cancel()
        person.leave()
        await cluster.close()
        report.finish(recorder, incrementCount: sums.incrementCount)
        return report
    }

    private func waitUntilWhole(_ moment: String) async throws {
        // Nodes may seem ready for a moment, before they learn that they were dropped.
        for _ in 1...100 {
            try await cluster.waitUntilReady(moment)
            if copies.isWhole { return }
            try await Task.sleep(for: .milliseconds(300))
        }
        throw ChaosError("status says ready \(moment), but a shard lacks a member")
    }

    // MARK: One run

    private func run(_ index: Int) async throws -> NetworkReport.Run {
        let (fault, isLast) = (plan.faults[index], index == plan.faults.count - 1)
        // The quality of links tells of a fault for ten seconds. The next one may show only there, or be repaired.
        if index > 0, fault.isIntermittent || plan.isPlanned && plan.faults[index - 1].isIntermittent {
            try await Task.sleep(for: .seconds(10))
        }
        let hitsLeader = fault.disturbedEtcdHosts.contains(try await cluster.etcdLeader())
        var run = NetworkReport.Run(plan: plan, fault: fault, timeoutSeconds: hitsLeader ? 10 : 3)
        let clients = try (1...Self.clientCount).map { _ in
            try cluster.makeClient(timeout: .seconds(run.timeoutSeconds))
        }
        recorder.beginLoad()
        let load = Task { await self.load(clients, run: index) }
        defer { recorder.endLoad() }
        try await recorder.waitForWrites()
        if !copies.isWhole { try await waitUntilWhole("before \(fault)") }
        copies.begin(suspects: fault.suspects)
        let begin = recorder.now
        recorder.note("run \(index + 1): \(fault)")
        if fault.hasRegistryOutage { try await cluster.hosts.block(port: NetworkFault.etcdPort, on: plan.nodes) }
        async let outage: Void = fault.hasRegistryOutage ? endOutage(with: fault, run: index) : ()
        // The fault outlasts the calls that it hits first, so that its end cannot save them.
        let excused = fault.hasRegistryOutage ? Self.outageSeconds + Self.graceSeconds + run.timeoutSeconds : 0
        let seconds = excused + run.timeoutSeconds + 1
        run.status = try await endure(fault, seconds: seconds, run: index, mayChangeMap: isLast)
        try await outage
        run.isRepaired = plan.isPlanned && copies.isWhole
        if !isLast {
            try await mend(fault)
            try await waitUntilWhole("after \(fault)")
        }
        recorder.endLoad()
        await load.value
        for client in clients { await client.close() }
        run.copies = copies.end()
        (run.callCount, run.failedCalls) = recorder.takeCalls()
        run.longestCallMilliseconds = recorder.history.longestCall(since: max(begin, recorder.checkedSince))
        if isLast {
            recorder.note("\(plan.lost) is lost for good")
            await cluster.switchOff(plan.lost)
            try await mend(fault, isLost: fault.node == plan.lost)
        }
        return run
    }

    /// No shard can change its members during the outage, so only calls that begin some time after it must succeed.
    private func endOutage(with fault: NetworkFault, run: Int) async throws {
        var random = SeededRandom.stream(UInt64(20 + run), of: plan.seed)
        recorder.excuseCalls(begunBefore: .max)
        try await Task.sleep(for: .seconds(Self.outageSeconds - 1))
        try await cluster.hosts.block(port: nil, on: [fault.node])
        try await Task.sleep(for: .milliseconds(random.number(0...900)))
        try await cluster.hosts.block(port: nil, on: plan.nodes.filter { $0 != fault.node })
        recorder.note("all nodes reach etcd again")
        recorder.excuseCalls(begunBefore: recorder.now + UInt64(Self.graceSeconds) * 1_000_000)
    }

    private func load(_ clients: [ShardKVClient], run: Int) async {
        await withTaskGroup(of: Void.self) { group in
            for (index, client) in clients.enumerated() {
                let series = "r\(run + 1)c\(index + 1)"
                for number in 1...Self.callersPerClient {
                    let name = "\(series).\(number)"
                    let store = RecordingStore(store: client, caller: name, recorder: recorder, series: series)
                    let random = SeededRandom.stream(UInt64(1000 * (run + 1) + 10 * index + number), of: plan.seed)
                    group.addTask {
                        var contents = Contents(keyCount: 30)
                        if self.plan.faults[run].needsLargeValues { contents.valueBytesMax = 4096 }
                        var caller = Caller(store, contents, random)
                        caller.writesNewKeys = true
                        await caller.call(pause: self.pauseMilliseconds)
                    }
                }
                group.addTask {
                    await self.sums.increment(client, self.recorder, pauseMilliseconds: self.pauseMilliseconds)
                }
            }
        }
    }

    /// Begins a fault, and lets the operator act at a random moment of it.
    /// - Returns: what `status` said when the fault had lasted for most of that time.
    private func endure(_ fault: NetworkFault, seconds: Int, run: Int, mayChangeMap: Bool) async throws -> StatusText {
        var random = SeededRandom.stream(UInt64(10 + run), of: plan.seed)
        let packets = fault.packets(among: plan.nodes + [HostedCluster.spare])
        try await cluster.hosts.drop(packets)
        if fault.kind == .machineDies { await cluster.switchOff(fault.node) }
        if fault.kind == .throttled { try cluster.limit(fault.node, cores: 0.01) }
        let end = ContinuousClock.now + .seconds(seconds)
        let moment = ContinuousClock.now + .milliseconds(random.number(0...1000 * (seconds - 1)))
        async let advised: Void = {
            try await Task.sleep(until: moment, clock: .continuous)
            try await self.person.followAdvice(mayChangeMap: false)
        }()
        async let status = {
            try await Task.sleep(until: end - .milliseconds(500), clock: .continuous)
            return try await self.person.look()
        }()
        var turn = plan.nodes.firstIndex(of: fault.node)!
        while ContinuousClock.now < end, fault.kind == .flapping || fault.kind == .pausesInTurn {
            let node = plan.nodes[turn % plan.nodes.count]
            if fault.kind == .pausesInTurn { cluster.signal(SIGSTOP, to: node) }
            try await Task.sleep(for: .milliseconds(random.number(300...1500)))
            if fault.kind == .pausesInTurn {
                cluster.signal(SIGCONT, to: node)
            } else {
                try await cluster.hosts.drop([])
            }
            try await Task.sleep(for: .milliseconds(random.number(100...700)))
            if fault.kind == .flapping { try await cluster.hosts.drop(packets) }
            turn += 1
        }
        try await advised
        let text = try await status
        if mayChangeMap { try await person.followAdvice(mayChangeMap: true) }
        try await Task.sleep(until: end, clock: .continuous)
        return text
    }

    /// - Parameter isLost: the faulty machine stays switched off.
    private func mend(_ fault: NetworkFault, isLost: Bool = false) async throws {
        recorder.note("the fault ends")
        try await cluster.hosts.drop([])
        if fault.kind == .throttled { try cluster.limit(fault.node, cores: nil) }
        if fault.kind == .machineDies, !isLost { try cluster.switchOn(fault.node) }
    }

    // MARK: The end

    /// Reads every key, with the operator's help if a shard does not answer. Each acknowledged write was on two
    /// machines, and only one is lost, so the check of the history allows no loss.
    /// - Returns: what is wrong with the sums.
    private func readAll() async throws -> [String] {
        let client = try cluster.makeClient(timeout: .seconds(5))
        let store = RecordingStore(store: client, caller: "end", recorder: recorder)
        let deadline = ContinuousClock.now + .seconds(120)
        var keys = Array(Set(recorder.history.operations.map(\.key)))
        while true {
            do {
                while let key = keys.last {
                    _ = try await store.get(key)
                    keys.removeLast()
                }
                let complaints = try await sums.complaints(client)
                await client.close()
                return complaints
            } catch {
                guard ContinuousClock.now < deadline else {
                    await client.close()
                    return ["a key cannot be read after the loss of \(plan.lost): \(error)"]
                }
                try await person.followAdvice(mayChangeMap: false)
            }
        }
    }
}
