import KVAdmin
import KVCluster
import KVSharding
import KVStatus
import KVWire
import ShardKV

/// Reaches the nodes for KVAdmin, through a command's client.
struct ConnectedNodes: NodeAccess {
    let client: ShardKVClient
    let options: ClientOptions

    var chosenNode: String? { options.node }
    var timeout: Duration? { options.timeout }

    func status(of nodes: [String]?) async throws(AdminFailure) -> ClusterStatus {
        await ClusterStatus.ask(client, try await shardMap(), nodes: nodes, timeout: options.plainTimeout)
    }

    func send<Request: RequestMessage>(_ request: Request, to node: String, timeout: Duration)
        async throws(AdminFailure) -> Request.Response
    {
        do throws(ShardKVError) { return try await client.send(request, to: node, timeout: timeout) } catch {
            throw AdminFailure(error)
        }
    }

    /// Tries the nodes in the order in which they answer a probe, so that a dead node costs no time. A node that is cut
    /// off from the registry is skipped.
    func sendToAny<Request: RequestMessage>(_ request: Request) async throws(AdminFailure) -> Request.Response {
        let map = try await shardMap()
        let client = client
        let probeTimeout = options.plainTimeout
        var result = Result<Request.Response, AdminFailure>.failure(AdminFailure("the shard map has no nodes"))
        await withTaskGroup(of: Result<String, AdminFailure>.self) { probes in
            for name in chosenNode.map({ [$0] }) ?? map.nodeNames {
                probes.addTask {
                    do throws(ShardKVError) {
                        _ = try await client.send(GetStatusRequest(), to: name, timeout: probeTimeout)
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
                        result = .success(try await send(request, to: name, timeout: options.readTimeout))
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
        do throws(CommandFailure) { known = try await options.knownMap(of: client) } catch {
            var failure = AdminFailure(error.message, isTransient: error.isTransient)
            failure.isUnanswered = error.isUnavailable
            throw failure
        }
        guard let inForce = try? await options.mapInForce(client, timeout: min(options.plainTimeout, .seconds(1)))
        else { return known }
        options.follow(inForce, client)
        return inForce.map
    }
}

extension AdminFailure {
    fileprivate init(_ error: ShardKVError) {
        self.init(CommandFailure(error).message, code: error.code.status, isTransient: error.isRetryable)
    }
}
