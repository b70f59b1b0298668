/// Groups shards by a key, and keeps one state for each group. Work on that state then follows the number of groups,
/// which the planner keeps small, and not the number of shards.
struct ShardGroups<Key: Hashable & Sendable, State: Sendable>: Sendable {
    struct Group: Sendable {
        fileprivate(set) var shards: Set<Int> = []
        var state: State
    }

    private var keys: [Int: Key] = [:]
    private(set) var groups: [Key: Group] = [:]

    func key(of shard: Int) -> Key? { keys[shard] }

    func state(of shard: Int) -> State? { keys[shard].flatMap { groups[$0]?.state } }

    /// Moves a shard into the group of `key`, or into none. A group ends with its last shard.
    /// - Parameter state: makes the state of a new group.
    mutating func assign(_ shard: Int, to key: Key?, state: () -> State) {
        guard key != keys[shard] else { return }
        if let old = keys[shard] {
            groups[old]?.shards.remove(shard)
            if groups[old]?.shards.isEmpty == true { groups[old] = nil }
        }
        keys[shard] = key
        if let key { groups[key, default: Group(state: state())].shards.insert(shard) }
    }

    mutating func setState(of key: Key, to state: State) { groups[key]?.state = state }

    /// Visits the groups in no particular order.
    mutating func updateEach(_ body: (Key, _ shards: Set<Int>, inout State) -> Void) {
        for (key, var group) in groups {
            body(key, group.shards, &group.state)
            groups[key] = group
        }
    }
}
