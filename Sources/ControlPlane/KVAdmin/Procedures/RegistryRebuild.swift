package import KVMetadata
import KVShardMap
import KVStatus
import KVWire

/// Has a node rebuild a lost or stale registry from the copies that all nodes keep.
package struct RegistryRebuild {
    private let without: [String]
    private let access: any AddressAccess
    /// The nodes that this machine reaches, at their present addresses.
    private let servers: [NodeSearch.Server]
    /// Those of them that may be asked to rebuild the registry, in that order.
    private let candidates: [NodeSearch.Server]

    /// The timeout of the rebuild, and of the wait for the nodes to follow it.
    private static let timeout = Duration.seconds(60)

    /// - Parameter without: the nodes that are switched off.
    package init(without: [String], _ access: any AddressAccess) async throws(AdminFailure) {
        self.without = without
        self.access = access
        servers = try await NodeSearch(access).servers
        candidates = servers.filter { access.chosenNode ?? $0.name == $0.name }
    }

    /// Returns what `run` would do, and changes nothing.
    package func preview() async throws(AdminFailure) -> RebuildRegistryResponse { try await send(isConfirmed: false) }

    /// Rebuilds the registry, and waits until the nodes use it.
    package func run() async throws(AdminFailure) -> RebuildRegistryResponse {
        let outcome = try await send(isConfirmed: true)
        let deadline = access.clock.now + Self.timeout
        while true {
            let problems = await problems(of: outcome.nodes)
            guard let problem = problems.first(where: { $0.kind == Problem.Kind.registryFails.rawValue }) else {
                return outcome
            }
            guard access.clock.now < deadline else {
                throw AdminFailure(
                    "the registry is rebuilt, but \(problem.nodes.listed) cannot use it: \(problem.summary)"
                )
            }
            try? await access.clock.sleep(for: .milliseconds(200))
        }
    }

    /// The problems of those nodes that answer. One that this machine does not reach is asked through another.
    private func problems(of names: [String]) async -> [ProblemReport] {
        var problems: [ProblemReport] = []
        for name in names {
            var request = GetStatusRequest()
            request.node = name
            let server = servers.first { $0.name == name } ?? servers[0]
            problems +=
                (try? await access.send(request, to: server, timeout: access.timeout ?? .seconds(3)))?.problems ?? []
        }
        return problems
    }

    /// Asks the nodes until one finds the registry stale. Those with the newest map know the most addresses, and come
    /// first.
    private func send(isConfirmed: Bool) async throws(AdminFailure) -> RebuildRegistryResponse {
        let addresses = servers.map { "\($0.name)=\($0.address)" }
        let request = RebuildRegistryRequest(without: without, isConfirmed: isConfirmed, addresses: addresses)
        var failure: AdminFailure?
        for server in candidates {
            do throws(AdminFailure) {
                return try await access.send(request, to: server, timeout: access.timeout ?? Self.timeout)
            } catch {
                guard error.code == .alreadyExists else { throw error }
                failure = failure ?? error
            }
        }
        throw failure ?? AdminFailure("\(access.chosenNode ?? "the node") does not answer: add its address to --url")
    }
}
