package import KVShardMap

/// The fixed properties of a cluster. Its first node writes them once, under the registry key `cluster`.
package struct ClusterIdentity: Sendable, Hashable {
    /// A random identifier of the cluster.
    package var name: String
    package var shardCount: Int
    package var hashTags: Bool
    /// The shared secret with which servers authenticate each other, in hexadecimal.
    package var secret: String
    package var unknownFields = UnknownFields()

    package init(name: String, shardCount: Int, hashTags: Bool = false, secret: String) {
        self.name = name
        self.shardCount = shardCount
        self.hashTags = hashTags
        self.secret = secret
    }

    package var routing: KeyRouting { KeyRouting(shardCount: shardCount, hashTags: hashTags) }
}

extension ClusterIdentity: RegistryValue {
    package init(fields: inout RegistryFieldDecoder) throws(RegistryValueError) {
        name = try fields.take("cluster")
        shardCount = try fields.take("numShards")
        hashTags = try fields.take("hashTags")
        secret = try fields.take("secret")
        guard (1...ShardMap.maxShards).contains(shardCount) else {
            throw RegistryValueError("\"numShards\" is not between 1 and \(ShardMap.maxShards)")
        }
    }

    package func write(to fields: inout RegistryFieldEncoder) {
        fields.put("cluster", name)
        fields.put("numShards", shardCount)
        fields.put("hashTags", hashTags)
        fields.put("secret", secret)
    }
}
