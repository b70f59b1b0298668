import ArgumentParser
import KVCore
import KVEventLoop
import KVRegistry
import KVSharding
import ShardKVServer

/// The parts of the policy that `init` and `policy` both set.
struct PolicyValues: ParsableArguments {
    @Option(parsing: .unconditional, help: "How many nodes hold each shard. A new cluster has 3.")
    var replicas: Int?

    @Option(
        parsing: .unconditional,
        help: "A shard with fewer members refuses writes; 0 = 2 from three replicas on, otherwise 1."
    )
    var minMembers: Int?

    @Option(parsing: .unconditional, help: "How long a node is silent before it is replaced. A new cluster has 5m.")
    var replaceAfter: Duration?

    var isEmpty: Bool { replicas == nil && minMembers == nil && replaceAfter == nil }

    func validate() throws {
        if let replicas, !(1...255).contains(replicas) { throw ValidationError("--replicas must be 1…255") }
        if let minMembers, !(0...255).contains(minMembers) { throw ValidationError("--min-members must be 0…255") }
        if let replaceAfter, replaceAfter < .seconds(1) { throw ValidationError("--replace-after must be at least 1s") }
    }

    func apply(to policy: inout ClusterPolicy, in record: ClusterRecord) throws(CommandFailure) {
        if let replaceAfter { policy.replaceAfterMilliseconds = replaceAfter.saturatedNanoseconds / 1_000_000 }
        if let replicas {
            policy.replicas = replicas
            try record.requireNodes(for: policy)
        }
        guard let minMembers else { return }
        guard minMembers <= policy.replicas else {
            throw CommandFailure("--min-members is \(minMembers), and a shard has only \(policy.replicas) replicas")
        }
        policy.minMembers = minMembers == 0 ? nil : minMembers
    }
}

struct InitCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init",
        abstract: "Begin a planned cluster, which places its shards by itself.",
        discussion: """
            Writes the policy to the registry. The servers may start before or after it; the first shard map comes when \
            --nodes of them run. Once the cluster has a policy and a map, the command changes nothing: use shardkv \
            policy.

            EXAMPLES
              shardkv init --registry etcd://10.0.0.1:2379 --nodes 3
              shardkv server --registry etcd://10.0.0.1:2379 --insecure      # on each host
            """
    )

    @Option(parsing: .unconditional, help: "How many nodes the first shard map waits for. More may join at any time.")
    var nodes: Int

    @Option(parsing: .unconditional, help: "How many shards; fixed for the life of the cluster. (default: 256)")
    var shards: Int?

    @OptionGroup var values: PolicyValues
    @OptionGroup(title: "Settings (later: shardkv settings)") var settings: SettingsOptions
    @OptionGroup var registry: RegistryOptions

    func validate() throws {
        if registry.location == nil { throw ValidationError("Give the servers' --registry") }
        if nodes < 1 { throw ValidationError("--nodes must be above 0") }
        if let replicas = values.replicas, replicas > nodes {
            throw ValidationError("--replicas \(replicas) needs at least --nodes \(replicas)")
        }
        if let shards, !(1...ShardMap.maxShards).contains(shards) {
            throw ValidationError("--shards must be 1…\(ShardMap.maxShards)")
        }
    }

    func run() async throws {
        let cluster = try OperatedCluster(registry)
        // Before the policy, which lets the waiting servers start.
        try await prepareSettings(of: cluster)
        var headline = ""
        let policy = try await cluster.changePolicy { record throws(CommandFailure) in
            if let policy = record.policy, record.map != nil {
                headline = "the cluster exists, and nothing was changed; shardkv policy changes it"
                return policy
            }
            let count = record.identity?.shardCount ?? shards ?? ClusterPolicy.defaultShardCount
            if let shards, shards != count {
                throw CommandFailure("the cluster has \(count) shards, which never changes: leave out --shards")
            }
            let replicas = min(nodes, ClusterPolicy.defaultReplicas)
            var policy =
                record.policyKeepingMap ?? ClusterPolicy(nodeCount: nodes, shardCount: count, replicas: replicas)
            try values.apply(to: &policy, in: record)
            headline =
                record.map == nil
                ? "the cluster begins when \(nodes) node\(nodes == 1 ? " runs" : "s run")"
                : "the cluster is planned now"
            return policy
        }
        try StandardStream.output.write("\(headline)\n\(policy.text)")
    }

    private func prepareSettings(of cluster: OperatedCluster) async throws(CommandFailure) {
        let existing: ClusterSettings?
        do throws(RegistryError) {
            existing = try await StoredSettings(cluster.registry).prepare(settings.change)
        } catch { throw CommandFailure(error.message) }
        guard let ignored = existing.map(settings.change.differing(from:)), !ignored.isEmpty else { return }
        StandardStream.note(
            "note: the cluster has its settings already; to change them, run: shardkv settings \(ignored.options)"
        )
    }
}

