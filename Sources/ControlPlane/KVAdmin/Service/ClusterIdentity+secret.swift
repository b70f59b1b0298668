package import KVMetadata
package import KVRegistry
package import KVShardMap

extension ClusterIdentity {
    private static let filePrefix = "file:"

    /// Creates the identity of a new cluster, to be stored in the registry. If the secret comes from a file, the
    /// identity holds only its fingerprint.
    package init(routing: KeyRouting, fileSecret: String?) {
        self.init(
            name: String(ClusterSecret.random().prefix(16)),
            shardCount: routing.shardCount,
            hashTags: routing.hashTags,
            secret: fileSecret.map(Self.entry) ?? ClusterSecret.random()
        )
    }

    /// Returns this identity with the actual secret, after checking that one of the secrets in `fileSecret` has the
    /// stored fingerprint.
    package func unlocked(by fileSecret: String?) throws(RegistryError) -> ClusterIdentity {
        let fault: String
        switch (fileSecret, secret.hasPrefix(Self.filePrefix)) {
        case (nil, false): return self
        case (let text?, true) where Self.entries(text).contains(secret):
            return ClusterIdentity(name: name, shardCount: shardCount, hashTags: hashTags, secret: text)
        case (_?, true): fault = "has another secret: copy the --cluster-secret-file of its other nodes"
        case (nil, true): fault = "has its secret in a file: add --cluster-secret-file FILE"
        case (_?, false):
            fault =
                "keeps its secret in the registry: omit --cluster-secret-file, or restore a backup into a new cluster"
        }
        throw RegistryError(.unusable, "cluster \(name) \(fault)")
    }

    /// What the registry stores in place of a secret from a file.
    package static func entry(_ fileSecret: String) -> String { entries(fileSecret)[0] }

    private static func entries(_ fileSecret: String) -> [String] {
        ClusterSecret(fileSecret).fingerprints.map { filePrefix + $0 }
    }
}
