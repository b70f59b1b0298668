import KVCore

/// The shards that a coordinator has to look at: now, at a later tick, or for its next batch of proposals.
struct WorkQueue: Sendable {
    /// The shards that one tick looks at. Heartbeats wait for its end, so it must be short however many there are.
    static let maxShardsInTick = 400

    private var marked: [Int] = []
    /// For each waiting shard, the earliest time at which a tick looks at it.
    private var waiting: [Int: MonotonicTime] = [:]
    /// The last waiting shard that a tick has looked at.
    private var lastWaiting = 0
    private(set) var changing: Set<Int> = []

    /// The shards are due in this step.
    mutating func mark(_ shards: some Sequence<Int>) { marked += shards }

    mutating func mark(_ shard: Int) { marked.append(shard) }

    /// The shard is due at a tick, even without new input.
    mutating func wait(_ shard: Int, until time: MonotonicTime = .zero) {
        waiting[shard] = min(time, waiting[shard] ?? .max)
    }

    /// The shard's view should change.
    mutating func change(_ shard: Int) { changing.insert(shard) }

    /// The marked shards in order. They neither wait nor change until they are queued again.
    mutating func takeMarked() -> [Int] {
        let shards = Set(exchange(&marked, with: [])).sorted()
        for shard in shards { waiting[shard] = nil }
        changing.subtract(shards)
        return shards
    }

    mutating func takeChanging() -> [Int] { exchange(&changing, with: []).sorted() }

    /// Marks the waiting shards whose turn it is, and returns them.
    mutating func tick(now: MonotonicTime) -> [Int] {
        let shards = waiting.filter { $0.value <= now }.keys.sorted()
        let first = shards.firstIndex { $0 > lastWaiting } ?? 0
        let due = Array((shards[first...] + shards[..<first]).prefix(Self.maxShardsInTick))
        lastWaiting = due.last ?? 0
        marked += due
        return due
    }
}
