import KVCore
package import KVMetadata
package import KVPlanner
package import KVRegistry
import KVStatus
package import KVWire

/// A request of admin.proto that `AdminService` answers.
package protocol AdminRequest: RequestMessage {
    func answer(from service: AdminService) async throws(RPCError) -> Response
}

/// Reads and changes a cluster's settings, policy and shard map in its registry. It needs no running node.
package struct AdminService: Sendable {
    /// What is known of the running nodes, which only GetPlan asks for.
    /// - `observation`: the nodes' health over time, which only a node has.
    package typealias Survey = (statuses: [GetStatusResponse], observation: Planner.Observation?)

    let registry: any Registry
    let clock: any TaskClock
    fileprivate let onChange: ChangeObserver
    fileprivate let survey: @Sendable () async -> Survey

    package init(
        _ registry: any Registry,
        clock: any TaskClock = SystemTaskClock(),
        onChange: @escaping ChangeObserver = { _ in },
        survey: @escaping @Sendable () async -> Survey = { ([], nil) }
    ) {
        self.registry = registry
        self.clock = clock
        self.onChange = onChange
        self.survey = survey
    }

    /// - Throws: UNAVAILABLE if the registry fails, or the refusal that admin.proto describes.
    package func call<Request: AdminRequest>(_ request: Request) async throws(RPCError) -> Request.Response {
        try await request.answer(from: self)
    }

    /// Reads the cluster's metadata. Throws UNAVAILABLE if the registry fails.
    package func record() async throws(RPCError) -> ClusterRecord { try await registry.record() }
}

extension ChangeSettingsRequest: AdminRequest {
    package func answer(from service: AdminService) async throws(RPCError) -> SettingsReport {
        var change = change
        // A time in the future would silence the alert about overdue backups until then.
        change.lastBackupMilliseconds = change.lastBackupMilliseconds.map { min($0, service.clock.wall.milliseconds) }
        return try await StoredSettings(service.registry, onChange: service.onChange).change(change)
    }
}

extension GetPolicyRequest: AdminRequest {
    package func answer(from service: AdminService) async throws(RPCError) -> PolicyReport {
        try await service.call(ChangePolicyRequest())
    }
}

extension ChangePolicyRequest: AdminRequest {
    package func answer(from service: AdminService) async throws(RPCError) -> PolicyReport {
        if let fault { throw RPCError(.invalidArgument, fault) }
        let record = try await service.record()
        if !record.isPlanned, let map = record.map, fitsMapFile {
            let publisher = MapPublisher(service.registry, onChange: service.onChange)
            return try await MapEdit(self, of: map, in: record).write(with: publisher)
        }
        return try await StoredPolicy(service.registry, onChange: service.onChange).change(self, at: service.clock.wall)
    }
}

extension GetPlanRequest: AdminRequest {
    package func answer(from service: AdminService) async throws(RPCError) -> GetPlanResponse {
        let (statuses, observation) = await service.survey()
        let record = try await service.record()
        return try Forecast(record, statuses: statuses, observation: observation, at: service.clock.wall).answer(self)
    }
}
