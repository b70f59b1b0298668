import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVPlanner
import KVShardMap
import KVStatus

/// The options of the commands that move shards, and their output in a cluster that follows a map file.
struct ChangeOptions: ParsableArguments {
    @Option(
        parsing: .unconditional,
        help: "Stop waiting after this long without progress. Use 0 to return immediately."
    )
    var wait: Duration = .seconds(600)

    @Flag(help: "Print the new shard map and what it would move or lose, without applying it. Requires a map file.")
    var dryRun = false

    @OptionGroup var confirmation: Confirmation
    @OptionGroup var cluster: AdminOptions

    /// The minimum interval between progress lines.
    private static let progressTime = Duration.seconds(2)

    /// Returns the change that a request makes to the shard map, or nil if the planner places the shards.
    func mapChange(_ request: ChangePolicyRequest, _ admin: Admin) async throws -> MapChange? {
        let change = try await MapChange(request, admin)
        guard change == nil, dryRun else { return change }
        throw CommandFailure(
            "--dry-run needs a cluster that follows a map file; for this planned cluster, run "
                + "shardkv plan --without NODE"
        )
    }

    /// Makes a change and prints its progress, or with `--dry-run` prints its result. A change that erases a shard or
    /// reduces redundancy needs confirmation.
    /// - Returns: the map in force and the text that reports it, or nil after a dry run.
    func apply(_ change: MapChange, _ admin: Admin, isJSON: Bool) async throws -> (map: ShardMap, text: String)? {
        let status = try await admin.nodes.status(of: nil)
        let transfer = MapTransfer(from: change.current, to: change.next, status)
        let losses = PlacementLosses.ofReplacing(change.current, with: change.next, status)
        StandardStream.note(transfer.summary)
        if dryRun { Confirmation.warn(of: losses) }
        try await requireUnprotected(change, admin)
        if dryRun {
            try StandardStream.output.write(change.next.json())
            return nil
        }
        try confirmation.require(toAccept: losses, isJSON: isJSON)
        if !losses.isEmpty { try await change.requireCurrent() }
        let advice = try saveEarlierMap(of: change)
        var progress = (text: transfer.progress(ClusterStatus(map: change.next, nodes: [])), at: ContinuousClock.now)
        do {
            let map = try await change.apply(wait: wait) {
                try cluster.updateMapFile(with: $0.json())
            } observed: { status in
                let text = transfer.progress(status)
                guard text != progress.text, .now >= progress.at + Self.progressTime else { return }
                StandardStream.note(text)
                progress = (text, .now)
            }
            return (map, (["in force: \(ShardMapReport(map).summary)"] + advice).joined(separator: "\n") + "\n")
        } catch { throw CommandFailure((["\(error)"] + advice).joined(separator: "; ")) }
    }

    /// Refuses to erase protected keys before the user is asked. Nodes check this too.
    private func requireUnprotected(_ change: MapChange, _ admin: Admin) async throws {
        let erased = change.next.erasedShards(after: change.current)
        if erased.isEmpty { return }
        let protection = DatabaseProtection(of: try await admin.change(SettingsChange()).protectedDatabases)
        guard let objection = protection.objection(toErasing: erased) else { return }
        throw CommandFailure("nothing was changed: \(objection)")
    }

    /// Writes the map that reverts a change to a file, and returns the lines that explain how to use it.
    private func saveEarlierMap(of change: MapChange) throws -> [String] {
        guard let earlier = change.undoing else { return [] }
        let path = cluster.client.shardMapPath
        let file = "\(path.isEmpty ? "shardmap.json" : path).before"
        try FollowedFile.replace(file, with: earlier.json(), mode: 0o644)
        let command = cluster.commandLine(["shardmap", "publish", file])
        let erased = change.next.erasedShards(after: change.current)
        if erased.isEmpty { return ["to undo: \(command)"] }
        return [
            "only a backup can bring back the keys of \(erased.listedShards)",
            "to assign nodes again, without those keys: \(command)",
        ]
    }
}
