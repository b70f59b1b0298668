package import KVCluster
import KVSharding
import KVStatus
import KVWire

/// Has a node rebuild a lost or stale registry from the copies that all nodes keep.
package struct RegistryRebuild {
    private let without: [String]
    private let nodes: any NodeAccess
    private let status: ClusterStatus

    /// The timeout of the rebuild, and of the wait for the nodes to follow it.
    private static let timeout = Duration.seconds(60)

    /// - Parameter without: the nodes that are switched off.
    package init(without: [String], _ admin: Admin) async throws(AdminFailure) {
        self.without = without
        nodes = admin.nodes
        status = try await admin.nodes.chosenStatus()
    }

    /// Returns what `run` would do, and changes nothing.
    package func preview() async throws(AdminFailure) -> RebuildRegistryResponse { try await send(isConfirmed: false) }

    /// Rebuilds the registry, and waits until the nodes use it.
    package func run() async throws(AdminFailure) -> RebuildRegistryResponse {
        let outcome = try await send(isConfirmed: true)
        let names = outcome.nodes.filter { status.map.nodes[$0] != nil }
        let deadline = ContinuousClock.now + Self.timeout
        while true {
            let problems = try await nodes.status(of: names).statuses.flatMap(\.problems)
            guard let problem = problems.first(where: { $0.kind == Problem.Kind.registryFails.rawValue }) else {
                return outcome
            }
            guard .now < deadline else {
                throw AdminFailure(
                    "the registry is rebuilt, but \(problem.nodes.listed) cannot use it: \(problem.summary)"
                )
            }
            try? await Task.sleep(for: .milliseconds(200))
        }
    }

    /// Asks the nodes until one finds the registry stale. Those with the newest map know the most addresses, and come
    /// first.
    private func send(isConfirmed: Bool) async throws(AdminFailure) -> RebuildRegistryResponse {
        let request = RebuildRegistryRequest(without: without, isConfirmed: isConfirmed)
        var failure = AdminFailure("no node answers: see shardkv status")
        for node in status.statuses.sorted(by: { $0.mapEpoch > $1.mapEpoch }).map(\.node) {
            do throws(AdminFailure) {
                return try await nodes.send(request, to: node, timeout: nodes.timeout ?? Self.timeout)
            } catch {
                failure = error
                if error.code != .alreadyExists { break }
            }
        }
        throw failure
    }
}
