internal import KVWire

/// Sorts items, such as keys or commands, into one queue for each partition of a database. Items are numbered from 0 as
/// they are added, and groups in the order of their first items. A group costs no allocation.
struct SlotGroups {
    private struct Group {
        let partition: Int32
        let nextInBucket: Int32
        var first: Int32
        var last: Int32
    }

    private static var end: Int32 { -1 }

    private var groups: [Group] = []
    /// For each item, the next one of its group.
    private var links: [Int32] = []
    /// A hash table of groups, with chaining. Slots are hashes already, and too few to make a chain long.
    private var buckets: [Int32]

    init(expectedCount: Int) {
        var bucketCount = 16
        while bucketCount < min(2 * expectedCount, RedisPartition.slotCount) { bucketCount *= 2 }
        buckets = Array(repeating: Self.end, count: bucketCount)
        groups.reserveCapacity(min(expectedCount, bucketCount))
        links.reserveCapacity(expectedCount)
    }

    /// The number of groups, including those that have become empty.
    var count: Int { groups.count }

    /// Adds the next item. None may have been removed yet.
    mutating func add(to partition: Int) {
        let item = Int32(links.count)
        links.append(Self.end)
        let bucket = partition & (buckets.count - 1)
        var index = buckets[bucket]
        while index != Self.end, groups[Int(index)].partition != partition { index = groups[Int(index)].nextInBucket }
        if index == Self.end {
            groups.append(Group(partition: Int32(partition), nextInBucket: buckets[bucket], first: item, last: item))
            buckets[bucket] = Int32(groups.count - 1)
        } else {
            links[Int(groups[Int(index)].last)] = item
            groups[Int(index)].last = item
        }
    }

    func partition(of group: Int) -> Int { Int(groups[group].partition) }
    func first(of group: Int) -> Int? { groups[group].first == Self.end ? nil : Int(groups[group].first) }
    func hasSeveral(in group: Int) -> Bool {
        groups[group].first != Self.end && groups[group].first != groups[group].last
    }

    mutating func popFirst(of group: Int) -> Int? {
        guard let item = first(of: group) else { return nil }
        groups[group].first = links[item]
        return item
    }

    @inline(__always)
    func forEach(of group: Int, _ body: (_ item: Int) -> Void) {
        var item = groups[group].first
        while item != Self.end {
            body(Int(item))
            item = links[Int(item)]
        }
    }
}
