import KVCore
import KVStorage
import Testing

@testable import KVNode
@testable import KVReplica

@Suite struct SweeperTests {
    /// With this many stripes, a pass over the empty store takes about 200 slices.
    private let store = ShardStore(pool: MemoryPool(hashSeed: 5), stripeCount: 1 << 16, bucketCount: 16)

    /// With little to remove, the thread runs several slices per wakeup, and a pass still takes two seconds.
    @Test func idleSweepBatchesSlicesPerWakeupAndStaysOnSchedule() {
        var sweeper = Sweeper()
        var now = MonotonicTime(milliseconds: 1_000_000)
        // The first pass measures how many slices a pass needs.
        sweepForTwoSeconds(&sweeper, now: &now)
        let start = now
        let pauses = sweepForTwoSeconds(&sweeper, now: &now).pauses
        #expect((2000...2001).contains(now.milliseconds(since: start)))
        #expect((10...101).contains(pauses))
    }

    @Test func sweepSpeedsUpUnderTombstoneMemoryPressure() {
        var sweeper = Sweeper()
        var now = MonotonicTime(milliseconds: 1_000_000)
        let hurried = sweepForTwoSeconds(&sweeper, now: &now, isCrowded: true)
        #expect((19...20).contains(hurried.passes))
        let afterwards = sweepForTwoSeconds(&sweeper, now: &now)
        #expect(afterwards.passes == 1)
    }

    @Test func sweepSpeedsUpTemporarilyAfterSkippingExpiredValues() {
        var sweeper = Sweeper()
        var now = MonotonicTime(milliseconds: 1_000_000)
        var saturated = SweepResult()
        saturated.isSaturated = true
        saturated.finishedPass = true
        let pause = sweeper.sweep(shardCount: 1, now: now, isCrowded: false, planning: nil) { _, _, _ in saturated }
        #expect(pause == 100)
        let hurried = sweepForTwoSeconds(&sweeper, now: &now)
        #expect((19...20).contains(hurried.passes))
        let afterwards = sweepForTwoSeconds(&sweeper, now: &now)
        #expect(afterwards.passes == 1)
    }

    /// Returns how often the thread slept, and how many passes it finished.
    @discardableResult
    private func sweepForTwoSeconds(_ sweeper: inout Sweeper, now: inout MonotonicTime, isCrowded: Bool = false)
        -> (pauses: Int, passes: Int)
    {
        let end = now + 2000
        var pauses = 0
        var passes = 0
        while now < end {
            let pause = sweeper.sweep(shardCount: 1, now: now, isCrowded: isCrowded, planning: nil) { _, _, budget in
                let result = store.sweep(now: 0, tombstoneRetentionMilliseconds: 0, removable: .none, budget: budget) {
                    _ in false
                }
                if result.finishedPass { passes += 1 }
                return result
            }
            now += UInt64(pause)
            if pause > 0 { pauses += 1 }
        }
        return (pauses, passes)
    }
}
