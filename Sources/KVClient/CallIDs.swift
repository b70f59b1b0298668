internal import KVCore
internal import KVWire
internal import Synchronization

/// Gives the ids of one client's writes: a `CallSeries` for each shard.
final class CallIDs: Sendable {
    private let client: UInt64
    private let time: any ClientTime
    private let series = Mutex<[Int: CallSeries]>([:])

    init(time: any ClientTime, random: RandomSource) {
        client = max(1, random.next())
        self.time = time
    }

    /// Opens a call. `end` must follow, whatever becomes of it.
    func begin(_ shard: Int) -> CallID {
        let now = time.wallMilliseconds
        return series.withLock { $0[shard, default: CallSeries()].begin(client: client, now: now) }
    }

    func end(_ call: CallID, _ shard: Int) { series.withLock { $0[shard]?.end(call) } }

    /// Takes in a refusal with the reason `tooOld`, so that the shard accepts the next call.
    func adjust(_ shard: Int, to error: RPCError) {
        let now = time.wallMilliseconds
        series.withLock {
            $0[shard]?.adjust(serverTime: error.serverTimeMilliseconds, floor: error.callFloorMilliseconds, now: now)
        }
    }
}
