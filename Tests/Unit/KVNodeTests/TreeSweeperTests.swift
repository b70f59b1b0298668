import KVCore
import Testing

@testable import KVNode

/// The pause after a pass over 100,000 large collections.
struct TreeSweeperTests {
    private static let start = MonotonicTime(milliseconds: 1_000_000)
    private static let checked = Version(view: 1, count: 1)

    private var pause = TreeSweeper.Pause(collections: 100_000, checked: checked, now: start)

    private mutating func isOver(seconds: UInt64, mebibytes: Int, isWritten: Bool = true, isShort: Bool = false) -> Bool
    {
        pause.isOver(
            now: Self.start + 1000 * seconds,
            newest: isWritten ? Version(view: 1, count: 2) : Self.checked,
            allocatedBytes: mebibytes << 20,
            isShortOfMemory: isShort
        )
    }

    @Test mutating func withoutNeedItLastsAMillisecondForEachCollection() {
        let ends = [isOver(seconds: 2, mebibytes: 1000), isOver(seconds: 99, mebibytes: 1050)]
        let last = isOver(seconds: 100, mebibytes: 1000)
        #expect(ends == [false, false] && last)
    }

    @Test mutating func itEndsWhenMemoryHasGrownFromItsLowestPoint() {
        let ends = [1200, 1000, 1090, 1100].map { isOver(seconds: 2, mebibytes: $0) }
        #expect(ends == [false, false, false, true])
    }

    @Test mutating func onAFullNodeItEndsWithTheFirstWrite() {
        let ends = [false, true].map { isOver(seconds: 2, mebibytes: 1000, isWritten: $0, isShort: true) }
        #expect(ends == [false, true])
    }
}
