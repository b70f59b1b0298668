internal import KVCore
internal import KVWire
internal import Synchronization

/// Issues the call ids by which servers deduplicate a client's retried writes. Each shard has its own series of call
/// numbers (`CallSeries`).
///
/// Each series has its own client number. If the servers route keys by a different shard map than the client, calls of
/// two series can reach the same shard, where their ids must not collide.
final class CallIDs: Sendable {
    /// The random number from which the series derive their client numbers. It exceeds all shard numbers, so no client
    /// number is 0.
    private let base: UInt64
    private let time: any ClientTime
    /// The series of the shards that have had a call. The others begin as `unused`, which has the latest correction of
    /// the clock.
    private let series = Mutex<(used: [Int: CallSeries], unused: CallSeries)>(([:], CallSeries()))
    /// The number of lanes, and the unused ones. A lane is an identifier that only one open call uses at a time. When a
    /// server sees a lane again, it may free the values in the results of the lane's earlier calls.
    private let lanes = Mutex<(count: UInt64, spare: [UInt64])>((0, []))

    init(time: any ClientTime, random: RandomSource) {
        base = max(1 << 32, random.next())
        self.time = time
    }

    /// Opens a call and returns its id. The caller must pass the id to `end`, whether the call succeeds or fails.
    func begin(_ shard: Int) -> CallID {
        let now = time.wallMilliseconds
        let client = base ^ UInt64(truncatingIfNeeded: shard - 1)
        var call = series.withLock { series in
            let unused = series.unused
            return series.used[shard, default: unused].begin(client: client, now: now)
        }
        call.lane = lanes.withLock { lanes in
            if let spare = lanes.spare.popLast() { return spare }
            lanes.count += 1
            return (base &+ lanes.count) &* 0x9E37_79B9_7F4A_7C15
        }
        return call
    }

    /// Closes the call in the series that issued its id, even if a newer shard map assigns its key to another shard.
    func end(_ call: CallID) {
        let shard = Int(truncatingIfNeeded: call.client ^ base) &+ 1
        series.withLock { $0.used[shard]?.end(call) }
        lanes.withLock { $0.spare.append(call.lane) }
    }

    /// Corrects the timestamps of future call ids after a `tooOld` error, so that the shard accepts the next call.
    func adjust(_ shard: Int, to error: RPCError) {
        let now = time.wallMilliseconds
        let serverTime = error.serverTimeMilliseconds
        series.withLock {
            $0.used[shard]?.adjust(serverTime: serverTime, cutoff: error.callCutoffMilliseconds, now: now)
            $0.unused.adjust(serverTime: serverTime, cutoff: 0, now: now)
        }
    }
}
