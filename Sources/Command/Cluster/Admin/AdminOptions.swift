import ArgumentParser
import KVCluster
import KVSharding
import KVStatus
import KVWire
import ShardKV
import ShardKVServer

/// How `plan`, `policy` and `node` reach their cluster: through any node, or with `--registry` directly through its
/// metadata store.
struct PolicyOptions: ParsableArguments {
    @OptionGroup(title: "For a stopped cluster") var registry: RegistryOptions
    @OptionGroup var client: ClientOptions

    /// Applies a change, and returns the resulting policy. An empty change only reads the policy.
    @discardableResult
    func change(_ change: ChangePolicyRequest) async throws(CommandFailure) -> PolicyReport {
        guard registry.location != nil else {
            return try await client.withClient { connection throws(CommandFailure) in
                if change == ChangePolicyRequest() { return try await askAnyNode(GetPolicyRequest(), connection) }
                return try await askAnyNode(change, connection)
            }
        }
        let stored = StoredPolicy(try OperatedCluster(registry).registry)
        do throws(RPCError) { return try await stored.change(change) } catch { throw CommandFailure(error.message) }
    }

    func plan(without names: [String]) async throws(CommandFailure) -> GetPlanResponse {
        let request = GetPlanRequest(without: names)
        guard registry.location != nil else {
            return try await client.withClient { connection throws(CommandFailure) in
                try await askAnyNode(request, connection)
            }
        }
        let record = try await OperatedCluster(registry).read()
        func forecast(_ statuses: [GetStatusResponse]) throws(CommandFailure) -> GetPlanResponse {
            do throws(RPCError) {
                return try Forecast(record, statuses: statuses, observation: nil).answer(request)
            } catch {
                throw CommandFailure(error.message)
            }
        }
        guard let map = record.map else { return try forecast([]) }
        return try await client.withClient {
            $0.shardMap = .json(Array(map.json().utf8))
        } _: { connection throws(CommandFailure) in
            // Prefer a plan from a running node, whose planner tracks the nodes' health over time. The fallback has
            // only their current statuses.
            if let plan = try? await askAnyNode(request, connection) { return plan }
            return try forecast(await ClusterStatus.ask(connection, map, timeout: client.plainTimeout).statuses)
        }
    }

    /// Tries the nodes in the order in which they answer a probe, so that a dead node costs no time. A node that is cut
    /// off from the registry is skipped.
    private func askAnyNode<Request: RequestMessage>(_ request: Request, _ connection: ShardKVClient)
        async throws(CommandFailure) -> Request.Response
    {
        let map = try await client.shardMap(of: connection)
        let (names, probeTimeout) = (client.node.map { [$0] } ?? map.nodeNames, client.plainTimeout)
        var result = Result<Request.Response, CommandFailure>.failure(CommandFailure("the shard map has no nodes"))
        await withTaskGroup(of: Result<String, CommandFailure>.self) { probes in
            for name in names {
                probes.addTask {
                    do throws(ShardKVError) {
                        _ = try await connection.send(GetStatusRequest(), to: name, timeout: probeTimeout)
                        return .success(name)
                    } catch { return .failure(CommandFailure(error)) }
                }
            }
            defer { probes.cancelAll() }
            var hasAnswer = false
            for await probe in probes {
                switch probe {
                case .failure(let failure): if !hasAnswer { result = .failure(failure) }
                case .success(let name):
                    hasAnswer = true
                    do throws(ShardKVError) {
                        return result = .success(
                            try await connection.send(request, to: name, timeout: client.readTimeout)
                        )
                    } catch {
                        result = .failure(CommandFailure(error))
                        if !error.isRetryable { return }
                    }
                }
            }
        }
        return try result.get()
    }
}
