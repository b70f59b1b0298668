import ArgumentParser
import KVCluster
import KVSharding
import KVStatus
import KVWire
import ShardKV

/// The shared options and procedure of the commands that activate a new shard map.
struct MapChange: ParsableArguments {
    @Flag(help: "Print the next shard map, and on standard error what it moves; change nothing.")
    var dryRun = false

    @Option(
        parsing: .unconditional,
        help: "Give up waiting for the new map and its copies after this long without progress, such as 10m."
    )
    var waitReady: Duration = .seconds(600)

    @OptionGroup var registry: RegistryOptions

    @OptionGroup var options: ClientOptions

    /// The minimum interval between progress lines.
    private static let progressTime = Duration.seconds(2)

    /// Activates a series of shard maps, and waits for the cluster to become ready after each one.
    /// - Parameter plan: computes the series from the current map.
    func run(_ plan: (ShardMap) throws(ShardMapError) -> [ShardMap]) async throws(CommandFailure) {
        try await options.withClient { client throws(CommandFailure) in
            let inForce = try await options.mapInForce(client)
            let current = inForce.map
            let isFileInForce = !options.follow(inForce, client) && !options.shardMapPath.isEmpty
            let steps = try Self.steps(after: current, plan)
            guard let first = steps.first, let last = steps.last else { return }
            let status = await ClusterStatus.ask(client, current, timeout: options.plainTimeout)
            let path = options.shardMapPath
            let destination = try await MapDestination.open(
                path,
                isInForce: isFileInForce,
                registry,
                status,
                dryRun: dryRun
            )
            let transfer = MapTransfer(from: current, to: first, status)
            StandardStream.note(transfer.summary)
            if dryRun { return try StandardStream.output.write(last.json()) }

            let before = "\(path.isEmpty ? "shardmap.json" : path).before"
            try FollowedFile.replace(before, with: current.renumbered(after: last).json(), mode: 0o644)
            let back = "to undo: shardkv shardmap publish \(before)"
            do throws(CommandFailure) {
                for step in steps {
                    try await destination.write(step)
                    options.follow((step, inForce.epoch), client)
                    try await waitReady(client, step, transfer)
                }
            } catch { throw CommandFailure("\(error.message); \(back)", exitCode: error.exitCode) }
            try StandardStream.output.write("in force: \(ShardMapReport(last).summary)\n\(back)\n")
        }
    }

    private static func steps(
        after current: ShardMap,
        _ plan: (ShardMap) throws(ShardMapError) -> [ShardMap]
    ) throws(CommandFailure) -> [ShardMap] {
        do throws(ShardMapError) {
            let steps = try plan(current)
            let faults = steps.first.map { ShardMap.checkSuccession(of: current, by: $0) } ?? []
            if !faults.isEmpty { throw ShardMapError(faults: faults) }
            return steps
        } catch { throw CommandFailure("the shard map in force can't be changed so: \(error.summary)") }
    }

    // MARK: Waiting

    /// Waits until the cluster is ready with `map`. It prints the progress of shard copies, and any faults when they
    /// change.
    private func waitReady(
        _ client: ShardKVClient,
        _ map: ShardMap,
        _ transfer: MapTransfer
    ) async throws(CommandFailure) {
        var timeout = ProgressTimeout(waitReady)
        var told: [String] = []
        var seen = (faults: told, since: ContinuousClock.now)
        var progress = (text: transfer.progress(ClusterStatus(map: map, nodes: [])), at: ContinuousClock.now)
        while true {
            let status = await ClusterStatus.ask(client, map, timeout: options.plainTimeout)
            let obstacles = await unfinished(client, map, status) ?? status.obstacles
            if obstacles.isEmpty { return }
            let now = ContinuousClock.now
            if timeout.isOver(progress: status.copyProgress) {
                throw CommandFailure("no progress for --wait-ready: \(obstacles.joined(separator: "; "))")
            }
            let faults = status.faults + status.problems.filter { $0.kind == .shardsAwaitAbsent }.map(\.text)
            if faults != seen.faults { seen = (faults, now) }
            // Report only faults that last a second, because servers and this client need a moment to load a new map.
            if faults != told && now >= seen.since + .seconds(1) {
                for fault in faults { StandardStream.note(fault.onOneLine) }
                told = faults
            }
            let text = transfer.progress(status)
            if text != progress.text && now >= progress.at + Self.progressTime {
                StandardStream.note(text)
                progress = (text, now)
            }
            try? await Task.sleep(for: .milliseconds(200))
        }
    }

    /// Returns the reasons why not all servers use `map` yet, or nil if they do.
    private func unfinished(_ client: ShardKVClient, _ map: ShardMap, _ status: ClusterStatus) async -> [String]? {
        guard let (inForce, epoch) = try? await options.mapInForce(client) else { return ["no server answers"] }
        if !inForce.hasSameContent(as: map) { return ["the new shard map is not in force yet"] }
        let late = status.nodes.filter { node in
            guard let answer = try? node.answer.get() else { return false }
            return answer.mapEpoch < epoch
        }
        return late.isEmpty ? nil : late.map { "\($0.name) has not seen the new shard map yet" }
    }
}
