internal import KVAdmin
internal import KVCore
internal import KVDiskLog
internal import KVHistory
internal import KVMetadata
internal import KVRegistry
internal import KVShardMap
internal import KVStatus
internal import KVWire

/// Runs commands in the healed cluster, where their outcomes are certain. Questions, dry runs and mistakes must change
/// nothing, and changes at the same time must all take effect.
final class SimulatedReview {
    private typealias Command = (title: String, body: (Admin, ConsoleConnections) async throws -> Void)

    private let schedule: FaultSchedule
    private let console: SimulatedConsole
    private let verdict: Verdict
    private var random: SeededRandom
    private var faults: [String] = []

    private var cluster: SimulatedCluster { schedule.cluster }

    init(_ schedule: FaultSchedule, _ console: SimulatedConsole, _ verdict: Verdict) {
        self.schedule = schedule
        self.console = console
        self.verdict = verdict
        random = SeededRandom.stream(34, of: schedule.scenario.seed)
    }

    func run() {
        guard random.chance(0.3), let map = cluster.map, !cluster.needsRebuild else { return }
        let views = cluster.viewCount
        let policy = cluster.policy.flatMap { $0.isPlanned ? $0 : nil }
        let node = map.members(of: 1).randomElement(using: &random)!
        let commands = questions(about: node, map, policy) + mistakes(about: node, map, policy).map(refusing)
        let before = decisions
        let chosen = commands.shuffled(using: &random).prefix(6)
        run(atOnce: Array(chosen))
        expect(decisions == before, "one of \(chosen.map(\.title)) changes the registry")
        if random.chance(0.5) { changeAtOnce(policy) }
        if cluster.viewCount == views { verdict.report(.wrongCommand, faults) }
    }

    /// The values of the registry that only commands and the planner write.
    private var decisions: [String: [UInt8]] {
        let entries = cluster.registry.table.entries(since: 0)
            .filter { ["map", ClusterPolicy.key, ClusterSettings.key].contains($0.key) }
        return Dictionary(uniqueKeysWithValues: entries.map { ($0.key, $0.value) })
    }

    private var settings: ClusterSettings? { decisions[ClusterSettings.key].flatMap { try? ClusterSettings(json: $0) } }

    private func expect(_ holds: Bool, _ text: @autoclosure () -> String) {
        verdict.count(.commands)
        if !holds { faults.append(text()) }
    }

    private func run(atOnce commands: [Command]) {
        let tasks = commands.map { command in
            console.run(command.title, mayUseRegistry: true) { [self] admin, nodes in
                do { try await command.body(admin, nodes) } catch { faults.append("\(command.title) fails: \(error)") }
            }
        }
        _ = cluster.run(atMost: 31 * schedule.scenario.leaseMilliseconds) { tasks.allSatisfy(\.isFinished) }
    }

    // MARK: Commands that change nothing

    /// - Parameter policy: nil if the cluster follows a map file.
    private func questions(about node: String, _ map: ShardMap, _ policy: ClusterPolicy?) -> [Command] {
        var commands: [Command] = []
        func add(_ title: String, _ body: @escaping (Admin, ConsoleConnections) async throws -> Void) {
            commands.append((title, body))
        }
        add("policy") { [self] admin, _ in
            let report = try await admin.call(GetPolicyRequest())
            guard let policy else {
                return expect(!report.isPlanned && report.shardMap == map.json(), "policy shows \(report)")
            }
            let isRight = report.replicas == policy.replicas && Set(report.removed) == policy.removed
            expect(report.isPlanned && isRight && report.shards == map.numShards, "policy shows \(report) of \(policy)")
        }
        add("offer the first map file") { [self] _, nodes in
            let first = schedule.scenario.lastMap
            _ = try await MapPublisher(RegistryConnection(nodes.task)).publish(
                first,
                isChange: false,
                routing: map.routing
            )
        }
        guard let policy else {
            add("node remove \(node) --dry-run") { [self] admin, _ in
                // The other nodes may be too few.
                guard let change = try? await MapChange(ChangePolicyRequest(remove: [node]), admin) else { return }
                expect(change.current == map && change.next.nodes[node] == nil, "a dry run keeps \(node)")
                expect(change.undoing?.hasSameContent(as: map) == true, "a removal cannot be undone")
            }
            return commands
        }
        add("plan --without \(node)") { [self] admin, _ in
            if map.nodes.count > 1 { check(try await admin.plan(without: [node]), without: node, map, policy) }
        }
        add("policy --replace-after 1h --dry-run") { [self] admin, _ in
            let report = try await admin.call(ChangePolicyRequest(replaceAfterMilliseconds: 3_600_000, isDryRun: true))
            expect(report.replaceAfterMilliseconds == 3_600_000, "a dry run shows \(report)")
        }
        add("init") { [self] _, nodes in
            let settings = SettingsChange(maxKeyBytes: 77)
            let outcome = try await Bootstrap(nodeCount: 1, shardCount: nil, settings: settings)
                .run(on: AdminService(RegistryConnection(nodes.task), clock: nodes.task))
            expect(outcome.ignored == settings && outcome.policy.replicas == policy.replicas, "init gives \(outcome)")
        }
        return commands
    }

