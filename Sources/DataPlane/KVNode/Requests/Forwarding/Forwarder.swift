import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVWire
import Synchronization

/// Tells other threads that a client's connection has closed.
final class ConnectionLiveness: Sendable {
    static let ended = ConnectionLiveness(hasEnded: true)

    let hasEnded: Atomic<Bool>
    /// The client has closed its side. It may still read, or may have sent its write to another node by now (S11).
    let hasStoppedSending = Atomic(false)
    let probe: (any ConnectionProbe)?

    init(hasEnded: Bool = false, probe: (any ConnectionProbe)? = nil) {
        self.hasEnded = Atomic(hasEnded)
        self.probe = probe
    }

    /// Like `hasStoppedSending`, but also true if the event loop has not noticed yet, as is the case right after a
    /// stall. It can cost a system call.
    var isClosedByClient: Bool { hasStoppedSending.load(ordering: .relaxed) || probe?.isClosed == true }
}

/// Forwards requests to their shard's primary, and retries them through a failover, as a client would. It never retries
/// a request that a busy primary has refused. A new view of the shard ends a request's wait for the old primary, and
/// its backoff.
final class Forwarder: Sendable {
    /// Where a forwarded request came from, and where its response goes.
    struct Origin: Sendable {
        let caller: Caller
        let shard: Int
        fileprivate let address: ReplyAddress
        /// When the caller must get its answer, by the monotonic clock.
        var deadline: MonotonicTime
        let connection: ConnectionLiveness?
        /// The size of the request, plus the expected size of its response if known.
        let bytes: Int
        /// The view in which the last attempt was made, and the number of attempts in that view.
        fileprivate var view = View.Number.none
        fileprivate var attempts = 0
        /// How long the last attempt has taken, in milliseconds.
        fileprivate var roundTrip: UInt64 = 0

        init(
            caller: Caller,
            shard: Int,
            address: ReplyAddress,
            deadline: MonotonicTime,
            connection: ConnectionLiveness?,
            bytes: Int
        ) {
            self.caller = caller
            self.shard = shard
            self.address = address
            self.deadline = deadline
            self.connection = connection
            self.bytes = bytes
        }

        /// A later retry might get no answer in time, which would turn a clear refusal into an unknown outcome.
        fileprivate var lastAttemptAt: MonotonicTime {
            attempts == 0 ? deadline : deadline.earlier(by: min(25 + 4 * roundTrip, 150))
        }
        fileprivate var mayBeResent: Bool { bytes <= RequestCost.maxResentBytes }
    }

    /// A request that has been sent, and has no answer yet.
    private struct Attempt {
        let node: String
        /// From this time on, the attempt is given up if `node` is no longer the shard's primary.
        let overdueAt: MonotonicTime
        let fail: @Sendable (RPCError) -> Void
    }

    /// A request that waits before its next attempt.
    private struct Backoff {
        let end: @Sendable () -> Void
    }

    /// The forwarded requests of one shard, each under a number that grows.
    private struct Pending {
        var lastNumber = 0
        var attempts: [Int: Attempt] = [:]
        var backoffs: [Int: Backoff] = [:]

        var isEmpty: Bool { attempts.isEmpty && backoffs.isEmpty }

        mutating func add(_ attempt: Attempt) -> Int {
            lastNumber += 1
            attempts[lastNumber] = attempt
            return lastNumber
        }

        mutating func add(_ backoff: Backoff) -> Int {
            lastNumber += 1
            backoffs[lastNumber] = backoff
            return lastNumber
        }
    }

    private let directory: ShardDirectory
    private let membership: MembershipDriver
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
    private let series = Mutex<[Int: CallSeries]>([:])
    private let pending = Mutex<[Int: Pending]>([:])

    /// The estimated memory overhead of a forwarded request.
    private static let requestBytes = 1024
    /// The lowest network throughput that is assumed when a timeout is extended for a large value.
    private static let bytesPerMillisecond = 10_000

