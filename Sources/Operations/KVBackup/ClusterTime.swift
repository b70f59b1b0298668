import KVAdmin
import KVCore
import KVMetadata
import KVOperations
import KVShardMap
import KVWire
import ShardKV

/// The time on which a cluster's nodes agree. Expiry times in a backup go by it, because this host's clock may be
/// wrong.
package struct ClusterTime: Sendable {
    private let clock: any TaskClock
    private let start: (wall: WallTime, instant: ContinuousClock.Instant)
    /// How far the cluster's time is ahead of `ownMilliseconds`, in milliseconds.
    package private(set) var offset: Int64 = 0

    /// Whether a node has told its time.
    private(set) var isKnown = false

    /// Reads the time from a page of a shard. If no node tells it, this host's clock counts.
    package init(_ session: any TransferSession) async {
        clock = session.clock
        start = (clock.wall, clock.now)
        guard let map = try? await session.shardMap() else { return }
        for node in map.nodeNames {
            guard let shard = map.shards.first(where: { map.members(of: $0).contains(node) }) else { continue }
            var request = GetShardContentsRequest(shard: shard, maxPageBytes: 1)
            request.staleAllowed = true
            let askedAt = ownMilliseconds
            guard let page = try? await session.send(request, to: node, timeout: session.timeouts.read),
                page.wallMilliseconds > 0
            else { continue }
            // This is 0 if the round trip explains the difference.
            let time = Int64(clamping: min(page.wallMilliseconds, TimeToLive.latest))
            offset = min(max(0, time - ownMilliseconds), time - askedAt)
            isKnown = true
            return
        }
    }

    /// This host's time since 1970, which does not follow later corrections of its wall clock.
    private var ownMilliseconds: Int64 {
        Int64(clamping: start.wall.milliseconds) + Int64((clock.now - start.instant) / .milliseconds(1))
    }

    /// The time since 1970.
    package var milliseconds: UInt64 { UInt64(clamping: ownMilliseconds + offset) }
}
