import KVCore
import KVStorage
import Synchronization

/// What a read needs to know of a shard, without its lock.
struct ReadGate: ~Copyable {
    /// The address of the replica's store; 0 = the node has none. `EpochReclamation` needs its loads and stores to be
    /// sequentially consistent.
    let store = Atomic<UInt>(0)
    /// The end of the lease, by the monotonic clock (R7).
    let readsUntil = Atomic(MonotonicTime.zero)
    let commit = Atomic<UInt64>(0)
    /// The replica witnesses a Set of some key.
    let hasWitnessed = Atomic(false)
    /// Since the last tick, a write has named a lower level than the shard's (R18).
    let hasLoweredWrite = Atomic(false)
}

/// The streams of all shards, each under a lock of its own. Owned by a `Node`.
///
/// Locks are taken in this order: the coordinator's, a shard's, a stripe's.
struct ShardTable: @unchecked Sendable {
    private struct Slot: ~Copyable {
        let lock = Mutex(())
        var stream: ShardStream
    }

    /// The end of the lease of a replica that has no others.
    static let alone = MonotonicTime.max

    let shardCount: Int
    let settings: StreamSettings
    private let gates: UnsafeMutablePointer<ReadGate>
    private let slots: UnsafeMutablePointer<Slot>

    init(shardCount: Int, settings: StreamSettings) {
        self.shardCount = shardCount
        self.settings = settings
        gates = .allocate(capacity: shardCount)
        slots = .allocate(capacity: shardCount)
        for index in 0..<shardCount {
            (gates + index).initialize(to: ReadGate())
            let stream = ShardStream(
                shard: index + 1,
                settings: settings,
                gate: gates + index,
                generation: 0,
                store: nil
            )
            (slots + index).initialize(to: Slot(stream: stream))
        }
    }

    func deallocate() {
        slots.deinitialize(count: shardCount).deallocate()
        gates.deinitialize(count: shardCount).deallocate()
    }

    @inline(__always)
    func gate(_ shard: Int) -> UnsafePointer<ReadGate> { UnsafePointer(gates + (shard - 1)) }

    /// The store, not counted as used: call only while it cannot be released (`EpochReclamation`).
    @inline(__always)
    func store(_ shard: Int) -> Unmanaged<ShardStore>? {
        let address = gate(shard).pointee.store.load(ordering: .sequentiallyConsistent)
        return UnsafeRawPointer(bitPattern: address).map { Unmanaged.fromOpaque($0) }
    }

    @inline(__always)
    func hasLease(_ shard: Int, now: MonotonicTime) -> Bool {
        now < gate(shard).pointee.readsUntil.load(ordering: .relaxed)
    }

    /// - Parameter client: 0 = none.
    @inline(__always)
    func prefetchCall(_ part: CallTable.Prefetch, of client: UInt64, in shard: Int) {
        guard client != 0, case let slot = slots + (shard - 1), slot.pointee.lock._unsafeTryLock() else { return }
        slot.pointee.stream.calls.prefetch(part, of: client)
        slot.pointee.lock._unsafeUnlock()
    }

    /// Runs `body` under the shard's lock.
    /// - Returns: its result, and the event loops that the caller has to tell to look at the shard.
    @inline(__always)
    func withStream<Result>(_ shard: Int, _ body: (inout ShardStream) -> Result) -> (result: Result, loops: UInt64) {
        let slot = slots + (shard - 1)
        slot.pointee.lock._unsafeLock()
        defer { slot.pointee.lock._unsafeUnlock() }
        let result = body(&slot.pointee.stream)
        slot.pointee.stream.countBytes()
        return (result, slot.pointee.stream.loops.takeDue())
    }
}
