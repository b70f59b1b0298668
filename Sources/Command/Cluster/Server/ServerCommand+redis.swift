import ArgumentParser
import Glibc
import KVCore
import KVShardMap
import ShardKVServer

extension ServerCommand {
    /// Validates the Redis options, and returns the ports to open, or nil if the node does not serve Redis clients.
    func redisListener() throws -> RedisListener? {
        let clusterListen = try redisClusterListen ?? Self.defaultRedisClusterListen()
        if clusterListen == nil, redisClusterAddress != nil {
            throw ValidationError("--redis-cluster-address needs --redis-cluster-listen")
        }
        guard let redisListen else {
            if redisAddress != nil { throw ValidationError("--redis-address needs --redis-listen") }
            if redisClusterListen != nil { throw ValidationError("--redis-cluster-listen needs --redis-listen") }
            return nil
        }
        return RedisListener(
            ordinary: .init(listen: redisListen, advertised: redisAddress),
            cluster: clusterListen.map { .init(listen: $0, advertised: redisClusterAddress) }
        )
    }

    /// Reads the variable that `shardkv setup` and the Helm chart set. `--redis-cluster-listen` overrides it.
    private static func defaultRedisClusterListen() throws -> NodeAddress? {
        let name = "SHARDKV_REDIS_CLUSTER_LISTEN"
        guard let text = getenv(name).map({ String(cString: $0).trimmed }), !text.isEmpty else { return nil }
        guard let address = NodeAddress(parsing: text) else {
            throw ValidationError("\(name) must be HOST:PORT, and not '\(text)'")
        }
        return address
    }
}