    private func check(_ plan: GetPlanResponse, without node: String, _ map: ShardMap, _ policy: ClusterPolicy) {
        let removal = plan.removal ?? RemovalReport()
        let isPossible = map.nodeNames.count { $0 != node && !policy.removed.contains($0) } >= policy.replicas
        let text = "the plan without \(node) is \(plan)"
        expect(plan.nodes == map.nodeNames, text)
        expect(removal.replicasLeft == map.shards(of: node).count, text)
        expect(removal.refusal.isEmpty == isPossible, text)
        expect(removal.isInForce == policy.removed.contains(node), text)
    }

    /// Commands that must be refused.
    private func mistakes(about node: String, _ map: ShardMap, _ policy: ClusterPolicy?) -> [Command] {
        var requests = [
            ChangePolicyRequest(remove: ["nobody"]), ChangePolicyRequest(remove: [node], add: [node]),
            ChangePolicyRequest(remove: map.nodeNames),
            ChangePolicyRequest(mode: .planned, replicas: map.nodes.count + 1),
            ChangePolicyRequest(mode: .planned, minMembers: 9), ChangePolicyRequest(add: ["new"], address: "nowhere"),
            ChangePolicyRequest(mode: .planned, replaceAfterMilliseconds: 999),
            policy == nil ? ChangePolicyRequest(replicas: 1) : ChangePolicyRequest(shardMap: map.json()),
        ]
        let members = Dictionary(uniqueKeysWithValues: map.shards.map { ($0, map.members(of: $0)) })
        if let other = try? ShardMap(
            numShards: map.numShards,
            hashTags: !map.hashTags,
            nodes: map.nodes,
            members: members
        ) {
            requests.append(ChangePolicyRequest(shardMap: other.json()))
        }
        var changes = [SettingsChange(maxValueBytes: 1 << 31), SettingsChange(format: DataFormat.newest + 1)]
        // The nodes have memory for requests of 64 MiB.
        changes.append(
            cluster.hasDisks ? SettingsChange(maxValueBytes: 65 << 20) : SettingsChange(durability: .durable)
        )
        var commands: [Command] = []
        func add(_ title: String, _ body: @escaping (Admin, ConsoleConnections) async throws -> Void) {
            commands.append((title, body))
        }
        for request in requests { add("\(request)") { admin, _ in try await admin.call(request) } }
        for change in changes { add("\(change)") { admin, _ in _ = try await admin.change(change) } }
        add("node may-stop nobody") { admin, _ in _ = try await admin.verdict(onStopping: "nobody", wait: .zero) }
        add("node remove of all") { admin, _ in
            try await NodeRemoval(ChangePolicyRequest(remove: map.nodeNames), wait: .zero, admin).run()
        }
        add("recover --shard 1 --without \(node)") { admin, nodes in
            _ = try await Recovery(shard: 1, status: nodes.status(of: nil), admin, nodes).steps(without: .node(node))
        }
        add("registry rebuild") { _, nodes in _ = try await RegistryRebuild(without: [], nodes).run() }
        return commands
    }

    private func refusing(_ command: Command) -> Command {
        (
            command.title,
            { [self] admin, nodes in
                let isAccepted = (try? await command.body(admin, nodes)) != nil
                expect(!isAccepted, "\(command.title) is accepted")
            }
        )
    }

    // MARK: Changes

    /// Several operators change different fields of the same values.
    private func changeAtOnce(_ policy: ClusterPolicy?) {
        var limit = SettingsChange()
        limit.databaseLimits[11] = 1 << 30
        let changes = [limit, SettingsChange(maxKeyBytes: 7777)]
        var commands = changes.map { change -> Command in
            ("\(change)", { admin, _ in _ = try await admin.change(change) })
        }
        if policy != nil {
            let requests = [
                ChangePolicyRequest(replaceAfterMilliseconds: 7777), ChangePolicyRequest(pauseMilliseconds: 1),
            ]
            commands += requests.map { request -> Command in
                ("\(request)", { admin, _ in try await admin.call(request) })
            }
        }
        let expectedSettings = settings.map { changes.reduce($0) { $0.applying($1) } }
        run(atOnce: commands)
        expect(settings == expectedSettings, "two changes of the settings leave \(settings as Any)")
        guard var expected = policy, let found = cluster.policy else { return }
        expected.replaceAfterMilliseconds = 7777
        expected.pausedUntilMilliseconds = max(1, found.pausedUntilMilliseconds)
        expect(found == expected, "two changes of the policy leave \(found)")
    }
}
