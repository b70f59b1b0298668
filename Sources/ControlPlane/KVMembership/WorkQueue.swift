import KVCore

/// The shards that a coordinator must examine: now, at a later timer tick, or for its next batch of proposals.
struct WorkQueue: Sendable {
    /// The maximum number of shards examined in one timer tick. Heartbeats wait for the tick, so it must stay short.
    static let maxShardsInTick = 400

    private var marked: [Int] = []
    /// For each waiting shard, the earliest time at which a tick looks at it.
    private var waiting: [Int: MonotonicTime] = [:]
    /// The last waiting shard that a tick examined. The next tick continues after it, so that no shard starves.
    private var lastWaiting = 0
    private(set) var changing: Set<Int> = []

    /// Queues the shards to be examined in the coordinator's current step.
    mutating func mark(_ shards: some Sequence<Int>) { marked += shards }

    mutating func mark(_ shard: Int) { marked.append(shard) }

    /// Queues the shard for a timer tick at or after `time`, even if no new input arrives.
    mutating func wait(_ shard: Int, until time: MonotonicTime = .zero) {
        waiting[shard] = min(time, waiting[shard] ?? .max)
    }

    /// Queues the shard for the next batch of proposed membership changes.
    mutating func change(_ shard: Int) { changing.insert(shard) }

    /// Removes the marked shards from all queues, and returns them in ascending order.
    mutating func takeMarked() -> [Int] {
        let shards = Set(exchange(&marked, with: [])).sorted()
        for shard in shards { waiting[shard] = nil }
        changing.subtract(shards)
        return shards
    }

    mutating func takeChanging() -> [Int] { exchange(&changing, with: []).sorted() }

    /// Marks the waiting shards whose time has come, and returns them. It takes at most `maxShardsInTick`, round-robin.
    mutating func tick(now: MonotonicTime) -> [Int] {
        let shards = waiting.filter { $0.value <= now }.keys.sorted()
        let first = shards.firstIndex { $0 > lastWaiting } ?? 0
        let due = Array((shards[first...] + shards[..<first]).prefix(Self.maxShardsInTick))
        lastWaiting = due.last ?? 0
        marked += due
        return due
    }
}
