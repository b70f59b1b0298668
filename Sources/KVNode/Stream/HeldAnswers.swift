import KVCore
import KVWire
import Synchronization

/// The answers of one event loop that wait until what they depend on is committed (S4). They are encoded already.
struct HeldAnswers: ~Copyable {
    /// What an answer waits for. Each shard has a queue for each.
    enum Need: Int, CaseIterable {
        /// The commit: reads and pages.
        case commit
        /// The commit with the minimum of members: writes.
        case members
        /// The same, and the disks of all replicas: durable writes.
        case disks
    }

    /// In a queue, before the RESPONSE frame, the request and the beginning of the key.
    struct Held: BitwiseCopyable {
        var version: Version
        /// The generation of the replica that gave the version.
        var generation: UInt64
        var connection: UInt64
        var heldAt: MonotonicTime
        /// When its caller stops waiting.
        var deadline: MonotonicTime
        /// When its batch began, if its answers are timed; otherwise `.zero`.
        var start: StopwatchTime
        /// The id that this node gave to a write without one. The request is kept then, so that it can be repeated.
        var namedCall = CallID.none
        var requestID: UInt32
        var method: UInt16
        var keyBytes: UInt16 = 0
        var frameBytes = 0
        var requestBytes = 0

        var bytes: Int { MemoryLayout<Held>.size &+ frameBytes &+ requestBytes &+ Int(keyBytes) }
    }

    /// An answer whose wait is over. It points into its queue.
    struct Released {
        fileprivate let start: UnsafeRawPointer
        /// For how long it has waited for disks alone; nil = it needs none.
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

    enum Outcome {
        case ready
        /// A durable write is in all memories, but a disk has failed.
        case notDurable
        /// This node will not learn whether the version is committed, or not in time.
        case abandoned
    }

    private struct Queue: ~Copyable {
        var bytes = ByteFIFO()
        /// Of the writes that this loop names: how many it has named, how many of them are held, and the first of
        /// those.
        var namedCount: UInt64 = 0
        var heldNamedCount = 0
        var firstOpen: UInt64 = 0
        /// Since when its first answer is committed, and waits only for disks; `.max` = it is not.
        var committedAt = MonotonicTime.max
    }

    private(set) var count = 0
    private let queues: UnsafeMutablePointer<Queue>
    private let shardCount: Int
    private let client: UInt64
    private let budget: MemoryBudget

    private static var needCount: Int { 3 }

    /// - Parameter client: a random number for the calls that this loop names. It uses the next three.
    init(shardCount: Int, client: UInt64, budget: MemoryBudget) {
        self.budget = budget
        self.shardCount = shardCount
        self.client = client >> 1
        queues = .allocate(capacity: shardCount * Self.needCount)
        for index in 0..<shardCount * Self.needCount { (queues + index).initialize(to: Queue()) }
    }

    deinit { queues.deinitialize(count: shardCount * Self.needCount).deallocate() }

    @inline(__always)
    private func queue(_ shard: Int, _ need: Need) -> UnsafeMutablePointer<Queue> {
        queues + ((shard - 1) * Self.needCount + need.rawValue)
    }

    func bytes(of shard: Int, _ need: Need) -> Int { queue(shard, need).pointee.bytes.count }

    func isHolding(for shard: Int) -> Bool {
        bytes(of: shard, .commit) + bytes(of: shard, .members) + bytes(of: shard, .disks) > 0
    }

    /// S5: an id for a write that came without one. Each queue counts as a client, because its calls end in order.
    func nameCall(of shard: Int, _ need: Need, began: UInt64) -> CallID {
        let queue = queue(shard, need)
        queue.pointee.namedCount += 1
        if queue.pointee.heldNamedCount == 0 { queue.pointee.firstOpen = queue.pointee.namedCount }
        return CallID(
            client: client + 1 + UInt64(need.rawValue),
            number: queue.pointee.namedCount,
            firstOpen: queue.pointee.firstOpen,
            began: began
        )
    }

