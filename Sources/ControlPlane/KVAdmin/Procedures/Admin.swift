package import KVMetadata
import KVShardMap
package import KVStatus
package import KVWire

/// An operator's way to a cluster. Any node answers its requests, or the same service in this process.
package struct Admin {
    package let nodes: any NodeAccess
    private let service: AdminService?
    /// Reports progress, one line at a time.
    let note: (String) -> Void

    /// How long the nodes may take to apply new settings, unless the operator has chosen a timeout.
    private static let settingsTime = Duration.seconds(10)

    /// - Parameter service: answers in place of the nodes, which then need not run.
    package init(nodes: any NodeAccess, service: AdminService?, note: @escaping (String) -> Void) {
        self.nodes = nodes
        self.service = service
        self.note = note
    }

    var clock: any TaskClock { nodes.clock }

    @discardableResult
    package func call<Request: AdminRequest>(_ request: Request) async throws(AdminFailure) -> Request.Response {
        guard let service else { return try await nodes.sendToAny(request) }
        do throws(RPCError) { return try await service.call(request) } catch { throw AdminFailure(error) }
    }

    /// Asks what the planner would move without these nodes.
    ///
    /// It prefers a running node even if it has the service, because a node tracks the others' health over time. The
    /// service in this process has only their current statuses.
    package func plan(without names: [String]) async throws(AdminFailure) -> GetPlanResponse {
        let request = GetPlanRequest(without: names)
        guard let service, (try? await service.record())?.map != nil else { return try await call(request) }
        if let plan = try? await nodes.sendToAny(request) { return plan }
        let statuses = try await nodes.status(of: nil).statuses
        let informed = AdminService(service.registry, clock: clock, survey: { (statuses, nil) })
        do throws(RPCError) { return try await informed.call(request) } catch { throw AdminFailure(error) }
    }

    /// Changes the settings. If it goes through a node, it waits until all running nodes have the change, so that a
    /// script can rely on it.
    /// - Returns: the settings in force. An empty change only reads them, which needs no permission.
    package func change(_ change: SettingsChange) async throws(AdminFailure) -> SettingsReport {
        let request = ChangeSettingsRequest(change: change)
        guard service == nil else { return try await call(request) }
        let status = try await nodes.chosenStatus()
        guard let current = status.settings else {
            var failure = AdminFailure("no node returned the settings: \(status.faults.first ?? "none answers")")
            failure.isUnanswered = !status.nodes.contains(where: \.isRefusal)
            throw failure
        }
        if change.isEmpty { return current }
        let changed = try await call(request)
        try await wait(for: status.nodes.filter { $0.status != nil }.map(\.name), toReach: changed.revision)
        return changed
    }

    private func wait(for names: [String], toReach revision: UInt64) async throws(AdminFailure) {
        let deadline = clock.now + (nodes.timeout ?? Self.settingsTime)
        var behind = names
        while true {
            let status = try await nodes.status(of: behind)
            behind = status.nodes.filter { $0.status?.settings?.revision ?? 0 < revision }.map(\.name)
            if behind.isEmpty { return }
            guard clock.now < deadline else {
                return note("note: not yet in effect on \(behind.listed): see shardkv status")
            }
            try? await clock.sleep(for: .milliseconds(50))
        }
    }

    /// Asks whether a node may stop now.
    /// - Parameter wait: how long to wait for a yes while no shard copy makes progress.
    package func verdict(onStopping name: String, wait: Duration) async throws(AdminFailure) -> StopVerdict {
        var timeout = ProgressTimeout(wait)
        var hasTold = false
        while true {
            let status = try await nodes.chosenStatus()
            guard status.map.nodes[name] != nil else {
                throw AdminFailure(
                    "the shard map has no \(name), only \(status.map.nodeNames.joined(separator: ", ")): "
                        + "check the name; a node that was removed may stop without asking"
                )
            }
            let verdict = StopVerdict(node: name, in: status)
            if verdict.mayStop || timeout.isOver(progress: status.copyProgress, now: clock.now) { return verdict }
            if !hasTold { note("waiting: \(verdict.objections[0])") }
            hasTold = true
            try? await clock.sleep(for: .milliseconds(500))
        }
    }
}
