import KVCore
import KVMetadata
import KVShardMap
import KVWire

/// Receives a line for the audit log about a change that the registry has taken.
package typealias ChangeObserver = @Sendable (String) -> Void

/// A value of the registry whose changes go to the audit log.
protocol AuditedValues {
    /// What an operator can set, always with the same names in the same order.
    var auditedValues: [(name: String, value: String)] { get }
}

extension AuditedValues {
    func changes(since old: Self) -> [String] {
        zip(old.auditedValues, auditedValues).filter { $0.value != $1.value }.map {
            "changed \($0.name) from \($0.value) to \($1.value)"
        }
    }
}

extension ClusterSettings: AuditedValues {
    var auditedValues: [(name: String, value: String)] {
        var values = [
            ("durability", "\(durability)"),
            ("max-key-bytes", SettingsChange.text(bytes: limits.maxKeyBytes)),
            ("max-value-bytes", SettingsChange.text(bytes: limits.maxValueBytes)),
            ("the format", "\(format)"),
            ("continuous backups", hasContinuousBackups ? "on" : "off"),
        ]
        for database in 0..<RedisPartition.databaseCount {
            let limit = databaseLimits[database].map(SettingsChange.text(bytes:)) ?? "none"
            values.append(("the memory limit of database \(database)", limit))
            let slack = databaseSlacks[database].map(SettingsChange.text(milliseconds:)) ?? "none"
            values.append(("the slack of database \(database)", slack))
            values.append(
                ("the protection of database \(database)", protectedDatabases.contains(database) ? "on" : "off")
            )
        }
        return values
    }
}

/// A policy at some time, which decides how much of its pause is left.
struct AuditedPolicy: AuditedValues {
    let policy: ClusterPolicy
    let wall: WallTime

    var auditedValues: [(name: String, value: String)] {
        let pause = max(policy.pausedUntilMilliseconds, wall.milliseconds) - wall.milliseconds
        return [
            ("the mode", policy.isPlanned ? "planned" : "file"),
            ("replicas", "\(policy.replicas)"),
            ("min-members", policy.minMembers.map { "\($0)" } ?? "the default"),
            ("replace-after", SettingsChange.text(milliseconds: policy.replaceAfterMilliseconds)),
            ("the planner's pause", pause == 0 ? "none" : SettingsChange.text(milliseconds: pause)),
            ("the removed nodes", policy.removed.isEmpty ? "none" : policy.removed.sorted().joined(separator: ", ")),
        ]
    }
}

extension ShardMap {
    /// What the audit log says when this map replaces another.
    func publication(after old: ShardMap) -> String {
        let changed = shards.filter { Set(members(of: $0)) != Set(old.members(of: $0)) }
        let erased = erasedShards(after: old)
        let moved = changed.filter { !members(of: $0).isEmpty }
        let added = nodeNames.filter { old.nodes[$0] == nil }
        let dropped = old.nodeNames.filter { nodes[$0] == nil }
        var effects: [String] = []
        if !erased.isEmpty { effects.append("erases \(erased.listedShards)") }
        if !moved.isEmpty { effects.append("moves \(moved.listedShards)") }
        if !added.isEmpty { effects.append("adds \(added.listed)") }
        if !dropped.isEmpty { effects.append("drops \(dropped.listed)") }
        return "published a shard map that \(effects.isEmpty ? "moves nothing" : effects.joined(separator: "; "))"
    }
}
