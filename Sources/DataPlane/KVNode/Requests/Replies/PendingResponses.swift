import KVCore
import KVReplica
import KVServerProtocol
import KVWire
import Synchronization

/// One event loop's encoded responses that are held back until the writes they depend on are committed
/// (rule S4 of docs/internals/replication.md).
struct PendingResponses: ~Copyable {

    /// The header of a queued response. The RESPONSE frame, the request and the start of the key follow it.
    struct Held: BitwiseCopyable {
        var version: Version
        /// Identifies the local replica that produced the response. If that replica is replaced, the response is
        /// abandoned.
        var replicaID: UInt64
        var call: ClientCall
        var caller: Caller
        var heldAt: MonotonicTime
        /// When its caller stops waiting.
        var deadline: MonotonicTime
        /// The id that this node assigned if the write had none. In that case the request is stored too, so that it can
        /// be retried.
        var assignedID = CallID.none
        var requestID: UInt32
        var method: UInt16
        var redis: SlowCallSummary.RedisCommand?
        var keyBytes: UInt16 = 0
        /// Whether it was abandoned while others were ahead of it, and only waits to be removed.
        var isAbandoned = false
        var frameBytes = 0
        var requestBytes = 0
        /// The size of the entry that a write has added to the write-ahead log.
        var loggedBytes = 0

        var bytes: Int { MemoryLayout<Held>.size &+ frameBytes &+ requestBytes &+ Int(keyBytes) }
    }

    /// A response that is being released. It points into its queue's memory, so it is valid only during the callback.
    struct Released {
        fileprivate let start: UnsafeRawPointer
        /// How long the response waited for disks after its entry was replicated, or nil if its shard is not durable.
        let diskWaitMilliseconds: UInt64?

        @inline(__always) var held: Held { start.loadUnaligned(as: Held.self) }
        @inline(__always) var frame: UnsafeRawBufferPointer { bytes(at: 0, count: held.frameBytes) }
        var request: UnsafeRawBufferPointer { bytes(at: held.frameBytes, count: held.requestBytes) }
        var key: UnsafeRawBufferPointer { bytes(at: held.frameBytes + held.requestBytes, count: Int(held.keyBytes)) }

        @inline(__always)
        private func bytes(at offset: Int, count: Int) -> UnsafeRawBufferPointer {
            UnsafeRawBufferPointer(start: start + MemoryLayout<Held>.size + offset, count: count)
        }
    }

    enum Ending {
        case ready
        /// The deadline has passed, the replica was dropped, or a read has waited in vain for a shard that cannot
        /// commit.
        case abandoned
    }

    private struct Queue: ~Copyable {
        var bytes = ByteFIFO()
        /// For the writes to which this loop assigns ids: the number of ids assigned, how many of those writes are
        /// still held, and the number of the first held one.
        var assignedCount: UInt64 = 0
        var heldAssignedCount = 0
        var firstOpen: UInt64 = 0
        /// Since when the first response's entry has been replicated and waiting only for disks, or `.max` before that.
        var replicatedAt = MonotonicTime.max
        /// When to look for responses whose deadlines have passed before the first one's.
        var searchAt = MonotonicTime.max
    }

    private(set) var count = 0
    /// The sum of `Held.loggedBytes`.
    private(set) var loggedBytes = 0
    private let queues: UnsafeMutablePointer<Queue>
    private let shardCount: Int
    private let client: UInt64
    private let budget: MemoryBudget

    private static var needCount: Int { 3 }
    /// Once a shard has been unable to commit for this long, reads stop waiting, so that their callers learn the cause.
    private static var blockedMilliseconds: UInt64 { 500 }
    /// The least interval between two searches of a queue.
    private static var searchMilliseconds: UInt64 { 10 }

    /// - Parameter client: a random number from which the loop derives three client ids, for writes that arrive without
    ///   an id.
    init(shardCount: Int, client: UInt64, budget: MemoryBudget) {
        self.budget = budget
        self.shardCount = shardCount
        self.client = client >> 1
        queues = .allocate(capacity: shardCount * Self.needCount)
        for index in 0..<shardCount * Self.needCount { (queues + index).initialize(to: Queue()) }
    }

    deinit { queues.deinitialize(count: shardCount * Self.needCount).deallocate() }

    @inline(__always)
    private func queue(_ shard: Int, _ need: Dependency.Need) -> UnsafeMutablePointer<Queue> {
        queue(shard, index: need.rawValue)
    }

    @inline(__always)
    private func queue(_ shard: Int, index: Int) -> UnsafeMutablePointer<Queue> {
        queues + ((shard - 1) * Self.needCount + index)
    }

    func bytes(of shard: Int, _ need: Dependency.Need) -> Int { queue(shard, need).pointee.bytes.count }

    func isHolding(for shard: Int) -> Bool {
        (0..<Self.needCount).contains { queue(shard, index: $0).pointee.bytes.count > 0 }
    }

    /// Returns an id for a write that came without one, so that the node can retry it safely (S5). An id names a client
    /// and that client's oldest unfinished write. Each queue acts as one client, because its writes finish in order.
    func assignID(of shard: Int, _ need: Dependency.Need, began: UInt64) -> CallID {
        let queue = queue(shard, need)
        queue.pointee.assignedCount += 1
        if queue.pointee.heldAssignedCount == 0 { queue.pointee.firstOpen = queue.pointee.assignedCount }
        var call = CallID(
            client: client + 1 + UInt64(need.rawValue),
            number: queue.pointee.assignedCount,
            firstOpen: queue.pointee.firstOpen,
            began: began
        )
        call.owner = .nodes
        return call
    }