struct PolicyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "policy",
        abstract: "Show or change what the planner aims at, pause it, or change the cluster's mode.",
        discussion: """
            It needs access to the registry, and asks any node where that is.

            EXAMPLES
              shardkv policy
              shardkv policy --replicas 5 --replace-after 10m
              shardkv policy --pause 2h                        # for work on the hosts
              shardkv policy --mode planned                    # the map file counts no more
              shardkv policy --mode file --shardmap map.json   # writes the map in force to the file
            """
    )

    enum Mode: String, CaseIterable, ExpressibleByArgument {
        case planned, file
    }

    @Option(help: "What places the shards: the planner, or a map file.")
    var mode: Mode?

    @OptionGroup var values: PolicyValues

    @Option(parsing: .unconditional, help: "Move no replica for so long, such as 2h. Copies under way go on.")
    var pause: Duration?

    @Flag(help: "End a pause.")
    var resume = false

    @OptionGroup var options: PolicyOptions

    private var setsValues: Bool { !values.isEmpty || pause != nil || resume }

    func validate() throws {
        if let pause, pause <= .zero { throw ValidationError("--pause must be above 0") }
        if pause != nil, resume { throw ValidationError("Give either --pause or --resume") }
        if mode == .file, setsValues { throw ValidationError("--mode file has no policy: edit the map instead") }
    }

    func run() async throws {
        let cluster = try await options.open()
        guard mode != nil || setsValues else {
            let record = try await cluster.read()
            if record.map != nil, !record.isPlanned { return try StandardStream.output.write(ClusterPolicy.fileText) }
            return try StandardStream.output.write(try record.plannedPolicy(or: "").text)
        }
        let policy = try await cluster.changePolicy { record throws(CommandFailure) in
            let kept = record.isPlanned || mode == nil ? nil : record.policyKeepingMap
            var policy = if let kept { kept } else { try record.plannedPolicy(or: "add --mode planned") }
            policy.isPlanned = mode != .file
            try values.apply(to: &policy, in: record)
            if resume { policy.pausedUntilMilliseconds = 0 }
            if let pause {
                policy.pausedUntilMilliseconds = SteadyClock.wall.milliseconds + pause.saturatedNanoseconds / 1_000_000
            }
            return policy
        }
        try StandardStream.output.write(policy.text)
        guard mode == .file, let map = try await cluster.read().map else { return }
        let path = options.client.shardMapPath
        if path.isEmpty { return StandardStream.note("shardkv shardmap get prints the map in force") }
        try FollowedFile.replace(path, with: map.json(), mode: 0o644)
        StandardStream.note("\(path) has the map in force")
    }
}

extension ClusterPolicy {
    fileprivate static let fileText = "mode  file\n"

    /// A line for each value.
    fileprivate var text: String {
        guard isPlanned else { return Self.fileText }
        var table = TextTable(header: ["mode", "planned"])
        table.append(["shards", "\(shardCount)"])
        table.append(["replicas", "\(replicas)"])
        table.append(["min-members", "\(min(replicas, minMembers ?? (replicas >= 3 ? 2 : 1)))"])
        table.append(["replace-after", Duration.milliseconds(replaceAfterMilliseconds).shortDescription])
        let left = WallTime(milliseconds: pausedUntilMilliseconds).milliseconds(since: SteadyClock.wall)
        if left > 0 { table.append(["paused", "for \((left + 999) / 1000)s"]) }
        if !removed.isEmpty {
            table.append(["removed", removed.sorted(by: NaturalOrder.precedes).joined(separator: " ")])
        }
        return table.text
    }
}
