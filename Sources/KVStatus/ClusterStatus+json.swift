import KVSharding
package import KVWire

extension ClusterStatus {
    /// `{"ready": …, "problems": […], "obstacles": […], "survives": {…}, "etcd_members": […], "settings": {…},
    /// "nodes": […], "shards": […]}`. A node that did not answer has an `error` instead of its numbers.
    package var json: JSON {
        let (problems, obstacles, views) = (problems, obstacles, newestViews)
        return .object([
            ("ready", .boolean(obstacles.isEmpty && problems.allSatisfy { $0.severity == .notice })),
            ("problems", .array(problems.map(Self.json))),
            ("obstacles", Self.json(obstacles)),
            ("survives", faultTolerance.map(Self.json) ?? .null),
            ("etcd_members", .array(etcdMembers.map(Self.json))),
            ("settings", settings?.json ?? .null),
            ("nodes", .array(nodes.map { Self.json($0, zone: map.zone(of: $0.name) ?? "") })),
            ("shards", .array(map.shards.map { json($0, views[$0]) })),
        ])
    }

    private static func json(_ texts: [String]) -> JSON { .array(texts.map(JSON.string)) }

    private static func json(_ problem: Problem) -> JSON {
        .object([
            ("kind", .string(problem.kind.rawValue)),
            ("severity", .string(problem.severity.rawValue)),
            ("nodes", json(problem.nodes)),
            ("shards", .array(problem.shards.map { .integer(UInt64(clamping: $0)) })),
            ("summary", .string(problem.statement)),
            ("remedy", .string(problem.remedy)),
        ])
    }

    private static func json(_ tolerance: FaultTolerance) -> JSON {
        let verdicts = FaultTolerance.Scope.allCases.map { scope -> (name: String, value: JSON) in
            (scope.rawValue, tolerance.scopes.contains(scope) ? .boolean(tolerance.survives(scope)) : .null)
        }
        return .object(verdicts + [("summary", .string(tolerance.summary))])
    }

    private static func json(_ member: EtcdMember) -> JSON {
        .object([
            ("id", .string(member.id)), ("name", .string(member.name)), ("address", .string(member.address)),
            ("up", .boolean(member.failure.isEmpty)), ("failure", .string(member.failure)),
        ])
    }

    /// The nodes that the map wants for a shard, and those of its newest view, with the primary first.
    private func json(_ shard: Int, _ view: ShardStatus?) -> JSON {
        .object([
            ("shard", .count(shard)),
            ("wanted", Self.json(map.members(of: shard))),
            ("members", Self.json(view?.members.map(\.node) ?? [])),
        ])
    }

    private static func json(_ peer: PeerStatus) -> JSON {
        .object([
            ("node", .string(peer.node)), ("reached", .boolean(peer.isReached)), ("heard", .boolean(peer.isHeard)),
            ("lost", .boolean(peer.isLost)), ("unstable", .boolean(peer.isUnstable)),
            ("ended", .boolean(peer.hasEnded)), ("down", .boolean(peer.isDown)),
        ])
    }

    /// One array for each number, because the page fetches these often.
    private static func json(_ load: [LoadSample]) -> JSON {
        .object([
            ("age_ms", .array(load.map { .count($0.ageMilliseconds) })),
            ("duration_ms", .array(load.map { .count($0.durationMilliseconds) })),
            ("requests", .array(load.map { .integer($0.requests) })),
            ("median_microseconds", .array(load.map { .count($0.medianMicroseconds) })),
            ("p99_microseconds", .array(load.map { .count($0.p99Microseconds) })),
            ("memory_bytes", .array(load.map { .integer($0.memoryBytes) })),
        ])
    }

    private static func json(_ node: Node, zone: String) -> JSON {
        let head: [(name: String, value: JSON)] = [
            ("node", .string(node.name)), ("address", .string(node.address)), ("zone", .string(zone)),
        ]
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
                    ("memory_budget_bytes", .count(status.memoryBudgetBytes)),
                    ("memory_parts", .object(status.memoryParts.map { ($0.name, .count($0.bytes)) })),
                    ("draining", .boolean(status.isDraining)),
                    ("cluster", .string(status.cluster)),
                    ("registry", .string(status.registry)),
                    ("peers", .array(status.peers.map(json))),
                    ("connections", json(status.connections ?? ConnectionUsage())),
                    ("shards", .array(status.shards.map(json))),
                ] + (status.load.isEmpty ? [] : [("load", json(status.load))])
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

extension SettingsReport {
    package var json: JSON {
        .object([
            ("durability", .string(levelName)),
            ("max_key_bytes", .count(maxKeyBytes)),
            ("max_value_bytes", .count(maxValueBytes)),
        ])
    }
}
