import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVWire
import Synchronization

/// Forwards requests to their shard's primary, and retries them through a failover, as a client would. It never retries
/// a request that a busy primary has refused. A new view of the shard ends a request's wait for the old primary, and
/// its backoff.
///
/// A successful response is passed on without being decoded, unless it answers the retry of a Run.
final class Forwarder: Sendable {
    /// Where a forwarded request came from, and where its response goes.
    struct Origin: Sendable {
        let caller: Caller
        let shard: Int
        fileprivate let address: ReplyAddress
        /// When the caller must get its answer, by the monotonic clock.
        var deadline: MonotonicTime
        let connection: ConnectionLiveness
        /// The size of the request, plus the expected size of its response if known.
        let bytes: Int

        init(
            caller: Caller,
            shard: Int,
            address: ReplyAddress,
            deadline: MonotonicTime,
            connection: ConnectionLiveness,
            bytes: Int
        ) {
            self.caller = caller
            self.shard = shard
            self.address = address
            self.deadline = deadline
            self.connection = connection
            self.bytes = bytes
        }
    }

    /// A request that has been sent, and has no answer yet.
    private struct Attempt {
        let call: ForwardedCall
        let node: String
        let sentAt: MonotonicTime
        /// From this time on, the attempt is given up if `node` is no longer the shard's primary.
        let overdueAt: MonotonicTime
    }

    /// The forwarded calls of one shard. Each waits under a number that grows. The thread that removes a wait owns its
    /// call.
    private struct ShardCalls {
        /// The ids that this node gives to writes without one.
        var series = CallSeries()
        var attempts: [Int: Attempt] = [:]
        /// The calls that wait before their next attempt.
        var backoffs: [Int: ForwardedCall] = [:]
        private var lastNumber = 0

        mutating func add(_ attempt: Attempt) -> Int {
            lastNumber += 1
            attempts[lastNumber] = attempt
            return lastNumber
        }

        mutating func add(backoffOf call: ForwardedCall) -> Int {
            lastNumber += 1
            backoffs[lastNumber] = call
            return lastNumber
        }
    }

    private let directory: ShardDirectory
    private let environment: any NodeEnvironment
    private let clock: ClusterClock
    private let times: ReplicationTimes
    private let budget: MemoryBudget
    private let ablations: Ablations
    /// The client number in the ids that this node gives to writes without one, so that its retries are deduplicated
    /// (rule S5 of docs/internals/replication.md).
    private let client: UInt64
    /// Keeps the callers of the requests in flight valid.
    private let callers: Callers
    /// Indexed by the shard's number.
    private let shards: Mutex<[ShardCalls]>

    /// The estimated memory overhead of a forwarded request.
    private static let requestBytes = 1024
    /// The lowest network throughput that is assumed when a timeout is extended for a large value.
    private static let bytesPerMillisecond = 10_000

    init(_ node: NodeContext, directory: ShardDirectory) {
        self.directory = directory
        environment = node.environment
        clock = node.clock
        times = node.times
        budget = node.budget
        ablations = node.ablations
        client = node.secretNumber(for: "forwarded calls") | 1 << 63
        callers = node.callers
        shards = Mutex(Array(repeating: ShardCalls(), count: node.shardCount + 1))
        directory.onViewChange { [weak self] in self?.viewChanged(of: $0) }
    }

    /// Whether there is memory to forward a request of `added` bytes. Small requests have twice the limit, so that
    /// large ones cannot crowd them out.
    func hasRoom(for added: Int, of caller: Caller) -> Bool {
        let limit = budget.maxForwardedBytes * (added > Self.requestBytes ? 1 : 2)
        let free = limit - budget.forwarded.load(ordering: .relaxed)
        return Caller.Usage.room(ownBytes: caller.usage.forwarded.load(ordering: .relaxed), freeBytes: free) > 0
    }

    /// Counts memory towards the limit of `hasRoom`. A negative number gives it back.
    func charge(_ bytes: Int, to caller: Caller) {
        budget.forwarded.add(bytes, ordering: .relaxed)
        caller.usage.forwarded.add(bytes, ordering: .relaxed)
    }

