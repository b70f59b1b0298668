import ArgumentParser
import KVAdmin
import KVMetadata
import KVOperations
import KVPlanner
import KVShardMap
import KVStatus

/// The options of the commands that move shards, and their output in a cluster that follows a map file.
struct ChangeOptions: ParsableArguments {
    @Option(parsing: .unconditional, help: "Give up waiting after this long without progress; 0 does not wait.")
    var wait: Duration = .seconds(600)

    @Flag(help: "With a map file: print the next shard map, and on standard error what it moves; change nothing.")
    var dryRun = false

    @OptionGroup var cluster: AdminOptions

    /// The minimum interval between progress lines.
    private static let progressTime = Duration.seconds(2)

    /// Returns the change that a request makes to the shard map, or nil if the planner places the shards.
    func mapChange(_ request: ChangePolicyRequest, _ admin: Admin) async throws -> MapChange? {
        let change = try await MapChange(request, admin)
        guard change == nil, dryRun else { return change }
        throw CommandFailure("the cluster is planned, and --dry-run needs a map file: see shardkv plan --without NODE")
    }

    /// Makes a change and prints its progress, or with `--dry-run` prints its result.
    /// - Returns: the map in force and the text that reports it, or nil after a dry run.
    func apply(_ change: MapChange, _ admin: Admin) async throws -> (map: ShardMap, text: String)? {
        let transfer = MapTransfer(from: change.current, to: change.next, try await admin.nodes.status(of: nil))
        StandardStream.note(transfer.summary)
        if dryRun {
            try StandardStream.output.write(change.next.json())
            return nil
        }
        let path = cluster.client.shardMapPath
        let before = "\(path.isEmpty ? "shardmap.json" : path).before"
        var advice: [String] = []
        if let undoing = change.undoing {
            try FollowedFile.replace(before, with: undoing.json(), mode: 0o644)
            advice = ["to undo: shardkv shardmap publish \(before)"]
        }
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
}
