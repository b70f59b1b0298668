import KVMetadata
import KVShardMap
import Testing

@testable import KVRedisPort

extension RedisMasters {
    /// The opinion of n1. Node nN has the Cluster port `nN:2`.
    init(count: Int = 3, away: Set<Int> = [], isAgreed: Bool = true) {
        let nodes = (1...count).map {
            Node(
                name: "n\($0)",
                clusterAddress: NodeAddress(host: "n\($0)", port: 2),
                ordinaryAddress: NodeAddress(host: "n\($0)", port: 1),
                isServing: !away.contains($0)
            )
        }
        self.init(own: nodes[0], nodes: nodes)
        self.isAgreed = isAgreed
    }
}

struct SlotMapTests {
    @Test(arguments: [
        RedisMasters(count: 1), .init(count: 3), .init(count: 7, away: [1, 5]), .init(count: 150, away: [9]),
    ])
    func eachSlotHasOneMaster(known: RedisMasters) {
        let map = SlotMap(known)
        let sets = known.masters.map(map.slots)
        for (master, slots) in zip(known.masters, sets) {
            #expect(!slots.ranges.isEmpty)
            #expect(slots.ranges.joined().allSatisfy { map.master(of: $0) == master })
        }
        for total in [0, 1, 100, 16384, 1_000_003] {
            let sum = sets.reduce(0) { $0 + $1.share(of: total) }
            #expect(sum == total)
        }
    }

    @Test func aStopMovesOnlyTheSlotsOfItsNode() {
        #expect(SlotSet(ownIn: RedisMasters(count: 3)).ranges == [0..<5462])
        #expect(SlotSet(ownIn: RedisMasters(away: [3])).ranges == [0..<5462, 10923..<13654])
    }
}