    /// - Parameter request: empty unless the response has an `assignedID`.
    @inline(__always)
    mutating func hold(
        _ held: Held,
        frame: UnsafeRawBufferPointer,
        request: UnsafeRawBufferPointer,
        key: UnsafeRawBufferPointer,
        of shard: Int,
        _ need: Dependency.Need
    ) {
        var held = held
        held.frameBytes = frame.count
        held.requestBytes = request.count
        held.keyBytes = UInt16(truncatingIfNeeded: min(key.count, RequestSamples.keyBytes))
        let queue = queue(shard, need)
        let capacity = queue.pointee.bytes.capacity
        defer { book(queue, since: capacity) }
        queue.pointee.searchAt = min(queue.pointee.searchAt, held.deadline)
        let start = queue.pointee.bytes.append(count: held.bytes)
        start.storeBytes(of: held, as: Held.self)
        let text = start + MemoryLayout<Held>.size
        text.copyMemory(from: frame.baseAddress.unsafelyUnwrapped, byteCount: frame.count)
        if let source = key.baseAddress {
            (text + frame.count + held.requestBytes).copyMemory(from: source, byteCount: Int(held.keyBytes))
        }
        if !held.assignedID.isNone {
            if let source = request.baseAddress {
                (text + frame.count).copyMemory(from: source, byteCount: request.count)
            }
            queue.pointee.heldAssignedCount += 1
        }
        count += 1
        loggedBytes += held.loggedBytes
    }

    /// Removes the responses that need not wait any longer from the front of a shard's queues, and passes each to
    /// `body`.
    /// - Returns: the next deadline of those that remain.
    @inline(__always)
    mutating func release(
        _ shard: Int,
        by progress: ReplicaProgress,
        now: MonotonicTime,
        _ body: (Released, Ending) -> Void
    ) -> MonotonicTime {
        var nextDeadline = MonotonicTime.max
        for index in 0..<Self.needCount {
            let queue = queue(shard, index: index)
            if queue.pointee.bytes.count == 0 { continue }
            let need = Dependency.Need(rawValue: index).unsafelyUnwrapped
            let capacity = queue.pointee.bytes.capacity
            defer { book(queue, since: capacity) }
            let replicatedAt = queue.pointee.replicatedAt
            while !queue.pointee.bytes.isEmpty {
                let start = UnsafeRawPointer(queue.pointee.bytes.address(of: queue.pointee.bytes.start))
                let held = start.loadUnaligned(as: Held.self)
                guard let ending = Self.ending(of: held, need, progress, now: now) else {
                    if held.version <= progress.watermarks.replicated {
                        queue.pointee.replicatedAt = min(queue.pointee.replicatedAt, now)
                    }
                    break
                }
                queue.pointee.replicatedAt = .max
                let diskWait = progress.isDurable ? now.milliseconds(since: replicatedAt) : nil
                if !held.isAbandoned { body(Released(start: start, diskWaitMilliseconds: diskWait), ending) }
                if !held.assignedID.isNone {
                    queue.pointee.heldAssignedCount -= 1
                    queue.pointee.firstOpen = held.assignedID.number + 1
                }
                queue.pointee.bytes.removeFirst(held.bytes)
                count -= 1
                loggedBytes -= held.loggedBytes
            }
            if queue.pointee.bytes.isEmpty { queue.pointee.searchAt = .max }
            if now >= queue.pointee.searchAt { Self.abandonLate(in: queue, now: now, body) }
            nextDeadline = min(nextDeadline, queue.pointee.searchAt)
        }
        return nextDeadline
    }

    /// Lets no caller with a short timeout wait for one with a long timeout.
    @inline(never)
    private static func abandonLate(
        in queue: UnsafeMutablePointer<Queue>,
        now: MonotonicTime,
        _ body: (Released, Ending) -> Void
    ) {
        var next = MonotonicTime.max
        var offset = 0
        while offset < queue.pointee.bytes.count {
            let start = queue.pointee.bytes.address(of: queue.pointee.bytes.start + offset)
            var held = start.loadUnaligned(as: Held.self)
            offset += held.bytes
            if now < held.deadline {
                next = min(next, held.deadline)
            } else if !exchange(&held.isAbandoned, with: true) {
                start.storeBytes(of: held, as: Held.self)
                body(Released(start: start, diskWaitMilliseconds: nil), .abandoned)
            }
        }
        queue.pointee.searchAt = max(next, now + searchMilliseconds)
    }

    /// Returns the ending of a held response, or nil if it must keep waiting.
    @inline(__always)
    private static func ending(of held: Held, _ need: Dependency.Need, _ progress: ReplicaProgress, now: MonotonicTime)
        -> Ending?
    {
        guard held.replicaID == progress.replicaID else { return .abandoned }
        if held.version <= progress.reached(need) { return .ready }
        let isFutile = need == .read && now.milliseconds(since: progress.blockedSince ?? now) >= blockedMilliseconds
        return isFutile || now >= held.deadline ? .abandoned : nil
    }

    /// Frees the buffers of empty queues.
    func trim() {
        for index in 0..<shardCount * Self.needCount {
            let capacity = queues[index].bytes.capacity
            queues[index].bytes.trim()
            book(queues + index, since: capacity)
        }
    }

    /// Charges the memory budget for the change in a queue's capacity.
    @inline(__always)
    private func book(_ queue: UnsafeMutablePointer<Queue>, since capacity: Int) {
        let change = queue.pointee.bytes.capacity - capacity
        if change != 0 { budget.replication.add(change, ordering: .relaxed) }
    }
}