    /// Sends a request to the given node without retries, and passes the response or error on to `address`.
    /// - Parameter bytes: the expected size of the response.
    func relay(
        _ request: some RequestMessage,
        for caller: Caller,
        to node: String,
        timeoutMilliseconds: UInt64,
        bytes: Int,
        _ address: ReplyAddress
    ) {
        charge(bytes, to: caller)
        // Time out earlier than the caller does, so that it gets an error about the other node instead of blaming this
        // one.
        let timeout = UInt32(clamping: max(1, timeoutMilliseconds * 3 / 4))
        environment.send(EncodedRequest(request, for: caller), to: node, timeoutMilliseconds: timeout) { [self] in
            charge(-bytes, to: caller)
            address.send($0)
        }
    }

    /// Takes over a call, and sends its response or error to the call's origin.
    func forward(_ call: ForwardedCall) {
        charge(call.heldBytes + Self.requestBytes, to: call.origin.caller)
        if case .node(nil) = call.identity { assignID(to: call) }
        attempt(call)
    }

    // MARK: Attempts

    /// Sends one attempt to the current primary, and waits until it times out, or the shard has another primary. The
    /// primary drops an attempt that has timed out, so the next one adds nothing to its queue.
    private func attempt(_ call: ForwardedCall) {
        let shard = call.origin.shard
        let now = environment.now
        guard isAwaited(call, now: now) else { return fail(call, timeout(of: call)) }
        guard call.mayBeResent || !call.isInDoubt else {
            let rule = "nodes do not resend a request of over \(RequestCost.maxResentBytes) bytes"
            return fail(call, RPCError(.unavailable, "the primary has not completed it, and \(rule)"))
        }
        let route = directory.route(of: shard)
        call.countAttempt(in: route.view)
        guard route.view != View.Number.none, let primary = route.primary else {
            return handle(directory.notReady(shard), of: call)
        }
        let request = call.request(now: now)
        let transfer = UInt64(call.origin.bytes / Self.bytesPerMillisecond)
        // A former primary gets the time to finish a bulk request.
        let overdueAt = call.isBulk ? now + max(times.bulk, times.silence + transfer) : MonotonicTime.zero
        // A Lock waits in short stretches, so that it leaves the primary's queue soon after its caller has left.
        let lostAt = now + (call.method == .lock ? times.silence : times.forwarding) + transfer
        let end = call.isBulk ? call.origin.deadline : min(lostAt, call.origin.deadline)
        let number = shards.withLock {
            $0[shard].add(Attempt(call: call, node: primary, sentAt: now, overdueAt: overdueAt))
        }
        let timeout = UInt32(clamping: max(1, end.milliseconds(since: now)))
        environment.send(request, to: primary, timeoutMilliseconds: timeout) { [self] result in
            guard let call = endAttempt(number, of: shard) else { return }
            switch result {
            case .success(let response): succeed(call, with: response)
            case .failure(let error):
                call.roundTripMilliseconds = environment.now.milliseconds(since: now)
                handle(error, of: call)
            }
        }
    }

    /// Returns the attempt's call, unless the attempt has been given up. Its answer is then void: it may have left no
    /// entry, and so does not bind the retry (S6).
    private func endAttempt(_ number: Int, of shard: Int) -> ForwardedCall? {
        shards.withLock { $0[shard].attempts.removeValue(forKey: number)?.call }
    }

    /// Whether the caller still waits for the response. If it has closed its side, it may have sent its write to
    /// another node by now, so that write is not retried.
    private func isAwaited(_ call: ForwardedCall, now: MonotonicTime) -> Bool {
        let connection = call.origin.connection
        guard now < call.lastAttemptAt, !connection.hasEnded.load(ordering: .relaxed) else { return false }
        let isRetriedWrite = call.isWrite && (call.isInDoubt || call.lastError != nil)
        return !isRetriedWrite || !connection.isClosedByClient
    }

    /// Retries a call whose attempt has failed, or ends it.
    private func handle(_ error: RPCError, of call: ForwardedCall) {
        if error.reason == .lockIsHeld, call.lock != nil {
            if call.origin.connection.isClosedByClient { return fail(call, error) }
            call.attemptCount = 0
            return attempt(call)
        } else if error.reason == .tooOld, call.assignedID != nil, !call.isInDoubt {
            releaseID(of: call)
            assignID(to: call, after: error)
        } else if error.isWorthRetrying {
            if error.reason == .indeterminate, call.isWrite { call.isInDoubt = true }
            call.lastError = error
        } else {
            return fail(call, error)
        }
        retryLater(call)
    }

