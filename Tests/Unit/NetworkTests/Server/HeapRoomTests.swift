import KVCore
import Testing

@testable import KVEventLoop

@Suite struct HeapRoomTests {
    /// The room's size in MiB after each step.
    private func sizes(_ steps: (milliseconds: UInt64, growthCount: Int, unusedMiB: Int)...) -> [Int] {
        var room = HeapRoom()
        var sizes: [Int] = []
        room.follow(growthCount: 0, unusedBytes: 0, now: LoopTime(milliseconds: 0))
        for step in steps {
            let now = LoopTime(milliseconds: step.milliseconds)
            room.follow(growthCount: step.growthCount, unusedBytes: step.unusedMiB << 20, now: now)
            sizes.append(room.bytes >> 20)
        }
        return sizes
    }

    @Test func theRoomLastsWhileLargeBuffersAreFrequent() {
        #expect(
            sizes((10, 16, 64), (1000, 16, 64), (1500, 16, 64), (2000, 32, 64), (3000, 33, 64)) == [16, 16, 16, 16, 0]
        )
    }

    @Test func rareLargeBuffersGetNoRoom() {
        #expect(sizes((1000, 10, 64), (2000, 20, 64), (3000, 30, 64)) == [0, 0, 0])
    }

    /// Large buffers go on using the space of a former room, if small blocks keep it in the heap.
    @Test func aFullNodeKeepsTrimmingWhileLargeBuffersAreFrequent() {
        var time: UInt64 = 0
        var trims: [UInt64] = []
        var room = HeapRoom { trims.append(time) }
        while time < 5000 {
            time += 10
            let unusedBytes = time < 1000 ? 512 << 20 : 8 << 20
            room.follow(growthCount: Int(min(time, 2000)), unusedBytes: unusedBytes, now: LoopTime(milliseconds: time))
        }
        #expect(trims == [1000] + stride(from: 1010, to: 3010, by: 100))
    }

    @Test func theRoomShrinksWithTheUnusedMemory() {
        #expect(
            sizes((1, 16, 4096), (2, 16, 256), (3, 16, 200), (4, 16, 200), (5, 16, 8), (6, 16, 8)) == [
                128, 128, 0, 50, 0, 0,
            ]
        )
    }
}
