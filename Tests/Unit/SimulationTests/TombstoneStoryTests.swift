import KVNode
import KVStorage
import KVWire
import Simulation
import Testing

/// Tombstones give way to new records when memory is short (R11).
@Suite struct TombstoneStoryTests {
    private let story: Story
    private let pool: MemoryPool
    /// Their tombstones take about 200 kB.
    private let keys = (1...200).map { "\($0)" + String(repeating: "k", count: 1000) }

    init() throws {
        story = try Story(["n1", "n2"])
        pool = try #require(story.cluster.processes["n1"]?.node.pool)
        let ballast = String(repeating: "v", count: 500_000)
        for number in 1...8 { #expect(story.cluster.set("ballast\(number)", ballast, on: "n1") == "done") }
        for key in keys { #expect(story.cluster.set(key, "", on: "n1") == "done") }
    }

    private func deleteKeys() {
        for batch in stride(from: 0, to: keys.count, by: 50) {
            let deletes = keys[batch..<batch + 50].map { DeleteRequest(key: Array($0.utf8)) }
            story.ask(TransactRequest(then: deletes.map { .init(request: .delete($0)) }), "n1")
        }
    }

    /// The tombstones take less than the free memory, but the write needs both, and cannot wait for a sweep.
    @Test func oldTombstonesLeaveRoomForASuddenWrite() {
        deleteKeys()
        pool.limitBytes = pool.allocatedBytes + 250_000
        #expect((200_000..<250_000).contains(pool.tombstoneBytes))
        story.cluster.run(milliseconds: 1000)
        #expect(story.cluster.set("large", String(repeating: "v", count: 280_000), on: "n1") == "done")
    }

    /// The memory becomes short only just before the write arrives, as in a burst.
    @Test func aWriteThatOutrunsTheSweepRemovesTombstonesItself() {
        deleteKeys()
        story.cluster.run(milliseconds: 1000)
        pool.limitBytes = pool.allocatedBytes + 50_000
        #expect(story.cluster.set("large", String(repeating: "v", count: 100_000), on: "n1") == "done")
    }

    @Test func tombstonesStayWhileMemoryIsAmple() {
        deleteKeys()
        pool.limitBytes = pool.allocatedBytes * 3 / 2
        story.cluster.run(milliseconds: 3000)
        #expect(pool.tombstoneBytes > 200_000)
    }

    /// A failover may still undo the deletes.
    @Test func aFullNodeKeepsTombstonesUntilTheyAreCommitted() {
        story.hold(.appendEntries)
        deleteKeys()
        pool.limitBytes = pool.allocatedBytes
        story.cluster.run(milliseconds: 300)
        #expect(pool.tombstoneBytes > 200_000)
        story.cluster.release()
        story.cluster.run(milliseconds: 300)
        #expect(pool.tombstoneBytes == 0)
    }
}