    /// - Parameter client: a random number, not 0.
    init(
        directory: ShardDirectory,
        membership: MembershipDriver,
        environment: any NodeEnvironment,
        clock: ClusterClock,
        times: ReplicationTimes,
        client: UInt64,
        callers: Callers,
        budget: MemoryBudget,
        ablations: Ablations
    ) {
        self.directory = directory
        self.membership = membership
        self.environment = environment
        self.clock = clock
        self.times = times
        self.client = client
        self.callers = callers
        self.budget = budget
        self.ablations = ablations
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
        environment.forward(request, for: caller, to: node, timeoutMilliseconds: timeout) { [self] result in
            charge(-bytes, to: caller)
            switch result {
            case .success(let response): address.send(response)
            case .failure(let error): address.send(error)
            }
        }
    }

    // MARK: Reads

    /// Forwards a read. The request must be marked so that its recipient does not forward it again.
    func read(_ request: some RequestMessage, for origin: Origin) {
        charge(origin.bytes + Self.requestBytes, to: origin.caller)
        attemptRead(request, origin, lastError: nil)
    }

    private func attemptRead(_ request: some RequestMessage, _ origin: Origin, lastError: RPCError?) {
        guard isWaiting(origin) else { return end(origin, giveUp(origin, after: lastError)) }
        send(request, origin) { [self] result, origin in
            switch result {
            case .success(let response): end(origin, response)
            case .failure(let error) where error.isWorthRetrying:
                later(origin) { self.attemptRead(request, origin, lastError: error) }
            case .failure(let error): end(origin, error)
            }
        }
    }

    // MARK: Writes

    private struct ForwardedWrite<Request: MutationRequest>: Sendable {
        var request: Request
        /// Whether this node assigned the write's id. The caller then cannot retry it safely; only this node can.
        let hasAssignedID: Bool
        /// Whether an earlier attempt may have been executed, or may still be.
        var isInDoubt: Bool
        var lastError: RPCError?
        /// When a Lock stops waiting, and when it was handed to the forwarder.
        var waitEnd: MonotonicTime?
        var waitStart = MonotonicTime.zero
    }

    /// Forwards a write.
    /// - Parameter repeated: the write's id, if this node already executed it while it was the primary.
    func write<Request: MutationRequest>(_ request: Request, repeating repeated: CallID? = nil, for origin: Origin) {
        charge(origin.bytes + Self.requestBytes, to: origin.caller)
        var write = ForwardedWrite(request: request, hasAssignedID: request.callerID.isNone, isInDoubt: repeated != nil)
        if write.hasAssignedID { write.request.call = repeated ?? beginCall(of: origin.shard) }
        if Request.method == .lock, let lock = request as? LockRequest {
            write.waitStart = environment.now
            write.waitEnd = write.waitStart + UInt64(clamping: lock.waitMilliseconds)
        }
        attempt(write, origin)
    }

    private func attempt<Request>(_ write: ForwardedWrite<Request>, _ origin: Origin) {
        let isRetry = write.isInDoubt || write.lastError != nil
        let isAbandoned = isRetry && origin.connection?.isClosedByClient == true
        guard isWaiting(origin), !isAbandoned else {
            return fail(write, origin, giveUp(origin, after: write.lastError))
        }
        guard origin.mayBeResent || !write.isInDoubt else {
            let rule = "nodes do not resend a request of over \(RequestCost.maxResentBytes) bytes"
            return fail(write, origin, RPCError(.unavailable, "the primary has not completed it, and \(rule)"))
        }
        var request = write.request
        // A new primary that does not know this view yet holds the write until it does.
        request.view = max(View.Number.unknown, directory.view(of: origin.shard)?.number ?? 0)
        if let waitEnd = write.waitEnd, var lock = request as? LockRequest {
            lock.waitMilliseconds = Int(waitEnd.milliseconds(since: environment.now))
            lock.ageMilliseconds += Int(environment.now.milliseconds(since: write.waitStart))
            request = lock as? Request ?? request
        }
        send(request, hasNodeCall: write.hasAssignedID, origin) { [self] result, origin in
            var write = write
            switch result {
            case .success(let response):
                endCall(write, of: origin.shard)
                if write.waitEnd != nil, write.hasAssignedID, release(write.request.key, after: response, origin) {
                    return end(origin, directory.notReady(origin.shard))
                }
                return end(origin, response)
            case .failure(let error) where write.waitEnd != nil && error.reason == .lockIsHeld:
                if origin.connection?.isClosedByClient == true { return fail(write, origin, error) }
                var origin = origin
                origin.attempts = 0
                return attempt(write, origin)
            case .failure(let error) where error.reason == .tooOld && write.hasAssignedID && !write.isInDoubt:
                endCall(write, of: origin.shard)
                write.request.call = beginCall(of: origin.shard, after: error)
            case .failure(let error) where error.isWorthRetrying:
                if error.reason == .indeterminate { write.isInDoubt = true }
                write.lastError = error
            case .failure(let error): return fail(write, origin, error)
            }
            later(origin) { [write] in self.attempt(write, origin) }
        }
    }

