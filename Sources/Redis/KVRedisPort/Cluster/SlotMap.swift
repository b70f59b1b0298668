internal import KVMetadata
internal import KVWire

/// Divides the hash slots among the masters. Each node has an equal range, its *home*. While a node is away, its home
/// is divided among the masters, so a restart moves no other slot.
struct SlotMap {
    private static var slots: Range<Int> { 0..<RedisPartition.slotCount }

    private let known: RedisMasters

    init(_ known: RedisMasters) {
        precondition(known.isAnnounced, "slots need a master")
        self.known = known
    }

    func master(of slot: Int) -> RedisMasters.Node {
        let index = Self.slots.indexOfPart(with: slot, of: known.nodes.count)
        if known.nodes[index].isServing { return known.nodes[index] }
        return known.masters[home(index).indexOfPart(with: slot, of: known.masters.count)]
    }

    func homeNode(of slot: Int) -> RedisMasters.Node {
        known.nodes[Self.slots.indexOfPart(with: slot, of: known.nodes.count)]
    }

    func slots(of master: RedisMasters.Node) -> SlotSet {
        guard let rank = known.masters.firstIndex(of: master) else { return SlotSet(ranges: []) }
        let ranges = known.nodes.enumerated().compactMap { index, node -> Range<Int>? in
            guard node.isServing else { return home(index).part(rank, of: known.masters.count) }
            return node.name == master.name ? home(index) : nil
        }
        return SlotSet(ranges: ranges.filter { !$0.isEmpty })
    }

    private func home(_ index: Int) -> Range<Int> { Self.slots.part(index, of: known.nodes.count) }
}

/// The hash slots of one master.
struct SlotSet: Equatable {
    static let all = SlotSet(ranges: [0..<RedisPartition.slotCount])

    let ranges: [Range<Int>]

    /// The result's ranges may overlap, so it is only for `contains`.
    func union(_ other: SlotSet) -> SlotSet { SlotSet(ranges: ranges + other.ranges.filter { !ranges.contains($0) }) }

    func contains(_ slot: Int) -> Bool { ranges.contains { $0.contains(slot) } }

    /// These slots' share of a database's number of keys, because shards do not count keys by slot. The shares of all
    /// masters add up to exactly `total`.
    func share(of total: Int) -> Int {
        func share(below slot: Int) -> Int { total * slot / RedisPartition.slotCount }
        return ranges.reduce(0) { $0 + share(below: $1.upperBound) - share(below: $1.lowerBound) }
    }
}

extension SlotSet {
    /// The slots of the node whose opinion this is. While it knows no master, it answers for all of them.
    init(ownIn known: RedisMasters) {
        self = known.isAnnounced ? known.own.map(SlotMap(known).slots) ?? SlotSet(ranges: []) : .all
    }
}

extension Range<Int> {
    /// One of `parts` consecutive parts, whose lengths differ by at most 1.
    fileprivate func part(_ index: Int, of parts: Int) -> Range<Int> {
        func start(_ index: Int) -> Int { lowerBound + (index * count + parts - 1) / parts }
        return start(index)..<start(index + 1)
    }

    fileprivate func indexOfPart(with number: Int, of parts: Int) -> Int { (number - lowerBound) * parts / count }
}
