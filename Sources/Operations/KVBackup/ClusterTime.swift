import KVCluster
import KVCore
import KVOperations
import KVSharding
import KVWire
import ShardKV

/// The time on which a cluster's nodes agree. Expiry times in a backup go by it, because this host's clock may be
/// wrong.
struct ClusterTime: Sendable {
    private let clock = SteadyClock()
    /// How far the cluster's time is ahead of `clock`, in milliseconds.
    private var offset: Int64 = 0

    /// Reads the time from a page of a shard. If no node tells it, this host's clock counts.
    init(_ session: ClusterSession) async {
        guard let map = try? await session.shardMap() else { return }
        for node in map.nodeNames {
            guard let shard = map.shards.first(where: { map.members(of: $0).contains(node) }) else { continue }
            var request = GetShardContentsRequest(shard: shard, maxPageBytes: 1)
            request.staleAllowed = true
            let askedAt = Int64(clamping: clock.now.milliseconds)
            guard let page = try? await session.client.send(request, to: node, timeout: session.timeouts.read),
                page.wallMilliseconds > 0
            else { continue }
            // This is 0 if the round trip explains the difference.
            let time = Int64(clamping: min(page.wallMilliseconds, TimeToLive.latest))
            offset = min(max(0, time - Int64(clamping: clock.now.milliseconds)), time - askedAt)
            return
        }
    }

    /// The time since 1970.
    var milliseconds: UInt64 { UInt64(clamping: Int64(clamping: clock.now.milliseconds) + offset) }
}