    /// Releases a lock that was acquired for a caller that has disconnected (L3). Returns whether it did. Use it only
    /// if the caller sent no id: a caller with an id could retry, get the stored result, and believe that it holds the
    /// released lock.
    private func release(_ key: [UInt8], after response: MutationResponse, _ origin: Origin) -> Bool {
        guard !response.isConditionFailed, !response.wasFound, !ablations.contains(.abandonedLock),
            origin.connection?.hasEnded.load(ordering: .relaxed) == true
        else { return false }
        send(DeleteRequest(key: key, condition: .version(response.version)), origin) { _, _ in }
        return true
    }

    /// Fails a write. An error covers only its own attempt, so the outcome is reported as unknown if an earlier attempt
    /// may have run.
    private func fail<Request>(_ write: ForwardedWrite<Request>, _ origin: Origin, _ error: RPCError) {
        endCall(write, of: origin.shard)
        // These reasons hold for all attempts. `tooOld` does not, even with UNKNOWN: a caller that has no doubt of its
        // own could conclude that nothing was written, and repeat the write with a new id.
        let coversAllAttempts = [.idReused, .stepRefused, .indeterminate].contains(error.reason)
        guard write.isInDoubt, !coversAllAttempts else { return end(origin, error) }
        let mayRepeat = !write.hasAssignedID && (error.code == .unavailable || error.reason == .overloaded)
        let cause = error.reason == .tooOld ? "the shard no longer remembers the request id" : error.message
        end(origin, .inDoubt(cause, mayRepeat: mayRepeat, view: directory.view(of: origin.shard)))
    }

    private func beginCall(of shard: Int, after refusal: RPCError? = nil) -> CallID {
        let wall = clock.wall.milliseconds
        return series.withLock { series in
            if let refusal {
                let time = refusal.serverTimeMilliseconds
                let cutoff = refusal.callCutoffMilliseconds
                series[shard, default: CallSeries()].adjust(serverTime: time, cutoff: cutoff, now: wall)
            }
            return series[shard, default: CallSeries()].begin(client: client, now: wall)
        }
    }

    private func endCall<Request>(_ write: ForwardedWrite<Request>, of shard: Int) {
        let call = write.request.call
        if write.hasAssignedID, call.client == client { series.withLock { $0[shard]?.end(call) } }
    }

    // MARK: Attempts

    private func isWaiting(_ origin: Origin) -> Bool {
        environment.now < origin.lastAttemptAt && origin.connection?.hasEnded.load(ordering: .relaxed) != true
    }

    /// Gives up the attempts at former primaries that were not overdue yet when the view changed.
    func tick() {
        let shards = pending.withLock { $0.compactMap { $0.value.attempts.isEmpty ? nil : $0.key } }
        for shard in shards.sorted() { leaveFormerPrimaries(of: shard) }
    }

    /// Drops all requests without answering them. They refer to the forwarder, and would keep it in memory.
    func dropRequests() { _ = pending.withLock { exchange(&$0, with: [:]) } }

    /// Lets the shard's requests go on in its new view, as soon as the caller has released its locks.
    private func viewChanged(of shard: Int) {
        guard pending.withLock({ $0[shard]?.isEmpty == false }) else { return }
        environment.after(milliseconds: 0) { [self] in
            leaveFormerPrimaries(of: shard)
            let backoffs = pending.withLock { exchange(&$0[shard, default: Pending()].backoffs, with: [:]) }
            for (_, backoff) in backoffs.sorted(by: { $0.key < $1.key }) { backoff.end() }
        }
    }

    /// Gives up the overdue attempts whose node has lost its place as the primary, so that they go on at the next one.
    private func leaveFormerPrimaries(of shard: Int) {
        let now = environment.now
        let primary = directory.view(of: shard)?.members.first?.node
        let overdue = pending.withLock { pending in
            pending[shard]?.attempts.filter { $0.value.overdueAt <= now && $0.value.node != primary } ?? [:]
        }
        for (number, attempt) in overdue.sorted(by: { $0.key < $1.key }) where close(attempt: number, of: shard) {
            attempt.fail(RPCError(.deadlineExceeded, "no answer in time", reason: .indeterminate))
        }
    }

