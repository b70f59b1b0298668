internal import Foundation
internal import KVHistory
internal import KVShardMap
internal import ShardKV
internal import TestCluster

/// The life of one cluster: its start, its rounds of faults, the loss of a machine, and the check of all calls.
struct ChaosRun {
    /// How long an outage of etcd excuses calls: its own six seconds, and five leases.
    private static let outageSeconds = 11
    /// For so long `status` tells of a link that has lost packets.
    private static let linkMemory = Duration.seconds(10)
    /// A key must be readable after this long. Two disks of three take up to 50 leases to bring a shard back.
    private static let readSeconds = 120
    /// The longest TTL that a `Caller` gives.
    private static let imminentExpiry = Duration.seconds(3)

    private let cluster: ChaosCluster
    private let recorder: Recorder
    private let person: Operator
    private let sums = Sums()

    init(_ cluster: ChaosCluster) {
        self.cluster = cluster
        recorder = cluster.recorder
        person = Operator(cluster)
    }

    func run() async -> ChaosReport {
        let supervisor = Task { try await cluster.supervise() }
        var failures: [String] = []
        do {
            try cluster.views.start()
            try await cluster.boot()
            try await cluster.waitUntilReady("at the start")
            if cluster.scenario.isNearlyFull { try await Sessions(cluster: cluster).fill() }
            try await runRounds()
        } catch { failures.append("\(error)") }
        await cluster.views.stop()
        supervisor.cancel()
        _ = await supervisor.result
        try? await cluster.stop(cluster.runningNodes, etcd: cluster.nodes)
        return ChaosReport(
            cluster.scenario,
            recorder.record,
            map: cluster.views.map,
            failures: failures + cluster.deaths
        )
    }

    private func runRounds() async throws {
        let observer = Observer(client: try cluster.makeClient(3, seconds: 20), recorder: recorder)
        let events = try await observer.client.watch(prefix: "", from: .existing)
        let watcher = Task { try await observer.follow(events) }
        defer { watcher.cancel() }
        let resident = Resident(cluster)
        if cluster.scenario.has({ $0 == .daysPass }) {
            // The nodes' open connections have the first certificates, which expire after 30 days.
            try cluster.base.renewCertificates(days: ClusterCalendar.maxDays + 30)
            resident.start()
        }
        defer { resident.stop() }
        var quietAt = ContinuousClock.now
        for (index, round) in cluster.scenario.rounds.enumerated() {
            if round.stormMilliseconds == nil, round.faults[0].kind.showsInStatus {
                try await Task.sleep(until: quietAt)
            }
            recorder.note("round \(index + 1): \(round)")
            let load = Load(cluster: cluster, sums: sums, observer: observer, round: index + 1)
            quietAt = try await run(round, under: load) + Self.linkMemory
            if round.stormMilliseconds != nil || round.isIncident { try await checkConvergence(observer) }
            if round.isIncident, let lost = round.lost { try await lose(lost) }
        }
        await observer.client.close()
        try await readAll()
    }

    // MARK: One round

    /// - Returns: when its faults ended.
    private func run(_ round: Round, under load: Load) async throws -> ContinuousClock.Instant {
        let timeout = round.timeoutSeconds(etcdLeader: try await cluster.base.etcd?.leader())
        let injector = Injector(round, into: cluster)
        try cluster.setPreferred(round.promisesProgress)
        recorder.isLoaded = true
        // A siege mostly waits for timeouts, so it needs fewer calls.
        let pause = cluster.setup.pauseMilliseconds * (round.stormMilliseconds == nil ? 4 : 1)
        async let calls: Void = load.run(timeoutSeconds: timeout, pause: pause)
        defer { recorder.isLoaded = false }
        // On a busy machine the first calls take long.
        try await recorder.waitForWrites()
        if !cluster.views.isWhole { try await cluster.waitUntilReady("before \(round)") }
        cluster.views.protectAll(but: round.suspects)
        recorder.promiseProgress(round.promisesProgress)
        async let faults: Void = injector.run()
        if let milliseconds = round.stormMilliseconds {
            try await Task.sleep(for: .milliseconds(milliseconds))
        } else if round.isIncident {
            try await faults
        } else {
            // The faults outlast the calls that they hit first, so that their end cannot save those.
            try await endure(round, seconds: (round.cutsEtcd ? Self.outageSeconds + timeout : 0) + timeout + 1)
        }
        let lost = round.isIncident ? nil : round.lost
        if let lost {
            recorder.isLoaded = false
            try await calls
            try await lose(lost)
        }
        injector.end()
        try await faults
        let end = ContinuousClock.now
        if lost == nil {
            // The load covers the return of the nodes, but not the minute for which some stay away.
            _ = try await cluster.status(waitingFor: 5)
            recorder.isLoaded = false
            try await calls
            try await cluster.waitUntilReady("after \(round)")
        }
        cluster.views.protectAll(but: nil)
        try cluster.setPreferred(false)
        return end
    }

