import ArgumentParser
import KVRegistry
import KVSecurity
import KVSharding

/// Keeps the cluster's secret out of the registry, which then holds only its fingerprint.
struct ClusterSecretOption: ParsableArguments {
    private static let leastBytes = 32

    @Option(
        help: ArgumentHelp(
            """
            A file with the secret by which servers authenticate each other. All nodes need the same one, from the \
            cluster's first start. (default: a random secret in the registry)
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var clusterSecretFile: String?

    /// Nil = the option is not given.
    func read() throws(CommandFailure) -> String? {
        guard let path = clusterSecretFile else { return nil }
        let secret = try TokenFile.read(path).filter { !$0.isWhitespace }
        guard secret.utf8.count >= Self.leastBytes else {
            throw CommandFailure(
                "the secret in \(path) is too short: \(secret.utf8.count) bytes (at least \(Self.leastBytes)); "
                    + "make one with openssl rand -hex 32"
            )
        }
        return secret
    }
}

extension ClusterIdentity {
    private static let filePrefix = "file:"

    /// That of a new cluster, as the registry keeps it.
    init(shardCount: Int, fileSecret: String?) {
        self.init(
            name: String(ClusterSecret.random().prefix(16)),
            shardCount: shardCount,
            secret: fileSecret.map(Self.entry) ?? ClusterSecret.random()
        )
    }

    /// The registry's identity, with the secret that proves membership.
    func unlocked(by fileSecret: String?) throws(RegistryError) -> ClusterIdentity {
        let fault: String
        switch (fileSecret, secret.hasPrefix(Self.filePrefix)) {
        case (nil, false): return self
        case (let text?, true) where Self.entry(text) == secret:
            return ClusterIdentity(name: name, shardCount: shardCount, secret: text)
        case (_?, true): fault = "has another secret: copy the --cluster-secret-file of its other nodes"
        case (nil, true): fault = "has its secret in a file: add --cluster-secret-file FILE"
        case (_?, false):
            fault =
                "began with its secret in the registry: leave --cluster-secret-file out, or restore a backup into a new one"
        }
        throw RegistryError(.unusable, "cluster \(name) \(fault)")
    }

    private static func entry(_ fileSecret: String) -> String { filePrefix + ClusterSecret(fileSecret).fingerprint }
}