    /// Retries after an exponential backoff, or as soon as the shard has a newer view than the last attempt had.
    private func retryLater(_ call: ForwardedCall) {
        let (shard, view) = (call.origin.shard, call.view)
        let backoff = min(
            times.heartbeat,
            2 << UInt64(min(call.attemptCount, 16)),
            call.lastAttemptAt.milliseconds(since: environment.now)
        )
        let number = shards.withLock { $0[shard].add(backoffOf: call) }
        environment.after(milliseconds: directory.route(of: shard).view == view ? backoff : 0) { [self] in
            if let call = shards.withLock({ $0[shard].backoffs.removeValue(forKey: number) }) { attempt(call) }
        }
    }

    // MARK: New views

    /// Gives up the attempts at former primaries that were not overdue yet when the view changed.
    func tick() {
        let busy = shards.withLock { shards in shards.indices.filter { !shards[$0].attempts.isEmpty } }
        for shard in busy { leaveFormerPrimaries(of: shard) }
    }

    /// Drops all requests without answering them. They refer to their event loops, and so keep the node in memory.
    func dropRequests() { shards.withLock { $0 = Array(repeating: ShardCalls(), count: $0.count) } }

    /// Lets the shard's requests go on in its new view, as soon as the caller has released its locks.
    private func viewChanged(of shard: Int) {
        if shards.withLock({ $0[shard].attempts.isEmpty && $0[shard].backoffs.isEmpty }) { return }
        environment.after(milliseconds: 0) { [self] in
            leaveFormerPrimaries(of: shard)
            let backoffs = shards.withLock { exchange(&$0[shard].backoffs, with: [:]) }
            for (_, call) in backoffs.sorted(by: { $0.key < $1.key }) { attempt(call) }
        }
    }

    /// Gives up the overdue attempts whose node has lost its place as the primary, so that they go on at the next one.
    ///
    /// That leaves a write in doubt, which the next primary cannot resolve if the write's id is too old, as after a
    /// power cut. So a node that has only handed over its role gets one heartbeat interval to answer.
    private func leaveFormerPrimaries(of shard: Int) {
        let now = environment.now
        let primary = directory.route(of: shard).primary
        let overdue = shards.withLock { shards in
            shards[shard].attempts.filter { $0.value.overdueAt <= now && $0.value.node != primary }
                .mapValues { (node: $0.node, isRecent: now < $0.sentAt + times.heartbeat) }
        }
        let members = directory.view(of: shard)?.members ?? []
        for (number, attempt) in overdue.sorted(by: { $0.key < $1.key }) {
            if attempt.isRecent, members.contains(where: { $0.node == attempt.node }) { continue }
            guard let call = endAttempt(number, of: shard) else { continue }
            handle(RPCError(.deadlineExceeded, "no answer in time", reason: .indeterminate), of: call)
        }
    }

    // MARK: Ids

    private func assignID(to call: ForwardedCall, after refusal: RPCError? = nil) {
        let shard = call.origin.shard
        let wall = clock.wall.milliseconds
        let id = shards.withLock { shards in
            if let refusal {
                let time = refusal.serverTimeMilliseconds
                shards[shard].series.adjust(serverTime: time, cutoff: refusal.callCutoffMilliseconds, now: wall)
            }
            return shards[shard].series.begin(client: client, now: wall)
        }
        call.identity = .node(id)
    }

    /// Lets the shard forget the call's id, if the forwarder has assigned that.
    private func releaseID(of call: ForwardedCall) {
        guard let id = call.assignedID, id.client == client else { return }
        shards.withLock { $0[call.origin.shard].series.end(id) }
    }

    // MARK: Outcomes

    private func succeed(_ call: ForwardedCall, with response: UnsafeRawBufferPointer) {
        guard !releaseAbandonedLock(of: call, response) else {
            return end(call, .failure(directory.notReady(call.origin.shard)))
        }
        if call.method == .run, call.assignedID != nil, call.isInDoubt { return completeRetriedRun(call, response) }
        end(call, .success(response))
    }

