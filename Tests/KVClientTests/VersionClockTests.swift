import KVClient
import KVCore
import Testing

@Suite struct VersionClockTests {
    private let clock = VersionClock(writer: 7)

    private func stamp(_ wall: UInt64, above version: Version = .none, isConditional: Bool = false) -> Version {
        clock.stamp(above: version, wallMilliseconds: wall, isConditional: isConditional)
    }

    @Test func stampsFollowTheWallClock() {
        #expect(stamp(1_000_000).milliseconds == 1_000_000)
        #expect(stamp(1_000_005).milliseconds == 1_000_005)
    }

    @Test func stampsStrictlyIncreaseThoughTheClockGoesBack() {
        var last = Version.none
        for wall in [50, 50, 50, 49, 1, 51] as [UInt64] {
            let version = stamp(wall)
            #expect(version.time > last.time)
            last = version
        }
        #expect(last.milliseconds == 51)
    }

    @Test func stampsAreAboveWhatIsInPlace() {
        let seen = Version(milliseconds: 3_000_000, counter: 9, writer: .max)
        #expect(stamp(50, above: seen) > seen)
        #expect(stamp(50).milliseconds == 3_000_000, "and stay there")
    }

    /// It would spread from key to key, and tombstones would stay for as long.
    @Test func aClockThatIsFarAheadTakesNoOtherAlong() {
        let far = Version(milliseconds: VersionClock.endMilliseconds - 1, writer: 2)
        let (first, second) = (stamp(1000, above: far), stamp(1000, above: far))
        #expect(first > far && second > far)
        #expect(first != second, "they may be of one key")
        #expect(stamp(1001).milliseconds == 1001)
    }

    @Test func aClockThatWasFarAheadIsForgotten() {
        let early = stamp(1000)
        _ = stamp(100_000_000)
        let late = stamp(1000)
        #expect(late.milliseconds == 1000)
        #expect(late != early)
    }

    @Test func theWriterTellsWhetherThereIsACondition() {
        #expect(!stamp(1).isConditional)
        #expect(stamp(1, isConditional: true).isConditional)
        #expect(VersionClock(writer: 0).stamp(wallMilliseconds: 1, isConditional: false).writer != 0)
    }

    /// A wall clock or a version of the year 2200 is not followed: servers would refuse all later stamps.
    @Test func absurdTimesLeaveNoTrace() {
        _ = stamp(1000)
        #expect(stamp(.max).milliseconds == 1000)
        #expect(stamp(VersionClock.endMilliseconds).milliseconds == 1000)
        #expect(stamp(1001, above: Version(time: .max, writer: 1)).milliseconds == 1001)
    }
}
