package import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVReplica
package import KVServerProtocol
import KVShardMap
package import KVWire

/// Answers the requests of one event loop, by dispatching each to the service for its method.
///
/// Gets, writes and AppendEntries requests are the hot path: `BatchDecoder` decodes them in batches, and they allocate
/// nothing. `ColdService` answers all other methods, including GetShardContents. At the end of each pass (iteration) of
/// the loop, the handler sends new log entries to the other replicas, and sends the pending responses whose writes are
/// now committed. To follow a request, start at `dispatch`.
package final class NodeHandler: RequestHandler {
    /// Simple requests below this size are not timed individually: they are too fast to justify reading the clock.
    private static var smallPayloadBytes: Int { 64 << 10 }

    let node: Node
    let loop: LoopContext
    let access: AccessControl
    let gate: CommitGate
    let reads: ReadService
    let router: RequestRouter
    let waiting: LazyWaitingRoom

    private let channel: ReplyChannel
    private let deadlines: CallDeadlines
    private let decoder: BatchDecoder
    private let takeovers: TakeoverQueue
    private let locks: LockService
    private let redisService: RunService
    /// Nil on a node without a disk.
    private let flushes: FlushTracker?
    private let receiver: ReplicationReceiver
    /// Replicates the node's writes. It is nil on all event loops but the first.
    private let sender: ReplicationSender?
    private let commitIndexPoller: CommitIndexPoller
    let maintenance: LoopMaintenance
    private var observer: LoadObserver
    private var lastPassAt: MonotonicTime
    /// Whether the loop has been paused or idle, and has not served a client since.
    private var hasWoken = false

    // Cached from the components above, to save each request an indirection.
    private let decodedRequests: UnsafePointer<DecodedRequest>
    private let identifiedRequests: UnsafeMutablePointer<NodeRequest>
    package let meter: CallMeter
    private let counts: RequestCounts
    private let needsTokens: Bool
    private let leaseMilliseconds: UInt64

    init(node: Node, sink: any DeferredResponseSink, rules: AccessRules?) {
        self.node = node
        leaseMilliseconds = node.times.lease
        lastPassAt = node.environment.now
        (meter, counts) = node.info.makeMeters()
        channel = ReplyChannel(sink: sink, meter: meter, sharedMeter: node.info.sharedMeter)
        loop = LoopContext(node, channel: channel, counts: counts, rules: rules)
        access = loop.access
        needsTokens = loop.needsTokens
        waiting = LazyWaitingRoom(loop)
        router = RequestRouter(loop, waiting: waiting)
        takeovers = TakeoverQueue(loop, router: router)
        let redisExecutor = RunExecutor(node.redis, node.table)
        gate = CommitGate(loop, router: router, takeovers: takeovers, runs: redisExecutor, channel: channel)
        deadlines = CallDeadlines(loop, router: router)
        decoder = BatchDecoder(loop, deadlines: deadlines)
        decodedRequests = decoder.decodedRequests
        identifiedRequests = decoder.identifiedRequests
        reads = ReadService(loop: loop, gate: gate, locator: KeyLocator(loop.table))
        maintenance = LoopMaintenance(loop, gate: gate)
        locks = LockService(loop, gate: gate, router: router, waiting: waiting, maintenance: maintenance)
        redisService = RunService(loop, executor: redisExecutor, gate: gate)
        flushes = FlushTracker(loop)
        receiver = ReplicationReceiver(loop, flushes: flushes)
        sender = loop.index == 0 ? ReplicationSender(loop) : nil
        commitIndexPoller = CommitIndexPoller(loop)
        let seed = node.context.secretNumber(for: "samples of loop \(loop.index)")
        observer = LoadObserver(loop, runs: redisExecutor, seed: seed)
    }

    // MARK: Requests

    package var lateCount: Int { channel.lateCount }
    package var lateBytes: Int { channel.lateBytes }

    package func handle(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        outputLimit: Int,
        output: OutputBuffer
    ) -> Int {
        loop.beginBatch()
        defer { loop.endBatch() }
        let begunAt = beginBatch(now: now)
        let count = decoder.decode(requests, now: begunAt)
        var handledCount = 0
        repeat {
            let active = ActiveRequest(request: identifiedRequests + handledCount, now: now, output: output)
            dispatch(handledCount, active, begunAt: begunAt)
            handledCount += 1
        } while handledCount < count && output.count &+ lateBytes < outputLimit
        return handledCount
    }

    package func handleEach(
        _ requests: UnsafeBufferPointer<RequestFrame>,
        now: MonotonicTime,
        output: OutputBuffer,
        answered: (_ index: Int, _ lateBytes: Int) -> Void
    ) {
        loop.beginBatch()
        defer { loop.endBatch() }
        let begunAt = beginBatch(now: now)
        var first = 0
        while first < requests.count {
            let count = decoder.decode(UnsafeBufferPointer(rebasing: requests[first...]), now: begunAt)
            for index in 0..<count {
                channel.lateBytes = 0
                let active = ActiveRequest(request: identifiedRequests + index, now: now, output: output)
                dispatch(index, active, begunAt: begunAt)
                answered(first + index, lateBytes)
            }
            first += count
        }
    }

    package func begin(_ frame: RequestFrame, now: MonotonicTime, output: OutputBuffer) -> (any IncrementalResponse)? {
        var request = access.identify(frame).request
        let begunAt = beginBatch(now: now)
        deadlines.apply(to: &request, now: begunAt)
        return withUnsafeMutablePointer(to: &request) { request in
            let active = ActiveRequest(request: request, now: now, output: output)
            let responseStart = output.count
            let remainingSteps = loop.withStores { beginCold(active) }
            recordMetrics(active, .cold, from: responseStart, begunAt: begunAt)
            return remainingSteps
        }
    }

    @inline(__always)
    private func beginBatch(now: MonotonicTime) -> StopwatchTime {
        channel.lateBytes = 0
        deadlines.advance(to: now)
        return meter.now
    }

    /// Records a request that has just been handled in the metrics, the request samples and the slow log.
    /// - Parameter responseStart: the offset of the response in the output, unless the response is deferred.
    @inline(__always)
    private func recordMetrics(
        _ active: ActiveRequest,
        _ decoded: @autoclosure () -> DecodedRequest,
        from responseStart: Int,
        begunAt: StopwatchTime
    ) {
        let request = active.request
        var endedAt = begunAt
        if !request.pointee.method.isSimple || request.pointee.payload.count >= Self.smallPayloadBytes {
            endedAt = meter.now
            observer.noteExecution(
                of: request,
                decoded(),
                nanoseconds: endedAt.nanoseconds(since: begunAt),
                now: active.now
            )
        }
        observer.note(request, decoded(), begunAt: begunAt, now: active.now)
        switch request.pointee.call.port {
        case .native:
            if needsTokens { access.count(calls: 1, on: request.pointee.connection) }
            channel.endCall(active, from: responseStart, now: endedAt)
        case .redis, .peer: counts.countInternal(request.pointee.method)
        case .grpc: break
        }
    }

    /// Executes one decoded request. Services return a refusal instead of writing the error response themselves, so
    /// that the error message is built while no lock is held.
    @inline(__always)
    private func dispatch(_ index: Int, _ active: ActiveRequest, begunAt: StopwatchTime) {
        var responseStart = channel.output(of: active).count
        let refusal: Refusal?
        switch decodedRequests[index] {
        case .get(let get, let location): refusal = reads.read(get, at: location, active)
        case .write(.lock(let lock), let location): refusal = locks.lock(lock.request, at: location, active)
        case .write(.delete(let delete), let location) where delete.expectedValue != nil:
            refusal = locks.release(delete, at: location, active)
        case .write(.touch(let touch), let location) where touch.hasSlack:
            refusal = reads.touch(touch, at: location, active)
        case .write(let mutation, let location):
            refusal = gate.execute(mutation, at: location.hashes, of: location.shard, active)
        case .replicate(let mutation, let shard):
            gate.serveReceipt(for: mutation, of: shard, active)
            refusal = nil
        case .run: refusal = redisService.run(active)
        case .appendEntries(let request): refusal = receiver.receive(request, active)
        case .refused(let reason): refusal = reason
        case .elsewhere(_, let shard): refusal = .notHosted(shard: shard)
        case .denied:
            deny(active)
            refusal = nil
        case .layoutDenied:
            denyRedisLayoutWrite(active)
            refusal = nil
        case .cold:
            // A response that is built in steps cannot yield to other requests inside a batch, so run all its steps
            // now.
            let remainingSteps = beginCold(active)
            while remainingSteps?.step(now: active.now, output: channel.output(of: active)) == false {}
            // An incremental response has already counted the call, so `recordMetrics` must not count it again.
            if remainingSteps != nil { responseStart = .max }
            refusal = nil
        }
        if let refusal { refuse(refusal, decodedRequests[index], active) }
        let decoded = decodedRequests + index
        recordMetrics(active, decoded.pointee, from: responseStart, begunAt: begunAt)
    }

    /// Refuses a request. A write that lacks memory first gets another attempt if a short sweep frees some.
    @inline(never)
    private func refuse(_ refusal: Refusal, _ request: DecodedRequest, _ active: ActiveRequest) {
        let mayRetry = if case .memoryFull = refusal { maintenance.reclaimMemory(now: active.now) } else { false }
        if let refusal = mayRetry ? executeWrite(request, active) : refusal { router.refuse(refusal, active) }
    }

    /// Executes a write that has waited for its primary to take over.
    private func resumeWrite(_ active: ActiveRequest) {
        loop.withStores {
            let request = decoder.decode(authorized: active.request.pointee)
            if let refusal = executeWrite(request, active) { refuse(refusal, request, active) }
        }
    }

    /// Executes a write that `dispatch` has seen before.
    private func executeWrite(_ request: DecodedRequest, _ active: ActiveRequest) -> Refusal? {
        switch request {
        case .write(.lock(let lock), let location): locks.lock(lock.request, at: location, active)
        case .write(.delete(let delete), let location) where delete.expectedValue != nil:
            locks.release(delete, at: location, active)
        case .write(let mutation, let location):
            gate.execute(mutation, at: location.hashes, of: location.shard, active)
        case .run: redisService.run(active)
        case .elsewhere(_, let shard): .notHosted(shard: shard)
        case .refused(let reason): reason
        case .get, .replicate, .appendEntries, .denied, .layoutDenied, .cold:
            preconditionFailure("only writes wait for takeovers or lack memory")
        }
    }

    @inline(never)
    private func deny(_ active: ActiveRequest) {
        loop.responder.fail(access.denial(of: active.request.pointee), active)
    }

    @inline(never)
    private func denyRedisLayoutWrite(_ active: ActiveRequest) {
        let error = access.audited(RedisLayoutGuard.refusal, on: active.request.pointee.connection)
        loop.responder.fail(error, active)
    }

    /// Starts a request that is not on the hot path. Returns the remaining steps if the response is incremental.
    @inline(never)
    private func beginCold(_ active: ActiveRequest) -> LongReply? {
        let request = active.request.pointee
        do throws(RPCError) {
            guard let method = ColdMethod(request.method) else {
                throw Refusal.unknownMethod.error(method: request.method, node: node)
            }
            let decoded = try access.admit(request) { () throws(RPCError) in
                try method.request(from: request.payload, loop.settings.storedLimits)
            }
            return try ColdService(handler: self, active: active).answer(decoded)
        } catch {
            loop.responder.fail(error, active)
            return nil
        }
    }

    // MARK: Passes of the event loop

    package func beginPass(now: MonotonicTime) {
        channel.frames.beginPass()
        // After the process was paused, requests may be handled before the timers fire. Update the clock first, so that
        // those requests do not use a time that has drifted.
        if now > lastPassAt + leaseMilliseconds {
            node.membership.updateClock()
            hasWoken = needsTokens
        }
        lastPassAt = now
        deadlines.advance(to: now)
        if needsTokens { followRules() }
    }

    /// When the ACL changes, ends all waits, so that their callers retry and are checked against the new one.
    @inline(__always)
    private func followRules() {
        if access.followRules() { waiting.existing?.endWaits(isDraining: false) }
    }

    @inline(__always)
    package func holdsClientsBack() -> Bool { hasWoken && awaitsRevocations() }

    @inline(never)
    private func awaitsRevocations() -> Bool {
        hasWoken = node.mayLackRevocations
        followRules()
        return hasWoken
    }

    package func charge(nanoseconds: UInt64, to connection: UInt64) {
        observer.charge(nanoseconds: nanoseconds, to: connection)
    }

    package var lastViewChange: StopwatchTime { node.directory.lastViewChange }
    package var lastStallEnd: MonotonicTime { node.lastStallEnd }

    package func endPass(now: MonotonicTime) -> Int {
        flushes?.advance(now: now)
        waiting.existing?.run(now: now)
        if takeovers.hasReady { takeovers.runReady(now: now, resumeWrite) }
        gate.checkDeadlines(now: now)
        let stopwatch = gate.dueAt == .max ? .zero : meter.now
        loop.visitDueShards { visit($0, now: now, stopwatch: stopwatch) }
        commitIndexPoller.send()
        if let log = node.context.log, log.records.isBusy, log.records.state == .healthy { log.flushSoon() }
        let flushDueAt: MonotonicTime = flushes?.request(now: now) ?? .max
        let sendDueAt: MonotonicTime = sender?.send(now: now) ?? .max
        var dueAt = min(flushDueAt, sendDueAt, gate.dueAt)
        if let room = waiting.existing { dueAt = min(dueAt, room.dueAt) }
        if loop.hasDueShards || takeovers.hasReady { return 0 }
        return dueAt == .max ? .max : Int(dueAt.milliseconds(since: now))
    }

    /// Collects the shard's new entries for replication, and releases the responses and watchers whose wait is over.
    private func visit(_ shard: Int, now: MonotonicTime, stopwatch: StopwatchTime) {
        let isHolding = gate.isHolding(for: shard)
        let progress = loop.withReplica(shard) { replica in
            replica.noteVisit(by: loop.loopBit)
            if isHolding { replica.notifyOfProgress(loop.loopBit) }
            if isHolding, !replica.role.isPrimary { commitIndexPoller.ask(for: &replica) }
            // Only the sending loop requests a flush, so that the entries of one message also share one flush.
            if sender != nil, replica.role.isPrimary, replica.needsFlush { flushes?.follow(&replica) }
            sender?.collect(from: &replica, now: now)
            return replica.progress
        }
        gate.release(shard, by: progress, now: now, stopwatch: stopwatch) {
            waiting.existing?.schedule(number: $0)
        } observe: {
            observer.note($0, now: now)
        }
    }

    package func maintain(now: MonotonicTime) -> Int {
        observer.maintain(now: now)
        return maintenance.maintain(now: now)
    }

    // MARK: Connections

    package func hello(connection: UInt64, now: MonotonicTime) -> Hello {
        ClusterService(loop).hello(connection: connection, now: now)
    }

    package func accepted(
        connection: UInt64,
        from host: String,
        ageMilliseconds: UInt64 = 0,
        probe: (any ConnectionProbe)? = nil
    ) {
        router.connectionBegan(connection, probe: probe)
        access.update(connection) { credentials in
            credentials.host = host
            credentials.acceptedAt = node.environment.now.earlier(by: ageMilliseconds)
        }
    }

    package func hasBacklog(connection: UInt64) { deadlines.noteBacklog(of: connection) }

    /// A certificate with a node's name proves membership of the cluster, just as the cluster's secret does. The node
    /// must have registered, because an administrator can put any name into the shard map.
    package func identified(connection: UInt64, names: [String]) {
        let nodes = node.addresses
        let belongsToNode = names.contains { name in
            guard nodes[name] != nil else { return false }
            return name == node.name || node.membership.read { $0.registeredPeers?.contains(name) == true }
        }
        access.update(connection) { credentials in
            credentials.certificateNames = names
            if belongsToNode { credentials.isMember = true }
        }
    }

    package func isMember(connection: UInt64) -> Bool { access.isMember(connection) }

    package func isAnonymous(connection: UInt64) -> Bool { needsTokens && !access.isKnown(connection) }

    package func account(of connection: UInt64) -> SchedulingAccount? { access.account(of: connection) }

    package var accountRevision: UInt64? { access.updateCount }

    package var accessRevision: UInt64 { access.revision }

    package var authenticator: (any Authenticator)? { needsTokens ? access : nil }

    package func cancel(_ requestID: UInt32, of connection: UInt64) {
        waiting.existing?.cancel(requestID, of: connection)
    }

    package func stoppedSending(connection: UInt64) {
        waiting.existing?.cancelAll(of: connection)
        router.connectionStoppedSending(connection)
    }

    package func ended(connection: UInt64) {
        access.forget(connection)
        deadlines.forget(connection)
        waiting.existing?.cancelAll(of: connection)
        router.connectionEnded(connection)
    }

    package func beginDraining() { waiting.room.endWaits(isDraining: true) }
}