    /// Answers a retried Run. Its response may come from the deduplication table, which lacks some or all replies (S5).
    private func completeRetriedRun(_ call: ForwardedCall, _ response: UnsafeRawBufferPointer) {
        let stored = try? MutationResponse(decoding: response)
        if stored == .omittingReplies, !call.keptFrame.isEmpty {
            release(call)
            return call.origin.address.send(frame: call.keptFrame)
        }
        guard let whole = ablations.contains(.restoredReplies) ? stored : stored?.restoringReplies() else {
            return fail(call, RPCError(.internal, "the primary's response is malformed"))
        }
        whole.encoded().withUnsafeBytes { end(call, .success($0)) }
    }

    /// Releases a lock that was acquired for a caller that has disconnected (L3), and returns whether it did. A caller
    /// that has sent an id keeps its lock: it could retry, get the stored result, and believe that it holds the lock.
    private func releaseAbandonedLock(of call: ForwardedCall, _ response: UnsafeRawBufferPointer) -> Bool {
        guard let lock = call.lock, call.assignedID != nil, call.origin.connection.hasEnded.load(ordering: .relaxed),
            !ablations.contains(.abandonedLock), let granted = try? MutationResponse(decoding: response),
            !granted.isConditionFailed, !granted.wasFound
        else { return false }
        guard let primary = directory.route(of: call.origin.shard).primary else { return true }
        let delete = DeleteRequest(key: lock.request.key, condition: .version(granted.version))
        let timeout = max(1, min(times.forwarding, call.origin.deadline.milliseconds(since: environment.now)))
        environment.forward(delete, for: call.origin.caller, to: primary, timeoutMilliseconds: UInt32(timeout)) { _ in }
        return true
    }

    /// Fails a call. An error covers only its own attempt, so the outcome of a write is reported as unknown if an
    /// earlier attempt may have run.
    private func fail(_ call: ForwardedCall, _ error: RPCError) {
        // These reasons hold for all attempts. `tooOld` does not, even with UNKNOWN: a caller that has no doubt of its
        // own could conclude that nothing was written, and repeat the write with a new id.
        let coversAllAttempts = [.idReused, .stepRefused, .shardedDatabase, .indeterminate].contains(error.reason)
        guard call.isInDoubt, !coversAllAttempts else { return end(call, .failure(error)) }
        let mayRepeat = call.assignedID == nil && (error.code == .unavailable || error.reason == .overloaded)
        let cause = error.reason == .tooOld ? "the shard no longer remembers the request id" : error.message
        end(call, .failure(.inDoubt(cause, mayRepeat: mayRepeat, view: directory.view(of: call.origin.shard))))
    }

    /// The error for a call that has no time left for another attempt.
    private func timeout(of call: ForwardedCall) -> RPCError {
        var error = directory.notReady(call.origin.shard)
        guard let lastError = call.lastError else { return error }
        let silence = "the primary of shard \(call.origin.shard) did not answer: "
        error.message = (lastError.reason == .notReady ? "" : silence) + lastError.message
        return error
    }

    private func end(_ call: ForwardedCall, _ result: Result<UnsafeRawBufferPointer, RPCError>) {
        release(call)
        call.origin.address.send(result)
    }

    private func release(_ call: ForwardedCall) {
        releaseID(of: call)
        charge(-call.heldBytes - Self.requestBytes, to: call.origin.caller)
    }
}

extension RPCError {
    /// Whether another attempt may succeed, perhaps at another primary.
    fileprivate var isWorthRetrying: Bool {
        code == .unavailable || code == .deadlineExceeded || reason == .wrongView || reason == .notHosted
    }

    /// Makes the error for a write whose outcome is unknown.
    /// - Parameter mayRepeat: whether the caller gave the write an id, and so can retry it safely.
    static func inDoubt(_ cause: String, mayRepeat: Bool, view: View?) -> RPCError {
        let message = "the write may or may not have happened: \(cause)"
        return RPCError(mayRepeat ? .unavailable : .unknown, message, reason: .indeterminate, view: view)
    }
}
