import KVWire

extension ClusterStatus {
    /// `{"ready": …, "problems": […], "notices": […], "nodes": [{"node": …, "shards": […]}]}`; a node that did not
    /// answer has an `error` instead.
    var json: JSON {
        .object([
            ("ready", .boolean(isReady)),
            ("problems", .array(problems.map(JSON.string))),
            ("notices", .array(notices.map(JSON.string))),
            ("nodes", .array(nodes.map(Self.json))),
        ])
    }

    private static func json(_ node: Node) -> JSON {
        let head: [(name: String, value: JSON)] = [("node", .string(node.name)), ("address", .string(node.address))]
        switch node.answer {
        case .failure(let failure):
            return .object(head + [("error", .string(failure.message))])
        case .success(let status):
            return .object(
                head + [
                    ("server_version", .string(status.serverVersion)),
                    ("map_epoch", .integer(status.mapEpoch)),
                    ("map_error", .string(status.mapError)),
                    ("uptime_ms", .integer(status.uptimeMilliseconds)),
                    ("memory_bytes", .integer(status.memoryBytes)),
                    ("memory_limit_bytes", .integer(status.memoryLimitBytes)),
                    ("draining", .boolean(status.isDraining)),
                    ("cluster", .string(status.cluster)),
                    ("registry", .string(status.registry)),
                    ("problems", .array(status.problems.map(JSON.string))),
                    ("connections", json(status.connections ?? ConnectionUsage())),
                    ("shards", .array(status.shards.map(json))),
                ]
            )
        }
    }

    private static func json(_ connections: ConnectionUsage) -> JSON {
        .object([
            ("count", .count(connections.count)),
            ("limit", .count(connections.limit)),
            ("reserved", .count(connections.reserved)),
            ("bytes", .count(connections.bytes)),
            ("limit_bytes", .count(connections.limitBytes)),
            ("ended_for_memory", .count(connections.endedForMemory)),
            ("turned_away", .count(connections.turnedAway)),
        ])
    }

    private static func json(_ shard: ShardStatus) -> JSON {
        var members: [(name: String, value: JSON)] = [
            ("shard", .count(shard.shard)),
            ("state", .string("\(shard.state)")),
            ("keys", .integer(shard.keys)),
            ("bytes", .integer(shard.bytes)),
            ("tombstones", .integer(shard.tombstones)),
        ]
        if shard.state == .joining {
            members += [
                ("source", .string(shard.source)), ("copied_keys", .integer(shard.copiedKeys)),
                ("copied_bytes", .integer(shard.copiedBytes)),
                ("copy_elapsed_ms", .integer(shard.copyElapsedMilliseconds)),
            ]
        }
        if shard.view > 0 {
            members += [
                ("view", .integer(shard.view)),
                ("members", .array(shard.members.map { .string($0.node) })),
                ("joining", .array(shard.joining.map { .string($0.node) })),
                ("digest", .string(String(shard.digest, radix: 16))),
            ]
        }
        if shard.state == .waiting { members.append(("awaited", .array(shard.awaited.map(JSON.string)))) }
        return .object(members)
    }
}