    private func lose(_ machine: String) async throws {
        cluster.views.protectAll(but: nil)
        recorder.note("\(machine) is permanently lost")
        try await cluster.stop([machine], etcd: [machine])
    }

    /// Lets the operator act at a random moment, and checks what `status` says at the end.
    private func endure(_ round: Round, seconds: Int) async throws {
        let (fault, start) = (round.faults[0], ContinuousClock.now)
        guard round.suspects != nil else { return try await Task.sleep(for: .seconds(3 * seconds)) }
        async let advised: Void = {
            try await Task.sleep(for: .milliseconds(fault.seed % UInt64(1000 * (seconds - 1))))
            try await person.followAdvice(mayChangeMap: false)
        }()
        try await Task.sleep(until: start + .seconds(seconds) - .milliseconds(500))
        try await person.checkDiagnosis(of: fault)
        try await advised
        if round.lost != nil { try await person.followAdvice(mayChangeMap: true) }
        try await Task.sleep(until: start + .seconds(seconds))
    }

    // MARK: Without faults

    /// Checks that all replicas of every key and the watcher agree.
    private func checkConvergence(_ observer: Observer) async throws {
        try await person.removeSpare()
        let (client, map) = (try cluster.makeClient(seconds: Self.readSeconds), cluster.views.map!)
        try await forEachKey { key in
            // Stale reads agree only on a key that rests, so an imminent expiry must be committed first.
            let store = RecordingStore(store: client, caller: "end", recorder: recorder)
            while let ttl = try await store.getEntry(key)?.ttl, ttl <= Self.imminentExpiry {
                try await Task.sleep(for: ttl)
            }
            for node in map.members(of: map.shard(ofKey: key)) {
                let replica = RecordingStore(store: try client.replica(node), caller: "end.\(node)", recorder: recorder)
                // A call to one node fails at once while that node is out of the shard. Every answer is checked.
                try await eventually("\(node) serves its shards", within: Double(Self.readSeconds)) {
                    do { _ = try await replica.get(key, staleAllowed: true) } catch { return false }
                    return true
                }
            }
        }
        let unwatched = try await Observer(client: client, recorder: recorder).unwatchedKeys()
        if !unwatched.isEmpty { recorder.report(.convergence, "the watcher's copy differs in \(unwatched.prefix(9))") }
        recorder.count(checked: .convergence)
        await client.close()
    }

    /// Reads everything, with the operator's help if a shard does not answer. Each acknowledged write was on two
    /// machines, and only one is lost, so the check of the history allows no loss.
    private func readAll() async throws {
        let client = try cluster.makeClient(seconds: 5)
        let store = RecordingStore(store: client, caller: "end", recorder: recorder)
        let deadline = ContinuousClock.now + .seconds(Self.readSeconds)
        while true {
            do {
                try await forEachKey { _ = try await store.get($0) }
                try await Bank(store).audit()
                // Counters begin anew if their shard has lost its memory.
                let complaints = recorder.record.history.losses.isEmpty ? try await sums.complaints(client) : []
                for complaint in complaints { recorder.report(.linearizability, complaint) }
                return await client.close()
            } catch {
                guard ContinuousClock.now < deadline else {
                    throw ChaosError("a key cannot be read at the end: \(error)")
                }
                try await person.followAdvice(mayChangeMap: false)
            }
        }
    }

    private func forEachKey(_ read: @escaping @Sendable ([UInt8]) async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, key) in Set(recorder.record.history.operations.map(\.key)).enumerated() {
                if index >= 16 { try await group.next() }
                group.addTask { try await read(key) }
            }
            try await group.waitForAll()
        }
    }
}
