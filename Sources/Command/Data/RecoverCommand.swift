import ArgumentParser
import Glibc
import KVCluster
import KVRegistry
import KVSharding
import KVConnections
import KVStatus
import KVWire
import NIOPosix
import ShardKV
import ShardKVServer

struct RecoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Recover a shard without a permanently lost node, or acknowledge a loss.",
        discussion: """
            A shard waits for a node that may have records which no other node has. If that node is lost for good, \
            this command ends the wait. It refuses while that node answers, or any node serves the shard. It first \
            shows which copy the shard will resume from and how old that copy is, and asks for confirmation. It needs \
            the permission administer, or access to the registry: run it as the servers' user on their machine, or add \
            their --registry.

            A shard also waits if its members have started without their data directories. Mount those, and start the \
            nodes again. If the directories are lost for good, or damaged, --without-disks ends the wait.

            A durable shard never accepts a loss by itself. Without any of these options, the command changes nothing, \
            and shows what each choice would lose.

            A recovery that may have lost acknowledged writes is reported by shardkv status and by the alert \
            ShardKVRecordsLost. The report survives restarts until you clear it with --acknowledge.

            EXAMPLES
              shardkv recover                            # what each choice would lose
              shardkv recover --shard 3 --without n2
              shardkv recover --without n2               # all shards that wait for n2
              shardkv recover --without-disks            # all shards whose members have lost their disks
              shardkv recover --acknowledge              # all shards that report a loss
            """
    )

    @Option(help: "The shard's number. (default: all shards that wait for the node)")
    var shard: Int?

    @Option(help: "The node whose data is lost.")
    var without: String?

    @Flag(help: "Declare the missing or damaged records of running nodes permanently lost.")
    var withoutDisks = false

    @Flag(help: "Stop reporting the losses that shardkv status shows. No record changes.")
    var acknowledge = false

    @Flag(help: "Do not ask for confirmation.")
    var yes = false

    @Flag(help: "Print everything, even if the text is longer than a screen.")
    var all = false

    @Flag(help: "Print JSON, and do not ask. Without --yes nothing is changed.")
    var json = false

    @OptionGroup var registry: RegistryOptions
    @OptionGroup var secret: ClusterSecretOption
    @OptionGroup var options: ClientOptions

    private static let acknowledgementTimeout = Duration.seconds(15)

    private var lost: String { without ?? "the missing disks" }
    private var choiceCount: Int { [without != nil, withoutDisks, acknowledge].count { $0 } }

    func validate() throws {
        guard without?.isEmpty != true, choiceCount == 1 || choiceCount == 0 && !yes && !json else {
            throw ValidationError(
                "name what is lost: either --without NODE or --without-disks; or use --acknowledge alone"
            )
        }
    }

    func run() async throws {
        let status = try await askAllNodes()
        if let shard, !status.map.shards.contains(shard) {
            throw CommandFailure("there is no shard \(shard): the shard map has 1 to \(status.map.numShards)")
        }
        let answers = status.nodes.compactMap { try? $0.answer.get() }
        let waiting = Set(
            answers.flatMap(\.shards).filter { shard in
                without.map(shard.awaited.contains) ?? [.waiting, .joining].contains(shard.state)
            }
            .map(\.shard)
        ).sorted()
        var registry = registry
        registry.location =
            registry.location
            ?? answers.map(\.registry).first { $0.hasPrefix("etcd://") || options.shardMapPath.isEmpty }
        let servers = try await connect(to: status, registry: registry)
        defer { Task { await servers.close() } }
        if choiceCount == 0 { return try await showChoices(for: shard.map { [$0] } ?? waiting, in: status, servers) }
        var report = RecoverOutput()
        // Print the report even after a failure, so that a script learns which shards were changed.
        defer { if json { try? StandardStream.output.write(report.document.jsonText) } }
        if acknowledge { return try await acknowledgeLosses(in: status, servers, &report) }
        try await recover(waiting, in: status, servers, &report)
    }

    private func say(_ text: String) throws(CommandFailure) { if !json { try StandardStream.output.write(text) } }

    /// Prints each command that would give up something that the shards wait for, with its outcome.
    private func showChoices(for shards: [Int], in status: ClusterStatus, _ servers: NodeConnections) async throws {
        let names = status.nodes.filter { !$0.isSilent }.map(\.name)
        let awaited = Set(status.statuses.flatMap(\.shards).flatMap(\.awaited)).sorted()
        var choices: [String] = []
        // The empty name stands for the disks.
        for node in awaited + [""] {
            var report = RecoverOutput()
            for shard in shards where status.objection(toRecovering: shard, without: node) == nil {
                let request = RecoverRequest(
                    shard: shard,
                    without: node,
                    isConfirmed: false,
                    withoutDisks: node.isEmpty
                )
                let answers = try await send(request, names, servers).map(\.answer)
                if let answer = answers.first(where: \.applies) { report.add(answer, for: shard) }
            }
            let preview = report.preview(on: Screen(isLimited: !all))
            let option = node.isEmpty ? "--without-disks" : "--without \(node)"
            if !preview.isEmpty { choices.append("shardkv recover \(option)\n\(preview)") }
        }
        try say(choices.isEmpty ? "no shard waits for a lost node or disk\n" : choices.joined(separator: "\n"))
    }

    private func recover(
        _ waiting: [Int],
        in status: ClusterStatus,
        _ servers: NodeConnections,
        _ report: inout RecoverOutput
    ) async throws {
        let names = status.nodes.filter { !$0.isSilent }.map(\.name)
        var plans: [(shard: Int, nodes: [String])] = []
        for shard in shard.map({ [$0] }) ?? waiting {
            let plan = try await ask(servers, names, shard, isConfirmed: false)
            if withoutDisks, self.shard == nil, !plan.contains(where: \.answer.applies) { continue }
            try requireLost(shard, status)
            guard let first = plan.first(where: \.answer.applies) else {
                throw CommandFailure(plan.first?.answer.text ?? "no node of the shard map answers")
            }
            report.add(first.answer, for: shard)
            plans.append((shard, plan.filter(\.answer.applies).map(\.node)))
        }
        if plans.isEmpty { throw CommandFailure("no node says that a shard waits for \(lost): see shardkv status") }
        try say(report.preview(on: Screen(isLimited: !all)))
        guard try isConfirmed() else { throw CommandFailure("nothing was changed") }
        // Check the status again, because the user may have taken minutes to confirm.
        let latest = yes ? status : try await askAllNodes()
        for (shard, _) in plans { try requireLost(shard, latest) }
        for (shard, nodes) in plans {
            guard try await ask(servers, nodes, shard, isConfirmed: true).contains(where: \.answer.applies) else {
                let done = report.applied.isEmpty ? "" : ", only \(report.applied.listedShards)"
                throw CommandFailure("shard \(shard) was not changed\(done): see shardkv status")
            }
            report.markApplied([shard])
        }
        try say("\(report.applied.listedShards) \(plans.count == 1 ? "goes" : "go") on without \(lost)\n")
    }

    private func acknowledgeLosses(in status: ClusterStatus, _ servers: NodeConnections, _ report: inout RecoverOutput)
        async throws
    {
        func losses(_ status: ClusterStatus) -> [Problem] {
            status.problems.filter { $0.kind == .recordsLost && shard.map($0.shards.contains) != false }
        }
        let shown = losses(status)
        if shown.isEmpty { return try say("no shard reports a loss\n") }
        for problem in shown {
            for number in shard.map({ [$0] }) ?? problem.shards {
                report.add(RecoverResponse(text: problem.summary, applies: true), for: number)
            }
        }
        try say(report.preview(on: Screen(isLimited: !all)))
        guard try isConfirmed() else { throw CommandFailure("nothing was changed") }
        // Acknowledge only up to the shards' current views (their numbered replica lists). The user has not seen any
        // later loss, so it must stay reported.
        let views = status.newestViews
        let shards = shard.map { [$0] } ?? Set(shown.flatMap(\.shards)).sorted()
        var (open, latest) = (shards, status)
        let deadline = ContinuousClock.now + Self.acknowledgementTimeout
        while !open.isEmpty {
            guard .now < deadline else {
                throw CommandFailure(
                    "\(open.listedShards): a loss is still reported; see shardkv status, and try again"
                )
            }
            let primaries = latest.newestViews.compactMapValues { $0.members.first?.node }
            for shard in open {
                guard let view = views[shard]?.view, let primary = primaries[shard] else { continue }
                _ = try await send(
                    RecoverRequest(shard: shard, isConfirmed: true, acknowledgedView: view),
                    [primary],
                    servers
                )
            }
            try await Task.sleep(for: .milliseconds(100))
            latest = try await askAllNodes()
            let reported = Set(losses(latest).flatMap(\.shards))
            open = open.filter { reported.contains($0) || latest.statuses.isEmpty }
            report.markApplied(shards.filter { !open.contains($0) })
        }
        try say("\(shards.listedShards): the loss is acknowledged\n")
    }

    private func askAllNodes() async throws -> ClusterStatus {
        try await options.withClient { client throws(CommandFailure) in
            await ClusterStatus.ask(client, try await options.shardMap(of: client), timeout: options.plainTimeout)
        }
    }

    /// Throws if any node's status contradicts the claim that the data is lost. This command must check that, because
    /// it asks all nodes: a single partitioned node sees healthy nodes as lost.
    private func requireLost(_ shard: Int, _ status: ClusterStatus) throws(CommandFailure) {
        guard let objection = status.objection(toRecovering: shard, without: without ?? "") else { return }
        throw CommandFailure("nothing was changed: \(objection); see shardkv status")
    }

    private func connect(to status: ClusterStatus, registry: RegistryOptions) async throws(CommandFailure)
        -> NodeConnections
    {
        let (map, cluster) = (status.map, status.statuses.first?.cluster)
        guard var operatorOptions = try operatorOptions() else {
            return try await Self.connect(
                to: map,
                path: options.shardMapPath,
                registry: registry,
                fileSecret: try secret.read(),
                tls: try tlsOptions(),
                gateways: options.gateways
            )
        }
        operatorOptions.gateways = options.gateways
        operatorOptions.welcome = { node, hello throws(RPCError) in
            if hello.node == node, hello.cluster == cluster { return nil }
            throw RPCError(
                .unavailable,
                "another node or cluster answers at the address of \(node)",
                reason: .wrongPeer
            )
        }
        return Self.connections(to: map, operatorOptions)
    }

    /// Opens connections that authenticate with the cluster's secret, as a server's connections do.
    static func connect(
        to map: ShardMap,
        path: String,
        registry: RegistryOptions,
        fileSecret: String? = nil,
        tls: TLSOptions? = nil,
        gateways: Gateways = Gateways()
    ) async throws(CommandFailure) -> NodeConnections {
        let name = "an operator"
        let membership: Membership
        let identity: ClusterIdentity
        do throws(RegistryError) {
            membership = try await Membership.join(openRegistry: registry.open, mapPath: path, map: map, node: name)
            identity = try await membership.identity(routing: nil).unlocked(by: fileSecret)
        } catch {
            throw CommandFailure(error.message)
        }
        let introducer = Introducer(memberOf: identity, node: name, process: membership.process)
        var connectionOptions = ConnectionOptions()
        connectionOptions.welcome = { node, hello throws(RPCError) in try introducer.proof(for: node, hello) }
        connectionOptions.tls = tls
        connectionOptions.gateways = gateways
        return connections(to: map, connectionOptions)
    }

    private static func connections(to map: ShardMap, _ options: ConnectionOptions) -> NodeConnections {
        NodeConnections(
            endpoints: map.nodes.mapValues { NodeEndpoint(host: $0.host, port: $0.port) },
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton,
            options: options
        )
    }

    /// Returns connection options that authenticate with the operator's token, or nil if no token is given.
    private func operatorOptions() throws(CommandFailure) -> ConnectionOptions? {
        guard let token = try options.security.token() else { return nil }
        var connectionOptions = ConnectionOptions()
        connectionOptions.token = token.secret
        connectionOptions.tls = try tlsOptions()
        return connectionOptions
    }

    private func tlsOptions() throws(CommandFailure) -> TLSOptions? {
        do throws(ShardKVError) { return try options.security.tlsOptions?.options() } catch {
            throw CommandFailure(error)
        }
    }

    private func isConfirmed() throws(CommandFailure) -> Bool {
        if yes { return true }
        guard !json, isatty(STDIN_FILENO) == 1 else {
            throw CommandFailure("nothing was changed: add --yes to confirm")
        }
        try StandardStream.output.write("Continue? Type yes: ")
        return readLine()?.trimmingPrefix { $0 == " " } == "yes"
    }

    private func ask(
        _ servers: NodeConnections,
        _ names: [String],
        _ shard: Int,
        isConfirmed: Bool
    ) async throws(CommandFailure) -> [(node: String, answer: RecoverResponse)] {
        var request = RecoverRequest(shard: shard, without: without ?? "", isConfirmed: isConfirmed)
        request.withoutDisks = without == nil
        return try await send(request, names, servers)
    }

    /// Sends the request to each node in turn, and returns the responses of those that answer.
    private func send(_ request: RecoverRequest, _ names: [String], _ servers: NodeConnections)
        async throws(CommandFailure) -> [(node: String, answer: RecoverResponse)]
    {
        var answers: [(node: String, answer: RecoverResponse)] = []
        for name in names {
            let timeout = UInt32(clamping: options.plainTimeout.saturatedNanoseconds / 1_000_000)
            do throws(RPCError) {
                answers.append((name, try await servers.send(request, to: name, timeoutMilliseconds: timeout)))
            } catch {
                // Stop here, because the other nodes would reject the same credentials.
                if error.code == .permissionDenied || error.code == .unauthenticated {
                    throw CommandFailure("\(name): \(error)")
                }
            }
        }
        return answers
    }
}
