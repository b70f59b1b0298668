import ArgumentParser
import KVAdmin
import KVCore
import KVMetadata
import KVOperations
import KVRegistry
import KVRegistryBackends
import KVShardMap
import KVStatus
import KVWire
import ShardKV

/// How a command reaches the cluster that it changes: through any node, or directly through the registry.
struct AdminOptions: ParsableArguments {
    @OptionGroup(title: "For a stopped cluster") var registry: RegistryOptions
    @OptionGroup var client: ClientOptions

    /// Runs `body` with the way to the cluster that the options name.
    func withAdmin<Result>(_ body: (Admin) async throws -> Result) async throws(CommandFailure) -> Result {
        let service = registry.location == nil ? await serviceOfStoppedCluster() : try registry.service()
        return try await client.withAdmin(service) { admin in
            do { return try await body(admin) } catch var failure as AdminFailure where failure.isUnanswered {
                if service == nil { failure.message += "; for a stopped cluster, add --registry" }
                throw failure
            }
        }
    }

    /// Returns a shell command that runs `shardkv` with `arguments`, and reaches the cluster as this command does.
    func commandLine(_ arguments: [String]) -> String {
        let security = client.security
        let options: KeyValuePairs<String, String?> = [
            "--url": client.url, "--shardmap": client.shardmap,
            "--tls-ca": security.tlsCa, "--tls-certificate": security.tlsCertificate, "--tls-key": security.tlsKey,
            "--tls-server-name": security.tlsServerName, "--token-file": security.tokenFile,
            "--registry": registry.location, "--etcd-ca": registry.etcdCa,
            "--etcd-certificate": registry.etcdCertificate, "--etcd-key": registry.etcdKey,
        ]
        var words = ["shardkv"] + arguments
        for case (let name, let value?) in options { words += [name, value] }
        if security.tls { words.append("--tls") }
        return words.quotedForShell
    }

    /// Writes the shard map in force to the file of `--shardmap`, if there is one. Servers never write their files.
    func updateMapFile(with json: String) throws(CommandFailure) {
        if !client.shardMapPath.isEmpty { try FollowedFile.replace(client.shardMapPath, with: json, mode: 0o644) }
    }

    /// Finds the registry that servers without `--registry` have used for the map file, unless a node answers. It must
    /// hold the file's map: otherwise it is left over from another cluster, or the file has changes that would be lost.
    private func serviceOfStoppedCluster() async -> AdminService? {
        let path = client.shardMapPath
        guard let directory = try? RegistryLocation().directory(ofMap: path), let map = try? ShardMap(path: path)
        else { return nil }
        do throws(CommandFailure) {
            try await client.withSession { session throws(CommandFailure) in
                _ = try await session.mapInForce()
            }
            return nil
        } catch { guard error.isUnavailable else { return nil } }
        var options = registry
        options.location = directory
        guard let service = try? options.service(), (try? await service.record())?.map?.hasSameContent(as: map) == true
        else { return nil }
        StandardStream.note("note: no node answers, so this command uses the registry \(directory)")
        return service
    }
}

extension ClientOptions {
    /// See `ClusterConnector.withAdmin`. Progress goes to standard error.
    func withAdmin<Result>(_ service: AdminService? = nil, _ body: (Admin) async throws -> Result)
        async throws(CommandFailure) -> Result
    {
        try await connector(hasRegistry: service != nil).withAdmin(service, note: StandardStream.note, body)
    }
}

extension RegistryOptions {
    /// Opens the registry, and returns the service that changes it.
    func service() throws(CommandFailure) -> AdminService { AdminService(try opened()) }

    func opened() throws(CommandFailure) -> GenerationalRegistry {
        let registry: (any Registry)?
        do throws(RegistryError) { registry = try open() } catch { throw CommandFailure(error.message) }
        guard let registry else {
            throw CommandFailure("the registry is not specified: give the same --registry as the servers use")
        }
        return GenerationalRegistry(registry)
    }
}
