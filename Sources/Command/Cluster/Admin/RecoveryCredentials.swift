import ArgumentParser
import Glibc
import KVAdmin
import KVConnections
import KVMetadata
import KVOperations
import KVRegistry
import KVShardMap
import KVStatus
import KVWire
import NIOPosix
import ShardKV

/// How `shardkv recover` proves its right to give up data: with a token, or else with the cluster's secret. Unlike
/// other changes, Recover is not open to all callers of a cluster without tokens.
struct RecoveryCredentials: ParsableArguments {
    @OptionGroup var registry: RegistryOptions
    @OptionGroup var secret: ClusterSecretOption

    func connect(to status: ClusterStatus, _ client: ClientOptions) async throws -> NodeConnections {
        var options = ConnectionOptions()
        options.gateways = client.gateways
        do throws(ShardKVError) { options.tls = try client.security.tlsOptions?.options() } catch {
            throw CommandFailure(error)
        }
        if let token = try client.security.token() {
            let cluster = status.statuses.first?.cluster
            options.token = token.secret
            options.welcome = { node, hello throws(RPCError) in
                if hello.node == node, hello.cluster == cluster { return nil }
                let message = "another node or cluster answers at the address of \(node)"
                throw RPCError(.unavailable, message, reason: .wrongPeer)
            }
        } else {
            let identity = try await identity(of: status).unlocked(by: secret.read())
            let introducer = PeerAuthenticator(
                memberOf: identity,
                node: "an operator",
                process: .random(in: 1..<1 << 53)
            )
            options.welcome = { node, hello throws(RPCError) in try introducer.proof(for: node, hello) }
        }
        return NodeConnections(
            endpoints: status.map.nodes,
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton,
            options: options
        )
    }

    /// Reads the cluster's identity from `--registry`, or else from the registry that the nodes name.
    private func identity(of status: ClusterStatus) async throws -> ClusterIdentity {
        var registry = registry
        let location = try registry.location ?? Self.location(namedIn: status)
        registry.location = location
        guard let identity = try await ClusterRecord(reading: registry.opened()).identity,
            status.statuses.isEmpty || status.statuses.contains(where: { $0.cluster == identity.name })
        else {
            throw CommandFailure(
                "on this machine, \(location) is not the registry of these nodes: specify their registry with "
                    + "--registry"
            )
        }
        return identity
    }

    private static func location(namedIn status: ClusterStatus) throws(CommandFailure) -> String {
        guard let location = status.statuses.first?.registry else {
            throw CommandFailure("no node of the shard map answers: \(status.faults.first ?? "see shardkv status")")
        }
        // Only the owner may use a directory registry, because the servers could not open another user's files.
        var folder = stat()
        guard location.hasPrefix("etcd://") || stat(location, &folder) == 0 && folder.st_uid == geteuid() else {
            throw CommandFailure(
                "the registry is the directory \(location): run this command on the servers' machine, as their user"
            )
        }
        return location
    }
}
