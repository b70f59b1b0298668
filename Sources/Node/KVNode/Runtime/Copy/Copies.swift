import KVCore
import Synchronization

/// How a node copies shards.
package struct CopyOptions: Sendable {
    /// The rate limit of all copies together, or 0 for no limit.
    package var bytesPerSecond = 0
    package var pageBytes = 256 << 10

    package init() {}
}

/// Tracks the progress of the shard transfers into this node, and limits their combined rate.
final class Copies: Sendable {
    struct Progress {
        /// Distinguishes this copy from earlier copies of the same shard.
        let id: UInt64
        let source: String
        let startedAt: MonotonicTime
        var keys = 0
        var bytes = 0
    }

    /// The maximum number of concurrent multi-page copies. They share one rate limit, so running only a few at a time
    /// lets the first shards finish sooner.
    private static let longCopiesMax = 2
    /// The factor by which copies for rebalancing are slower than copies that replace a missing replica.
    private static let balancingSlowdown = 4

    let pageBytes: Int
    /// The bytes of keys and values that all copies have received since the node started.
    let receivedBytes = Atomic(0)
    private let turns = Mutex<(taken: Int, waiting: [(members: Int, body: @Sendable () -> Void)])>((0, []))
    private let pacer: Mutex<CopyPacer>
    /// The running copies, by shard.
    private let running = Mutex<[Int: Progress]>([:])

    init(_ options: CopyOptions) {
        pageBytes = options.pageBytes
        pacer = Mutex(CopyPacer(bytesPerSecond: options.bytesPerSecond))
    }

    /// Registers a copy, superseding any earlier copy of the same shard.
    func begin(_ shard: Int, id: UInt64, from source: String, now: MonotonicTime) {
        running.withLock { if $0[shard]?.id ?? 0 < id { $0[shard] = Progress(id: id, source: source, startedAt: now) } }
    }

    /// Adds a page to the progress of the shard's copy, if one runs.
    func count(keys: Int, bytes: Int, of shard: Int) {
        receivedBytes.add(bytes, ordering: .relaxed)
        running.withLock { running in
            running[shard]?.keys += keys
            running[shard]?.bytes += bytes
        }
    }

    func end(_ shard: Int, id: UInt64) { running.withLock { if $0[shard]?.id == id { $0[shard] = nil } } }

    /// Returns the progress of the shard's copy, or nil if none is running.
    func progress(of shard: Int) -> Progress? { running.withLock { $0[shard] } }

    /// How many milliseconds a copy must wait after a page of this size.
    /// - Parameter isRepair: whether the copy replaces a missing replica, and so runs at the full rate.
    func pause(after bytes: Int, isRepair: Bool, now: MonotonicTime) -> UInt64 {
        pacer.withLock { $0.pause(after: isRepair ? bytes : bytes * Self.balancingSlowdown, now: now) }
    }

    /// Runs `body` once fewer than `longCopiesMax` multi-page copies are running. The copy must call `endTurn` when it
    /// ends.
    /// - Parameter members: the shard's number of in-sync replicas. The shards with the fewest go first.
    func takeTurn(members: Int, _ body: @escaping @Sendable () -> Void) {
        let isFree = turns.withLock { turns in
            guard turns.taken < Self.longCopiesMax else {
                let place = turns.waiting.firstIndex { $0.members > members } ?? turns.waiting.count
                turns.waiting.insert((members, body), at: place)
                return false
            }
            turns.taken += 1
            return true
        }
        if isFree { body() }
    }

    /// Drops the copies that wait for their turn.
    func forgetWaiting() { _ = turns.withLock { exchange(&$0.waiting, with: []) } }

    func endTurn() {
        let next: (@Sendable () -> Void)? = turns.withLock { turns in
            if !turns.waiting.isEmpty { return turns.waiting.removeFirst().body }
            turns.taken -= 1
            return nil
        }
        next?()
    }
}
