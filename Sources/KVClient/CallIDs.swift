internal import KVCore
internal import KVWire
internal import Synchronization

/// Gives the ids of one client's writes: a `CallSeries` for each shard.
///
/// Each series has a client number of its own. The servers may route keys by another map than the client, and then the
/// calls of two series meet in one call table.
final class CallIDs: Sendable {
    /// Above all shard numbers, so that no series gets the number 0.
    private let base: UInt64
    private let time: any ClientTime
    private let series = Mutex<[Int: CallSeries]>([:])
    /// How many lanes there are, and those that no open call has.
    private let lanes = Mutex<(count: UInt64, spare: [UInt64])>((0, []))

    init(time: any ClientTime, random: RandomSource) {
        base = max(1 << 32, random.next())
        self.time = time
    }

    /// Opens a call. `end` must follow, whatever becomes of it.
    func begin(_ shard: Int) -> CallID {
        let now = time.wallMilliseconds
        let client = base ^ UInt64(truncatingIfNeeded: shard - 1)
        var call = series.withLock { $0[shard, default: CallSeries()].begin(client: client, now: now) }
        call.lane = lanes.withLock { lanes in
            if let spare = lanes.spare.popLast() { return spare }
            lanes.count += 1
            return (base &+ lanes.count) &* 0x9E37_79B9_7F4A_7C15
        }
        return call
    }

    /// Closes the call in the series that gave its id. A newer map may have another shard for its key.
    func end(_ call: CallID) {
        let shard = Int(truncatingIfNeeded: call.client ^ base) &+ 1
        series.withLock { $0[shard]?.end(call) }
        lanes.withLock { $0.spare.append(call.lane) }
    }

    /// Takes in a refusal with the reason `tooOld`, so that the shard accepts the next call.
    func adjust(_ shard: Int, to error: RPCError) {
        let now = time.wallMilliseconds
        series.withLock {
            $0[shard]?.adjust(serverTime: error.serverTimeMilliseconds, floor: error.callFloorMilliseconds, now: now)
        }
    }
}
