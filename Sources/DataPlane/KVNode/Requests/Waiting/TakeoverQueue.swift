import KVCore
import KVMembership
import KVReplica
import KVWire
import Synchronization

/// The writes of one event loop that have reached a shard's primary before it has taken over. They wait here, and run
/// as soon as it has. Refusing them would add their callers' backoff to each failover and handover.
///
/// A waiting write has not been executed. Shortly before its timeout it is handled like any write at a replica that is
/// not the primary, so that its caller learns that nothing was written. Any caller can name a view that never comes, so
/// a write waits for an unknown view only until the next heartbeat would have brought it.
final class TakeoverQueue {
    private struct Entry {
        /// The request, without its payload.
        let request: NodeRequest
        let payload: [UInt8]
        /// The view that the caller has named, and until when the write waits for it.
        let view: UInt64
        let viewDeadline: MonotonicTime
        let deadline: MonotonicTime
        let connection: ConnectionLiveness

        var bytes: Int { payload.count + 256 }
    }

    /// How long before its deadline a write stops waiting, in milliseconds. Deadlines are checked every 100 ms.
    private static let margin: UInt64 = 250
    /// How long the writes whose wait is over may run in one pass of the loop.
    private static let sliceNanoseconds: UInt64 = 2_000_000

    private let loop: LoopContext
    private let router: RequestRouter
    private var waiting: [Int: [Entry]] = [:]
    private var ready: ArraySlice<Entry> = []
    /// Whether the write that is being executed has waited here, and so gets no more time for the view that it names.
    private var isResuming = false
    /// The number of writes that wait or are ready.
    private(set) var count = 0

    init(_ loop: LoopContext, router: RequestRouter) {
        self.loop = loop
        self.router = router
    }

    /// The shards for which writes wait, in ascending order.
    var shards: [Int] { waiting.keys.sorted() }
    var hasReady: Bool { count > 0 && !ready.isEmpty }

    /// Whether a replica is about to act as the primary, as far as it or a caller that knows `view` can tell. If so,
    /// the loop is notified of the replica's next state.
    func expectsTakeover(of replica: inout ShardReplica, view: UInt64) -> Bool {
        guard !replica.role.isPrimary, let state = replica.replicaState,
            state.isFirstMember || view > state.view && !isResuming
        else { return false }
        replica.notifyOfProgress(loop.loopBit)
        return true
    }

    /// Lets a write wait, after `expectsTakeover`. Returns false if it lacks the time, or the node the room.
    @inline(never)
    func add(_ request: NodeRequest, view: UInt64, of shard: Int, now: MonotonicTime) -> Bool {
        let forwarder = loop.node.forwarder
        let limits = loop.node.context.slices
        let deadline = request.deadline(now: now, longestCall: loop.node.times.longestCall)
        // A Lock has a queue of its own, which ends its wait when its caller cancels it.
        guard request.method != .lock, now + Self.margin < deadline, count < limits.waitersOfLoop,
            waiting[shard]?.count ?? 0 < limits.waitersOfShard,
            forwarder.hasRoom(for: request.payload.count, of: request.caller)
        else { return false }
        let entry = Entry(
            request: request.with(payload: UnsafeRawBufferPointer(start: nil, count: 0)),
            payload: Array(request.payload),
            view: view,
            viewDeadline: now + loop.node.times.heartbeat,
            deadline: deadline,
            connection: router.liveness(of: request.connection)
        )
        _ = loop.responder.deferReply(to: request)
        forwarder.charge(entry.bytes, to: request.caller)
        waiting[shard, default: []].append(entry)
        count += 1
        return true
    }

    /// Finds the shard's writes whose wait is over.
    @inline(__always)
    func visit(_ shard: Int, now: MonotonicTime) { if count > 0 { release(shard, now: now) } }

    @inline(never)
    private func release(_ shard: Int, now: MonotonicTime) {
        guard let entries = waiting.removeValue(forKey: shard) else { return }
        loop.withReplica(shard) { replica in
            for entry in entries {
                let view = now < entry.viewDeadline ? entry.view : View.Number.none
                if now + Self.margin < entry.deadline, !entry.connection.hasEnded.load(ordering: .relaxed),
                    expectsTakeover(of: &replica, view: view)
                {
                    waiting[shard, default: []].append(entry)
                } else {
                    ready.append(entry)
                }
            }
        }
    }

    /// Lets `execute` answer the writes whose wait is over, for a bounded time.
    @inline(never)
    func runReady(now: MonotonicTime, _ execute: (ActiveRequest) -> Void) {
        let environment = loop.node.environment
        let end = environment.stopwatch.later(byNanoseconds: Self.sliceNanoseconds)
        isResuming = true
        defer { isResuming = false }
        while environment.stopwatch < end, let entry = ready.popFirst() {
            count -= 1
            loop.node.forwarder.charge(-entry.bytes, to: entry.request.caller)
            if entry.connection.hasEnded.load(ordering: .relaxed) { continue }
            entry.payload.withUnsafeBytes { payload in
                var request = entry.request.with(payload: payload)
                let isAbandoned = entry.connection.isClosedByClient
                let left = isAbandoned ? 0 : entry.deadline.milliseconds(since: now)
                request.setTimeLeft(loop.node.ablations.contains(.writeAge) ? max(1, left) : left)
                loop.responder.resume(request, now: now, execute)
            }
        }
        // A slice keeps the elements that it has dropped.
        if ready.isEmpty { ready = [] }
    }
}
