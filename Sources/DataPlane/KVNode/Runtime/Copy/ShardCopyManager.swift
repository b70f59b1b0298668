import KVCore
import KVReplica
import KVStatus
import KVWire
import Synchronization

/// How a node copies shards.
package struct CopyOptions: Sendable {
    /// The rate limit of all copies together, or 0 for no limit.
    package var bytesPerSecond = 0
    package var pageBytes = 256 << 10

    package init() {}
}

/// Runs the copies into this node, tracks their progress, and limits their combined rate.
final class ShardCopyManager: Sendable {
    /// The maximum number of concurrent whole copies. They share one rate limit, so running only a few at a time
    /// lets the first shards finish sooner.
    private static let longCopiesMax = 2
    /// The factor by which copies for rebalancing are slower than copies that replace a missing replica.
    private static let balancingSlowdown = 4

    let pageBytes: Int
    /// The bytes of keys, values, summaries and calls that all copies have received since the node started.
    let receivedBytes = Atomic(0)
    private let turns = Mutex<(taken: Int, waiting: [(members: Int, body: @Sendable () -> Void)])>((0, []))
    private let pacer: Mutex<CopyPacer>
    /// By shard.
    private let statuses = Mutex<[Int: CopyStatus]>([:])
    /// The running attempts, by their ids.
    private let tasks = Mutex<[UInt64: NodeTask]>([:])

    init(_ options: CopyOptions) {
        pageBytes = options.pageBytes
        pacer = Mutex(CopyPacer(bytesPerSecond: options.bytesPerSecond))
    }

    /// Runs an attempt to copy a shard, which supersedes the earlier ones.
    func start(_ copier: ShardCopier, _ completion: @escaping @Sendable (Result<Void, RPCError>) -> Void) {
        let shard = copier.handle.shard
        statuses.withLock { statuses in
            var status = statuses[shard] ?? CopyStatus(now: copier.handle.node.environment.now)
            guard status.id < copier.id else { return }
            status.id = copier.id
            status.source = copier.source
            statuses[shard] = status
        }
        tasks.withLock { $0[copier.id] = copier.task }
        copier.task.start { [self] in
            var failure: RPCError?
            do throws(RPCError) { try await copier.fill() } catch { failure = error }
            tasks.withLock { $0[copier.id] = nil }
            update(shard, id: copier.id) { $0.noteEnd(of: failure) }
            if !copier.task.isCancelled { completion(failure.map { .failure($0) } ?? .success(())) }
        }
    }

    /// Ends all attempts, without their completions.
    func cancelAll() {
        _ = turns.withLock { exchange(&$0.waiting, with: []) }
        for task in tasks.withLock({ Array($0.values) }) { task.cancel() }
    }

    // MARK: Status

    func status(of shard: Int) -> CopyStatus? { statuses.withLock { $0[shard] } }

    /// Changes the status of a shard's copy, unless a later attempt has begun.
    func update(_ shard: Int, id: UInt64, _ change: (inout CopyStatus) -> Void) {
        statuses.withLock { if $0[shard]?.id == id { change(&$0[shard]!) } }
    }

    func count(keys: Int, bytes: Int, of shard: Int) {
        receivedBytes.add(bytes, ordering: .relaxed)
        statuses.withLock { statuses in
            statuses[shard]?.keys += keys
            statuses[shard]?.bytes += bytes
        }
    }

    func noteEviction(of shard: Int, now: MonotonicTime) {
        statuses.withLock { $0[shard]?.noteSetback(.memory, now: now) }
    }

    /// Call it when the node has become a member of the shard, or has given it up.
    func forget(_ shard: Int) { statuses.withLock { $0[shard] = nil } }

    /// The copies that do not come to an end, by shard.
    func problems(at now: MonotonicTime) -> [Int: CopyObstacle] {
        statuses.withLock { $0.compactMapValues { $0.problem(at: now) } }
    }

    // MARK: Pace

    /// How many milliseconds a copy must wait after a page of this size.
    /// - Parameter isRepair: whether the copy replaces a missing replica, and so runs at the full rate.
    func pause(after bytes: Int, isRepair: Bool, now: MonotonicTime) -> UInt64 {
        pacer.withLock { $0.pause(after: isRepair ? bytes : bytes * Self.balancingSlowdown, now: now) }
    }

    /// Runs `body` once fewer than `longCopiesMax` whole copies are running. The copy must call `endTurn` when it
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

    func endTurn() {
        let next: (@Sendable () -> Void)? = turns.withLock { turns in
            if !turns.waiting.isEmpty { return turns.waiting.removeFirst().body }
            turns.taken -= 1
            return nil
        }
        next?()
    }
}
