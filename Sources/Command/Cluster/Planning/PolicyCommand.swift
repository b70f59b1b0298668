import ArgumentParser
import KVAdmin
import KVCore
import KVMetadata
import KVOperations
import KVShardMap
import KVWire

/// The options of the placement policy that `shardkv init` and `shardkv policy` share.
struct PolicyValues: ParsableArguments {
    @Option(
        parsing: .unconditional,
        help: "The replication factor: the number of nodes that store each shard. A new cluster uses 3."
    )
    var replicas: Int?

    @Option(
        parsing: .unconditional,
        help: """
            The minimum of in-sync replicas required for writes. The value 0 selects 2 if there are three or more \
            replicas, and 1 otherwise.
            """
    )
    var minMembers: Int?

    @Option(
        parsing: .unconditional,
        help: "How long a node can be unreachable before it is replaced. A new cluster uses 5m."
    )
    var replaceAfter: Duration?

    var change: ChangePolicyRequest {
        ChangePolicyRequest(
            replicas: replicas,
            minMembers: minMembers,
            replaceAfterMilliseconds: replaceAfter.map { max($0, .zero).saturatedNanoseconds / 1_000_000 }
        )
    }

    func validate() throws {
        if let fault = change.fault { throw ValidationError(fault) }
    }
}

struct InitCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init",
        abstract: "Bootstrap a planned cluster, which places its shards automatically.",
        discussion: """
            Writes the placement policy to the registry. You can start the servers before or after this command. The \
            first shard map is created when the number of running servers reaches --nodes. If the cluster already has \
            a policy and a shard map, the command changes nothing. To change the policy, use shardkv policy.

            EXAMPLES
              shardkv init --registry etcd://10.0.0.1:2379 --nodes 3
              shardkv server --registry etcd://10.0.0.1:2379 --data-dir /var/lib/shardkv --insecure     # on each host
            """
    )

    @Option(
        parsing: .unconditional,
        help: "The number of nodes required to create the first shard map. More nodes can join later."
    )
    var nodes: Int

    @Option(
        parsing: .unconditional,
        help: "The number of shards, at most \(ClusterPolicy.maxNewShards). It cannot be changed later. (default: 256)"
    )
    var shards: Int?

    @OptionGroup var values: PolicyValues
    @OptionGroup(title: "Settings (later: shardkv settings)") var settings: SettingsOptions
    @OptionGroup var registry: RegistryOptions

    func validate() throws {
        if registry.location == nil { throw ValidationError("Give the same --registry as the servers use") }
        if nodes < 1 { throw ValidationError("--nodes must be above 0") }
        if let replicas = values.replicas, replicas > nodes {
            throw ValidationError("--replicas \(replicas) needs at least --nodes \(replicas)")
        }
        if let shards, shards < 1 { throw ValidationError("--shards must be 1…\(ClusterPolicy.maxNewShards)") }
    }

    func run() async throws {
        let bootstrap = Bootstrap(
            nodeCount: nodes,
            shardCount: shards,
            policy: values.change,
            settings: settings.change
        )
        let outcome: Bootstrap.Outcome
        let service = try registry.service()
        do {
            try await requireNoLoss(service)
            outcome = try await bootstrap.run(on: service)
        } catch let error as RPCError {
            throw CommandFailure(error.message)
        }
        if !outcome.ignored.isEmpty {
            let command = "shardkv settings \(outcome.ignored.options)"
            StandardStream.note(
                "note: the cluster already has settings, which were kept; to change them, run: \(command)"
            )
        }
        try StandardStream.output.write("\(outcome.headline)\n\(outcome.policy.text)")
    }

    /// Refuses to reduce the redundancy of a cluster that follows a map file. `init` runs unattended, so it cannot ask.
    private func requireNoLoss(_ service: AdminService) async throws {
        let record = try await service.record()
        guard record.map != nil, record.policy == nil else { return }
        var change = values.change
        change.mode = .planned
        let losses = try await PlacementLosses.ofPolicyChange(change) { try await service.call($0) }
        guard let loss = losses.first else { return }
        throw CommandFailure(
            "nothing was changed: the cluster exists, and this would \(loss); leave out --replicas and --min-members"
        )
    }
}