    /// Returns whether the attempt was still open.
    private func close(attempt number: Int, of shard: Int) -> Bool {
        pending.withLock { $0[shard]?.attempts.removeValue(forKey: number) } != nil
    }

    /// Sends one attempt to the current primary, and waits until it times out, or the shard has another primary. The
    /// primary drops an attempt that has timed out, so the next one adds nothing to its queue.
    private func send<Request: RequestMessage>(
        _ request: Request,
        hasNodeCall: Bool = false,
        _ origin: Origin,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>, Origin) -> Void
    ) {
        let view = directory.view(of: origin.shard)
        var next = origin
        next.view = view?.number ?? View.Number.none
        next.attempts = next.view == origin.view ? origin.attempts + 1 : 1
        guard let view, view.number > 0, let primary = view.members.first else {
            return completion(.failure(directory.notReady(origin.shard)), next)
        }
        // A node of release 0.3.0 may have started after this one. It would fail the Redis commands that it lacks, but
        // execute the rest of their transaction.
        if Request.method == .run, membership.withCoordinator({ $0.hasUnsupportedRelease(primary.node) }) {
            let message = "the primary, \(primary.node), runs release 0.3.0: upgrade it to use Redis commands"
            return completion(.failure(RPCError(.failedPrecondition, message)), next)
        }
        let now = environment.now
        let transfer = UInt64(origin.bytes / Self.bytesPerMillisecond)
        let allowed = times.silence + transfer
        let isBulk = Request.method == .getShardContents || !origin.mayBeResent && Request.method.writeRequest != nil
        // A bulk request is expensive or impossible to repeat, so a former primary gets the time to finish it.
        let overdueAt = isBulk ? now + max(times.bulk, allowed) : MonotonicTime.zero
        // A Lock waits in short stretches, so that it leaves the primary's queue soon after its caller has left.
        let lostAt = now + (Request.method == .lock ? allowed : times.forwarding + transfer)
        let end = isBulk ? origin.deadline : min(lostAt, origin.deadline)
        let attempt = Attempt(node: primary.node, overdueAt: overdueAt) { [next] in
            completion(.failure($0), next)
        }
        let number = pending.withLock { $0[origin.shard, default: Pending()].add(attempt) }
        environment.forward(
            request,
            for: origin.caller,
            hasNodeCall: hasNodeCall,
            to: primary.node,
            timeoutMilliseconds: UInt32(clamping: max(1, end.milliseconds(since: now)))
        ) { [self, next] in
            var next = next
            next.roundTrip = environment.now.milliseconds(since: now)
            if close(attempt: number, of: next.shard) { completion($0, next) }
        }
    }

    /// Runs `body` after an exponential backoff, or as soon as the shard has a newer view than the last attempt had.
    private func later(_ origin: Origin, _ body: @escaping @Sendable () -> Void) {
        let shard = origin.shard
        let number = pending.withLock { $0[shard, default: Pending()].add(Backoff(end: body)) }
        let hasNewView = (directory.view(of: shard)?.number ?? View.Number.none) != origin.view
        let wait = hasNewView ? 0 : min(times.heartbeat, 2 << UInt64(min(origin.attempts, 16)))
        environment.after(milliseconds: min(wait, origin.lastAttemptAt.milliseconds(since: environment.now))) {
            [self] in
            pending.withLock { $0[shard]?.backoffs.removeValue(forKey: number) }?.end()
        }
    }

    private func giveUp(_ origin: Origin, after lastError: RPCError?) -> RPCError {
        var error = directory.notReady(origin.shard)
        guard let lastError else { return error }
        let silence = "the primary of shard \(origin.shard) did not answer: "
        error.message = (lastError.reason == .notReady ? "" : silence) + lastError.message
        return error
    }

    private func end(_ origin: Origin, _ response: some Message) {
        charge(-origin.bytes - Self.requestBytes, to: origin.caller)
        origin.address.send(response)
    }

    private func end(_ origin: Origin, _ error: RPCError) {
        charge(-origin.bytes - Self.requestBytes, to: origin.caller)
        origin.address.send(error)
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
