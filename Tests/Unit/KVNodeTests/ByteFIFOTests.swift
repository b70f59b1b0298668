import KVHistory
import KVShardMap
import Testing

@testable import KVNode
@testable import KVReplica

@Suite struct ByteFIFOTests {
    /// Each byte is made from its position.
    @Test(arguments: [1, 100, 5000]) func positionsHoldWhileTheMemoryMoves(maxCount: Int) throws {
        var random = SeededRandom(seed: 1)
        var queue = ByteFIFO()
        var expected = 0..<0
        for _ in 0..<500 {
            let count = random.number(1...maxCount)
            let added = queue.append(count: count)
            for offset in 0..<count {
                added.storeBytes(of: UInt8((expected.upperBound + offset) % 251), toByteOffset: offset, as: UInt8.self)
            }
            expected = expected.lowerBound..<expected.upperBound + count
            for position in [expected.first!, expected.last!, expected.randomElement(using: &random)!] {
                let byte = queue.address(of: position).load(as: UInt8.self)
                try #require(byte == position % 251)
            }
            let removed = random.chance(0.02) ? expected.count : random.number(0...min(maxCount, expected.count))
            queue.removeFirst(removed)
            expected = expected.dropFirst(removed)
            queue.trim()
            let positions = queue.start..<queue.end
            try #require(positions == expected)
        }
    }
}