struct PolicyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "policy",
        abstract: "Show or change the placement policy, or pause the planner.",
        discussion: """
            Requires the administer permission. With --registry, the command accesses the registry directly, so it \
            also works while the cluster is stopped. It asks for confirmation before lowering --replicas or \
            --min-members.

            EXAMPLES
              shardkv policy
              shardkv policy --replicas 5 --replace-after 10m
              shardkv policy --pause 2h                        # for host maintenance
              shardkv policy --mode planned                    # ignores the map file from now on
              shardkv policy --mode file --shardmap map.json   # writes the active map to the file
            """
    )

    enum Mode: String, CaseIterable, ExpressibleByArgument {
        case planned, file
    }

    @Option(help: "Whether the planner or a map file assigns shards to nodes.")
    var mode: Mode?

    @OptionGroup var values: PolicyValues

    @Option(parsing: .unconditional, help: "Pause the planner for this long, such as 2h. Copies in progress continue.")
    var pause: Duration?

    @Flag(help: "Resume a paused planner.")
    var resume = false

    @OptionGroup var confirmation: Confirmation
    @OptionGroup var json: JSONOption
    @OptionGroup var options: AdminOptions

    private var change: ChangePolicyRequest {
        var change = values.change
        if let mode { change.mode = mode == .file ? .file : .planned }
        change.pauseMilliseconds = resume ? 0 : pause.map { $0.saturatedNanoseconds / 1_000_000 }
        return change
    }

    func validate() throws {
        if let pause, pause <= .zero { throw ValidationError("--pause must be above 0") }
        if pause != nil, resume { throw ValidationError("Give either --pause or --resume") }
        if let fault = change.fault { throw ValidationError(fault) }
    }

    func run() async throws {
        let policy = try await options.withAdmin { admin in
            let losses = try await PlacementLosses.ofPolicyChange(change) { try await admin.call($0) }
            try confirmation.require(toAccept: losses, isJSON: json.isOn)
            return try await admin.call(change)
        }
        try json.print(PolicyDocument(policy), or: policy.text)
        guard mode == .file, !policy.shardMap.isEmpty else { return }
        let path = options.client.shardMapPath
        if path.isEmpty { return StandardStream.note("run shardkv shardmap get to print the current shard map") }
        try options.updateMapFile(with: policy.shardMap)
        StandardStream.note("\(path) now contains the current shard map")
    }
}

/// The policy for `--json`. A cluster that follows a map file has only a mode.
struct PolicyDocument: Encodable {
    private let mode: String
    private var shards: Int?
    private var replicas: Int?
    private var minMembers: Int?
    private var replaceAfterMs: UInt64?
    private var pausedMs: UInt64?
    private var removed: [String]?

    init(_ policy: PolicyReport) {
        mode = policy.isPlanned ? "planned" : "file"
        guard policy.isPlanned else { return }
        shards = policy.shards
        replicas = policy.replicas
        minMembers = policy.minMembers
        removed = policy.removed
        replaceAfterMs = policy.replaceAfterMilliseconds
        pausedMs = policy.pausedMilliseconds
    }
}

extension PolicyReport {
    /// The policy as a table with one line per value.
    fileprivate var text: String {
        guard isPlanned else { return "mode  file\n" }
        var table = TextTable(header: ["mode", "planned"])
        table.append(["shards", "\(shards)"])
        table.append(["replicas", "\(replicas)"])
        table.append(["min-members", "\(minMembers)"])
        table.append(["replace-after", Duration.milliseconds(replaceAfterMilliseconds).shortDescription])
        if pausedMilliseconds > 0 { table.append(["paused", "for \((pausedMilliseconds + 999) / 1000)s"]) }
        if !removed.isEmpty { table.append(["removed", removed.joined(separator: " ")]) }
        return table.text
    }
}
