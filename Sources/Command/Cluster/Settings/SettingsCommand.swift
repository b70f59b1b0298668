import ArgumentParser
import KVCluster
import KVDiskLog
import KVSharding
import KVStatus
import KVWire
import ShardKV
import ShardKVServer

struct SettingsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "settings",
        abstract: "Show or change the cluster's durability level, size limits and format.",
        discussion: """
            A change needs the permission administer, and no restart. It is refused if a node of the cluster cannot meet \
            it. A lowered limit applies only to new writes. With --registry the command asks no node, so it also works \
            while the cluster is stopped.

            EXAMPLES
              shardkv settings
              shardkv settings --durability logged
              shardkv settings --max-value-bytes 1MiB --json
              shardkv settings --upgrade-format
            """
    )

    @OptionGroup var values: SettingsOptions

    @Flag(help: "Use this program's format, \(DataFormat.newest), if all nodes can. Older programs cannot come back.")
    var upgradeFormat = false

    @Flag(help: "Print one JSON object instead of the table.")
    var json = false

    @OptionGroup var registry: RegistryOptions
    @OptionGroup var options: ClientOptions

    private var change: SettingsChange {
        var change = values.change
        if upgradeFormat { change.format = DataFormat.newest }
        return change
    }

    func run() async throws {
        let settings: SettingsReport
        if registry.location == nil {
            settings = try await options.withClient { client throws(CommandFailure) in try await ask(client) }
        } else {
            let stored = StoredSettings(try OperatedCluster(registry).registry)
            do throws(RPCError) { settings = try await stored.change(change) } catch {
                throw CommandFailure(error.description)
            }
        }
        try StandardStream.output.write(json ? settings.document.jsonText : settings.table)
        guard settings.format < DataFormat.newest else { return }
        // A server that predates the setting ignores it.
        if upgradeFormat { throw CommandFailure("the format is unchanged: upgrade all nodes first") }
        StandardStream.note(
            "note: this program has format \(DataFormat.newest); once all nodes run it: shardkv settings --upgrade-format"
        )
    }

    private func ask(_ client: ShardKVClient) async throws(CommandFailure) -> SettingsReport {
        let map = try await options.shardMap(of: client)
        let status = await ClusterStatus.ask(
            client,
            map,
            nodes: options.node.map { [$0] },
            timeout: options.plainTimeout
        )
        let answering = status.nodes.filter { $0.status != nil }.map(\.name)
        guard let current = status.settings, let node = answering.first else {
            let advice = status.nodes.contains(where: \.isRefusal) ? "" : "; for a stopped cluster, add --registry"
            throw CommandFailure("no node returned the settings: \(status.faults.first ?? "none answers")\(advice)")
        }
        if change.isEmpty { return current }
        let changed: SettingsReport
        do throws(ShardKVError) {
            let request = ChangeSettingsRequest(change: change)
            changed = try await client.send(request, to: node, timeout: options.readTimeout)
        } catch { throw CommandFailure(error) }
        await wait(for: answering, toReach: changed.revision, client, map)
        return changed
    }

    /// Waits until the nodes have applied the change, so that a script can rely on it once the command returns.
    private func wait(for nodes: [String], toReach revision: UInt64, _ client: ShardKVClient, _ map: ShardMap) async {
        let deadline = ContinuousClock.now + options.readTimeout
        var behind = nodes
        while true {
            let status = await ClusterStatus.ask(client, map, nodes: behind, timeout: options.plainTimeout)
            behind = status.nodes.filter { $0.status?.settings?.revision ?? 0 < revision }.map(\.name)
            if behind.isEmpty { return }
            guard ContinuousClock.now < deadline else {
                return StandardStream.note("note: not yet in force on \(behind.listed): see shardkv status")
            }
            try? await Task.sleep(for: .milliseconds(50))
        }
    }
}

extension SettingsReport {
    /// One row per setting: the name of its option, and its value.
    var rows: [[String]] {
        [
            ["durability", levelName],
            ["max-key-bytes", SettingsChange.text(bytes: maxKeyBytes)],
            ["max-value-bytes", SettingsChange.text(bytes: maxValueBytes)],
            ["format", "\(format)"],
        ]
    }

    fileprivate var table: String {
        var table = TextTable(header: rows[0])
        for row in rows.dropFirst() { table.append(row) }
        return table.text
    }
}