    @inline(__always)
    mutating func hold(
        _ held: Held,
        frame: UnsafeRawBufferPointer,
        request: UnsafeRawBufferPointer,
        key: UnsafeRawBufferPointer,
        of shard: Int,
        _ need: Need
    ) {
        var held = held
        (held.frameBytes, held.requestBytes) = (frame.count, held.namedCall.isNone ? 0 : request.count)
        held.keyBytes = UInt16(truncatingIfNeeded: min(key.count, RequestSamples.keyBytes))
        let queue = queue(shard, need)
        let capacity = queue.pointee.bytes.capacity
        defer { book(queue, since: capacity) }
        let start = queue.pointee.bytes.append(count: held.bytes)
        start.storeBytes(of: held, as: Held.self)
        let text = start + MemoryLayout<Held>.size
        text.copyMemory(from: frame.baseAddress.unsafelyUnwrapped, byteCount: frame.count)
        if let source = key.baseAddress {
            (text + frame.count + held.requestBytes).copyMemory(from: source, byteCount: Int(held.keyBytes))
        }
        if !held.namedCall.isNone {
            if let source = request.baseAddress {
                (text + frame.count).copyMemory(from: source, byteCount: request.count)
            }
            queue.pointee.heldNamedCount += 1
        }
        count += 1
    }

    /// Takes the answers whose wait is over from the front of a shard's queues.
    @inline(__always)
    mutating func release(
        _ shard: Int,
        by progress: StreamProgress,
        now: MonotonicTime,
        _ body: (Released, Outcome) -> Void
    ) {
        for index in 0..<Self.needCount {
            let need = Need(rawValue: index).unsafelyUnwrapped
            let queue = queue(shard, need)
            let capacity = queue.pointee.bytes.capacity
            defer { book(queue, since: capacity) }
            let committedAt = queue.pointee.committedAt
            while !queue.pointee.bytes.isEmpty {
                let start = UnsafeRawPointer(queue.pointee.bytes.address(of: queue.pointee.bytes.start))
                let held = start.loadUnaligned(as: Held.self)
                guard let outcome = Self.outcome(of: held, need, progress) ?? (now >= held.deadline ? .abandoned : nil)
                else {
                    if held.version <= progress.acknowledged {
                        queue.pointee.committedAt = min(queue.pointee.committedAt, now)
                    }
                    break
                }
                queue.pointee.committedAt = .max
                let diskWait = need == .disks ? now.milliseconds(since: committedAt) : nil
                body(Released(start: start, diskWaitMilliseconds: diskWait), outcome)
                if !held.namedCall.isNone {
                    queue.pointee.heldNamedCount -= 1
                    queue.pointee.firstOpen = held.namedCall.number + 1
                }
                queue.pointee.bytes.removeFirst(held.bytes)
                count -= 1
            }
        }
    }

    /// Nil = it has to wait.
    @inline(__always)
    private static func outcome(of held: Held, _ need: Need, _ progress: StreamProgress) -> Outcome? {
        guard held.generation == progress.generation else { return .abandoned }
        switch need {
        case .commit: return held.version <= progress.commit ? .ready : nil
        case .members: return held.version <= progress.acknowledged ? .ready : nil
        case .disks:
            guard let disks = progress.disks else { return .abandoned }
            guard held.version <= min(progress.acknowledged, disks.flushed) else { return nil }
            return held.version <= disks.lost ? .notDurable : .ready
        }
    }

    /// Gives the memory of empty queues back.
    func trim() {
        for index in 0..<shardCount * Self.needCount {
            let capacity = queues[index].bytes.capacity
            queues[index].bytes.trim()
            book(queues + index, since: capacity)
        }
    }

    /// Tells the budget by how much a queue's memory has changed.
    @inline(__always)
    private func book(_ queue: UnsafeMutablePointer<Queue>, since capacity: Int) {
        let change = queue.pointee.bytes.capacity - capacity
        if change != 0 { budget.streams.add(change, ordering: .relaxed) }
    }
}
