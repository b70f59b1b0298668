package import KVRedisCommands
import KVReplica
import Synchronization

extension Node {
    /// The values that the Redis command INFO reports for this node.
    package var redisStatistics: RedisStatistics {
        var statistics = redis.statistics
        statistics.expiredKeys = table.settings.expiredRedisKeys.load(ordering: .relaxed)
        statistics.process = process
        statistics.isDurable = log != nil
        return statistics
    }
}
