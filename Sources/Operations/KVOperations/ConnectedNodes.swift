import KVAdmin
import KVMetadata
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// Reaches the nodes for KVAdmin, through a session.
struct ConnectedNodes: NodeAccess {
    let session: ClusterSession

    var chosenNode: String? { session.node }
    var timeout: Duration? { session.timeouts.chosen }
    var clock: any TaskClock { SystemTaskClock() }

    func status(of nodes: [String]?) async throws(AdminFailure) -> ClusterStatus {
        await ClusterStatus.ask(session.client, try await shardMap(), nodes: nodes, timeout: session.timeouts.plain)
    }

    func send<Request: RequestMessage>(_ request: Request, to node: String, timeout: Duration)
        async throws(AdminFailure) -> Request.Response
    {
        do throws(ShardKVError) { return try await session.client.send(request, to: node, timeout: timeout) } catch {
            throw AdminFailure(error)
        }
    }

    /// Tries the nodes in the order in which they answer a probe, so that a dead node costs no time. A node that is cut
    /// off from the registry is skipped.
    func sendToAny<Request: RequestMessage>(_ request: Request) async throws(AdminFailure) -> Request.Response {
        let map = try await shardMap()
        var result = Result<Request.Response, AdminFailure>.failure(AdminFailure("the shard map has no nodes"))
        await withTaskGroup(of: Result<String, AdminFailure>.self) { probes in
            for name in chosenNode.map({ [$0] }) ?? map.nodeNames {
                probes.addTask { [session] in
                    do throws(ShardKVError) {
                        _ = try await session.client.send(GetStatusRequest(), to: name, timeout: session.timeouts.plain)
                        return .success(name)
                    } catch { return .failure(AdminFailure(error)) }
                }
            }
            defer { probes.cancelAll() }
            var hasAnswer = false
            for await probe in probes {
                switch probe {
                case .failure(var failure):
                    failure.isUnanswered = failure.code == .unavailable
                    if !hasAnswer { result = .failure(failure) }
                case .success(let name):
                    hasAnswer = true
                    do throws(AdminFailure) {
                        result = .success(try await send(request, to: name, timeout: session.timeouts.read))
                        return
                    } catch {
                        result = .failure(error)
                        if !error.isTransient { return }
                    }
                }
            }
        }
        return try result.get()
    }

    /// Returns the shard map in force, and makes the client use it. If no node answers, it returns the last known one.
    private func shardMap() async throws(AdminFailure) -> ShardMap {
        let known: ShardMap
        do throws(CommandFailure) { known = try await session.knownMap() } catch {
            var failure = AdminFailure(error.message, isTransient: error.isTransient)
            failure.isUnanswered = error.isUnavailable
            throw failure
        }
        guard let inForce = try? await session.mapInForce(timeout: min(session.timeouts.plain, .seconds(1)))
        else { return known }
        session.follow(inForce)
        return inForce.map
    }
}

extension AdminFailure {
    fileprivate init(_ error: ShardKVError) {
        self.init(CommandFailure(error).message, code: error.code.status, isTransient: error.isRetryable)
    }
}
