package import KVMetadata
import KVPlanner
package import KVShardMap
package import KVStatus
import KVWire

/// A change of the nodes, or of the whole shard map, in a cluster that follows a map file.
package struct MapChange {
    /// The map in force before the change.
    package let current: ShardMap
    /// The map when the change is complete.
    package let next: ShardMap
    private let request: ChangePolicyRequest
    private let admin: Admin

    /// How long a conflicting map must stay in force. A server may briefly republish an earlier version of its file.
    private static let conflictTime = Duration.seconds(3)

    /// Previews a request, and changes nothing. Returns nil if the cluster is planned.
    /// - Throws: the refusal that the request would get.
    package init?(_ request: ChangePolicyRequest, _ admin: Admin) async throws(AdminFailure) {
        let policy = try await admin.call(GetPolicyRequest())
        if policy.isPlanned { return nil }
        var preview = request
        preview.isDryRun = true
        current = try Self.map(in: policy)
        next = try Self.map(in: await admin.call(preview))
        self.request = request
        self.admin = admin
    }

    /// The map that undoes the change, with an epoch that lets it follow `next`. It is nil if the request only repeats
    /// or finishes an earlier one, whose way back must be kept.
    package var undoing: ShardMap? {
        let movesNothing = current.shards.allSatisfy { current.members(of: $0) == next.members(of: $0) }
        let isRepeated = request.remove.isEmpty ? next.hasSameContent(as: current) : movesNothing
        return isRepeated ? nil : current.renumbered(after: next)
    }

    /// Throws if another shard map has come into force since the preview.
    package func requireCurrent() async throws(AdminFailure) {
        guard try Self.map(in: await admin.call(GetPolicyRequest())) == current else {
            throw AdminFailure("nothing was changed: the shard map was modified concurrently; run the command again")
        }
    }

    /// Makes the change, and waits until the cluster is ready with it and the removed nodes have left the map.
    /// - Parameters:
    ///   - wait: how long to wait without progress. With 0, it returns once the registry has the first map.
    ///   - published: gets each map that has come into force.
    ///   - observed: gets each status during the wait.
    /// - Returns: the map in force.
    package func apply(
        wait: Duration,
        published: (ShardMap) throws -> Void,
        observed: (ClusterStatus) -> Void
    ) async throws -> ShardMap {
        var map = try Self.map(in: await admin.call(request))
        try published(map)
        guard wait > .zero else { return map }
        var timeout = ProgressTimeout(wait)
        var faults = LastingFaults()
        var lastInForce = admin.clock.now
        while true {
            let status = try await admin.nodes.status(of: nil)
            if let other = await successor(of: map, status) {
                if keepsChange(other, madeBy: map) {
                    map = other
                } else if admin.clock.now >= lastInForce + Self.conflictTime {
                    throw AdminFailure("another change has replaced the new shard map: see shardkv shardmap get")
                }
            } else {
                lastInForce = admin.clock.now
            }
            var obstacles = Self.obstacles(to: map, in: status)
            if obstacles.isEmpty {
                let staying = request.remove.filter { map.nodes[$0] != nil }
                if staying.isEmpty { return map }
                let later = try Self.map(in: await admin.call(ChangePolicyRequest(remove: staying)))
                if later != map {
                    map = later
                    try published(map)
                    continue
                }
                obstacles = ["replicas are left on \(staying.listed)"]
            }
            if timeout.isOver(progress: status.copyProgress, now: admin.clock.now) {
                throw AdminFailure("no progress within the --wait timeout: \(obstacles.joined(separator: "; "))")
            }
            for fault in faults.news(in: status, now: admin.clock.now) { admin.note(fault.onOneLine) }
            observed(status)
            try? await admin.clock.sleep(for: .milliseconds(200))
        }
    }

    /// Returns the registry's map if somebody else has replaced `map` with it.
    private func successor(of map: ShardMap, _ status: ClusterStatus) async -> ShardMap? {
        guard !status.map.hasSameContent(as: map), let policy = try? await admin.call(GetPolicyRequest()),
            let stored = try? Self.map(in: policy)
        else { return nil }
        return stored.hasSameContent(as: map) ? nil : stored
    }

    /// Whether a later map leaves the added nodes with shards, and the removed ones without.
    private func keepsChange(_ later: ShardMap, madeBy map: ShardMap) -> Bool {
        request.shardMap.isEmpty
            && (request.add + request.remove).allSatisfy { later.shards(of: $0).isEmpty == map.shards(of: $0).isEmpty }
    }

    private static func map(in policy: PolicyReport) throws(AdminFailure) -> ShardMap {
        guard let map = try? ShardMap(json: Array(policy.shardMap.utf8)) else {
            throw AdminFailure("the cluster no longer follows a map file")
        }
        return map
    }

    /// Returns why the cluster is not ready with `map`, or nothing if it is.
    private static func obstacles(to map: ShardMap, in status: ClusterStatus) -> [String] {
        guard let epoch = status.statuses.map(\.mapEpoch).max() else { return ["no server answers"] }
        guard status.map.hasSameContent(as: map) else { return ["the new shard map is not in effect yet"] }
        let late = status.statuses.filter { $0.mapEpoch < epoch }
        return late.isEmpty ? status.obstacles : late.map { "\($0.node) has not seen the new shard map yet" }
    }
}

extension ShardMap {
    /// Returns the shards that have nodes in `old` and none in this map. Servers erase the keys of such shards.
    package func erasedShards(after old: ShardMap) -> [Int] {
        shards.filter { members(of: $0).isEmpty && !old.members(of: $0).isEmpty }
    }
}

/// Selects the faults that last a second, because servers and clients need a moment to load a new map.
private struct LastingFaults {
    private var told: [String] = []
    private var seen: (faults: [String], since: ContinuousClock.Instant)?

    /// Returns the lasting faults if they have changed, and otherwise none.
    mutating func news(in status: ClusterStatus, now: ContinuousClock.Instant) -> [String] {
        let faults = status.faults + status.problems.filter { $0.kind == .shardsAwaitAbsent }.map(\.text)
        if faults != seen?.faults { seen = (faults, now) }
        guard faults != told, let seen, now >= seen.since + .seconds(1) else { return [] }
        told = faults
        return faults
    }
}
