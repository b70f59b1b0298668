import KVCore
import KVMembership
import KVReplica
import KVServerProtocol
import KVWire

/// Keeps clients from seeing uncommitted data. Every response from a shard passes through its event loop's gate, which
/// holds the response until the version that it depends on is committed (rule S4 of docs/internals/replication.md). The
/// gate also forwards requests that only the primary can answer.
///
/// Services cannot write to a connection. They pass each response to the gate, together with its `Dependency`.
final class CommitGate {
    /// The properties of a request that the gate needs in order to hold or forward it.
    struct Call {
        let shard: Int
        /// The key under which `shardkv top` lists the request if it is slow.
        let key: UnsafeRawBufferPointer
        /// Whether the request goes to the primary if this replica cannot answer it. Otherwise it is refused.
        let mayForward: Bool
        /// Whether the request could have a call id, but has none. The gate then assigns one, so that it can retry the
        /// call at the next primary if the local replica is dropped during the wait (S5).
        var needsID = false
        /// The view that the caller of a write specified. Nil for reads: only writes wait for a primary to take over.
        var writeView: UInt64?
    }

    /// How often pending responses are checked for expired deadlines.
    private static var deadlineCheckMilliseconds: UInt64 { 100 }

    private let loop: LoopContext
    private let node: Node
    private let router: RequestRouter
    private let channel: ReplyChannel
    private let receipts: ReceiptQueue
    private let takeovers: TakeoverQueue
    /// Used only to name a Redis command in the slow log.
    private let redisExecutor: RunExecutor
    private let pending = UnsafeMutablePointer<PendingResponses>.allocate(capacity: 1)
    /// The watchers whose changes are waiting for a commit, by shard.
    private var watchers: [Int: [(number: Int, dependency: Dependency)]] = [:]
    private var deadlineCheckAt = MonotonicTime.zero

    // Cached from the components above, to save each request an indirection.
    private let table: ShardTable
    private let sink: any DeferredResponseSink
    private let longestCallMilliseconds: UInt64

    init(_ loop: LoopContext, router: RequestRouter, takeovers: TakeoverQueue, runs: RunExecutor, channel: ReplyChannel)
    {
        self.loop = loop
        node = loop.node
        self.router = router
        self.takeovers = takeovers
        redisExecutor = runs
        self.channel = channel
        receipts = ReceiptQueue(loop, channel: channel)
        table = loop.table
        sink = channel.sink
        longestCallMilliseconds = node.times.longestCall
        let client = node.context.secretNumber(for: "calls of loop \(loop.index)")
        pending.initialize(to: PendingResponses(shardCount: node.shardCount, client: client, budget: node.budget))
    }

    deinit { pending.deinitialize(count: 1).deallocate() }

    // MARK: Reads and writes

    /// Answers a Get without the shard's lock, if its record is committed. Returns whether it did.
    @inline(__always)
    func serveIfCommitted(
        _ get: GetRequest.Borrowed,
        at location: KeyLocation,
        isLayoutChecked: Bool = false,
        _ active: ActiveRequest
    ) -> Bool {
        table.readCommitted(
            get,
            at: location,
            isLayoutChecked: isLayoutChecked,
            now: active.now,
            writer: channel.writer(to: active)
        )
    }

    /// Runs `body` under the shard's lock. Depending on the result, sends or holds the response, or forwards the
    /// request.
    /// - Returns: a refusal that the caller must send, or nil if the request needs no further handling.
    @inline(__always)
    func serve(
        _ call: Call,
        _ active: ActiveRequest,
        _ body: (inout ShardReplica, borrowing ResponseWriter) -> RequestDisposition
    ) -> Refusal? {
        serve(call, active) { replica, writer, _ in body(&replica, writer) }
    }

    /// Serves a write, such as Set or Delete. Unlike a read, a write needs its call id before it executes, and the
    /// memory to hold its response must also be checked beforehand.
    func execute(_ mutation: Mutation, at hashes: KeyHashes, of shard: Int, _ active: ActiveRequest) -> Refusal? {
        execute(mutation, of: shard, active) { replica, write, writer in
            replica.execute(mutation, at: hashes, as: write, now: active.now, writer: writer)
        }
    }

    /// Serves a write that `body` executes under the shard's lock.
    @inline(__always)
    func execute(
        _ mutation: Mutation,
        of shard: Int,
        _ active: ActiveRequest,
        _ body: (inout ShardReplica, Write, borrowing ResponseWriter) -> RequestDisposition
    ) -> Refusal? {
        var write = Write(mutation, owner: active.request.pointee.callOwner)
        let retainedRequestBytes = write.hasAssignedID ? active.request.pointee.content.approximateBytes : 0
        write.heldBytes = pending.pointee.bytes(of: shard, .write) + retainedRequestBytes
        write.uncommittedBytes = pending.pointee.loggedBytes
        let mayForward = write.view == View.Number.none || active.request.pointee.isRouted
        var call = Call(shard: shard, key: mutation.key, mayForward: mayForward, writeView: write.view)
        call.needsID = write.hasAssignedID
        return serve(call, active) { replica, writer, context in
            if write.hasAssignedID {
                write.call = pending.pointee.assignID(of: shard, .write, began: replica.newCallTime(now: active.now))
            }
            let appendedBytesBefore = replica.appendedBytes
            let disposition = body(&replica, write, writer)
            context.loggedBytes = replica.appendedBytes - appendedBytesBefore
            // A Run that has turned out to be a read waits in another queue, which has its own ids.
            if write.hasAssignedID, case .reply(let dependency) = disposition, dependency.need != .read {
                context.assignedID = write.call
            }
            return disposition
        }
    }

    /// The details that are stored with a pending response, in addition to the request.
    private struct ResponseContext {
        var key = UnsafeRawBufferPointer(start: nil, count: 0)
        var assignedID = CallID.none
        var loggedBytes = 0
    }

    @inline(__always)
    private func serve(
        _ call: Call,
        _ active: ActiveRequest,
        _ body: (inout ShardReplica, borrowing ResponseWriter, inout ResponseContext) -> RequestDisposition
    ) -> Refusal? {
        let start = channel.output(of: active).count
        var context = ResponseContext(key: call.key)
        var mustWait = false
        var refusalDependency: Dependency?
        let disposition = loop.withReplica(call.shard) { replica in
            let disposition = body(&replica, channel.writer(to: active), &context)
            if case .refuse(let refusal) = disposition, refusal.dependsOnRecords {
                refusalDependency = replica.dependencyOnAllRecords
            }
            if case .needsPrimary = disposition, let view = call.writeView {
                mustWait = takeovers.expectsTakeover(of: &replica, view: view)
            }
            guard case .reply(let dependency) = disposition else { return disposition }
            mustWait = replica.mustWait(for: dependency, notifying: loop.loopBit)
            if mustWait, call.needsID, context.assignedID.isNone, let need = dependency.need {
                let callTime = replica.newCallTime(now: active.now)
                context.assignedID = pending.pointee.assignID(of: call.shard, need, began: callTime)
            }
            return disposition
        }
        switch disposition {
        case .reply(let dependency):
            // The response is already in the output, and is sent unless `hold` removes it.
            guard mustWait else { return nil }
            return hold(from: start, until: dependency, context, active)
        case .refuse(let refusal):
            channel.output(of: active).truncate(to: start)
            return refuse(refusal, after: refusalDependency, of: call.shard, active)
        case .needsPrimary(let answerBytes):
            channel.output(of: active).truncate(to: start)
            if mustWait, let view = call.writeView {
                let isQueued = takeovers.add(active.request.pointee, view: view, of: call.shard, now: active.now)
                if isQueued { return nil }
            }
            guard call.mayForward else { return .wrongView(shard: call.shard) }
            return router.forward(active.request.pointee, of: call.shard, answerBytes: answerBytes, now: active.now)
        }
    }

    /// Handles a request that the replica has refused. A refusal that reveals something about the records has a
    /// `dependency`, and waits for the commit like any other response.
    @inline(never)
    private func refuse(_ refusal: Refusal, after dependency: Dependency?, of shard: Int, _ active: ActiveRequest)
        -> Refusal?
    {
        let request = active.request.pointee
        let shortage: Refusal? = retryableForm(of: refusal, in: shard, now: active.now)
        // A Lock that may wait does so in its queue, because it would lose its place in the forwarder (L1).
        if shortage != nil, request.method == .lock, let lock = try? LockRequest(decoding: request.payload),
            lock.waitMilliseconds > 0
        {
            return .awaitsMemory(shard: shard)
        }
        let refusal = shortage ?? refusal
        switch refusal {
        case .notReady, .awaitsMemory:
            // The forwarder retries a write on behalf of a caller that leaves routing to the node.
            guard request.isRouted, request.method.isWrite else { break }
            return router.forward(request, of: shard, now: active.now)
        default: break
        }
        guard let dependency else { return refusal }
        let start = channel.output(of: active).count
        router.refuse(refusal, active)
        finish(from: start, after: dependency, active)
        return nil
    }

    /// Returns nil unless the refusal is caused by a memory shortage that may be temporary (R13).
    private func retryableForm(of refusal: Refusal, in shard: Int, now: MonotonicTime) -> Refusal? {
        let isFullHere: Bool
        switch refusal {
        case .memoryFull: isFullHere = true
        case .replicaFull: isFullHere = !node.budget.hasRoomForRecords
        default: return nil
        }
        switch node.membership.read({ $0.memoryShortage(in: shard, isFullHere: isFullHere, now: now) }) {
        case .lasting: return nil
        case .untilRepaired: return .awaitsMemory(shard: shard)
        case .unconfirmed: return .notReady(shard: shard)
        }
    }

    // MARK: Pages

    /// Answers with a response that is too large to encode under the shard's lock.
    func send(_ response: some Message, after dependency: Dependency, _ active: ActiveRequest) {
        let start = channel.output(of: active).count
        channel.writer(to: active).write(response)
        finish(from: start, after: dependency, active)
    }

    /// Answers with a page that is written in steps.
    func begin(_ page: some ShardPage, _ active: ActiveRequest) -> LongReply {
        LongReply(page, to: active.request.pointee, on: channel) { active, start in
            self.finish(from: start, after: page.dependency, active)
        }
    }

    /// Like `begin`, but if `isIncomplete` holds after the last step, `postpone` gets the page and must answer.
    func begin(
        _ page: some ShardPage,
        _ active: ActiveRequest,
        postponeIf isIncomplete: @escaping () -> Bool,
        _ postpone: @escaping (EncodedPage, ActiveRequest) -> Void
    ) -> LongReply {
        LongReply(page, to: active.request.pointee, on: channel) { [self] active, start in
            guard isIncomplete() else { return finish(from: start, after: page.dependency, active) }
            let output = channel.output(of: active)
            let encoded = EncodedPage(frame: Array(output.bytes.dropFirst(start)))
            output.truncate(to: start)
            channel.lateBytes += encoded.byteCount
            postpone(encoded, active)
        }
    }

    /// Answers with a postponed page, to which it appends the fields of `rest`.
    func send(_ page: EncodedPage, followedBy rest: some Message, after dependency: Dependency, _ active: ActiveRequest)
    {
        let output = channel.output(of: active)
        let start = output.count
        page.frame.withUnsafeBytes { output.append($0) }
        rest.append(to: output)
        channel.frames.endFrame(active.id, from: start, in: output)
        finish(from: start, after: dependency, active)
    }

    /// Holds the frame that begins at `start` if it must wait. The caller does not hold the shard's lock.
    private func finish(from start: Int, after dependency: Dependency, _ active: ActiveRequest) {
        guard mustWait(for: dependency) else { return }
        if let refusal = hold(from: start, until: dependency, ResponseContext(), active) {
            router.refuse(refusal, active)
        }
    }

    private func mustWait(for dependency: Dependency) -> Bool {
        loop.withReplica(dependency.shard) { $0.mustWait(for: dependency, notifying: loop.loopBit) }
    }

    // MARK: Receipts and watches

    /// Answers a replicating client's copy of a write, once this replica has the primary's entry for it (S10).
    func serveReceipt(for mutation: Mutation, of shard: Int, _ active: ActiveRequest) {
        receipts.receive(mutation, of: shard, active)
    }

    /// Gates the changes that a watcher has read. If they are not committed yet, the gate wakes the watcher when the
    /// wait may be over, and the watcher then calls `recheck`.
    func admit(_ changes: [WatchResponse.Change], after dependency: Dependency, for watcher: Int) -> GatedChanges {
        guard mustWait(for: dependency) else { return GatedChanges(changes, awaited: nil) }
        loop.look(at: dependency.shard)
        watchers[dependency.shard, default: []].append((watcher, dependency))
        return GatedChanges(changes, awaited: dependency)
    }

    /// Releases held changes if they are committed. Returns false if they never will be, because their replica is gone.
    func recheck(_ changes: inout GatedChanges) -> Bool {
        guard let dependency = changes.awaited else { return true }
        let progress = loop.withReplica(dependency.shard) { $0.progress }
        if dependency.isMet(by: progress) { changes.awaited = nil }
        return dependency.replicaID == progress.replicaID
    }

    // MARK: Holding and releasing

    /// Removes the frame that begins at `start` from the output, and keeps it until its dependency is met.
    /// - Returns: a refusal if there is no memory for it.
    @inline(__always)
    private func hold(
        from start: Int,
        until dependency: Dependency,
        _ context: ResponseContext,
        _ active: ActiveRequest
    ) -> Refusal? {
        guard let need = dependency.need else { return nil }
        let request = active.request.pointee
        let output = channel.output(of: active)
        let frame = UnsafeRawBufferPointer(start: output.base + start, count: output.count - start)
        defer { output.truncate(to: start) }
        // A write has already checked the memory budget, and has notified the loop that replicates its entry.
        if need != .write {
            let bytes = frame.count + (context.assignedID.isNone ? 0 : request.payload.count)
            guard node.budget.admits(shardBytes: pending.pointee.bytes(of: dependency.shard, need) + bytes) else {
                return .overloaded
            }
            loop.look(at: dependency.shard)
        }
        let summary =
            request.method == .run ? SlowCallSummary(redisExecutor) : SlowCallSummary(request.method, key: context.key)
        let callDeadline = request.deadline(now: active.now, longestCall: longestCallMilliseconds)
        let response = PendingResponses.Held(
            version: dependency.version,
            replicaID: dependency.replicaID,
            call: request.call,
            caller: request.caller,
            heldAt: active.now,
            deadline: callDeadline.earlier(by: request.isRouted ? request.replyMilliseconds : 0),
            assignedID: context.assignedID,
            requestID: request.requestID,
            method: request.method.rawValue,
            redis: summary.redis,
            loggedBytes: context.loggedBytes
        )
        pending.pointee.hold(
            response,
            frame: frame,
            request: context.assignedID.isNone ? UnsafeRawBufferPointer(start: nil, count: 0) : request.payload,
            key: summary.key,
            of: dependency.shard,
            need
        )
        channel.lateCount += 1
        channel.lateBytes += frame.count
        return nil
    }

    /// Whether a response or a watcher waits for a commit of the shard.
    @inline(__always)
    func isHolding(for shard: Int) -> Bool {
        pending.pointee.isHolding(for: shard) || !watchers.isEmpty && watchers[shard] != nil
    }

    /// Sends the shard's responses whose versions `progress` has reached, and fails those that can no longer succeed.
    /// - Parameters:
    ///   - wake: called with the number of each watcher whose wait is over.
    ///   - observe: called for each of these responses.
    @inline(__always)
    func release(
        _ shard: Int,
        by progress: ReplicaProgress,
        now: MonotonicTime,
        stopwatch: StopwatchTime,
        wake: (Int) -> Void,
        observe: (PendingResponses.Released) -> Void
    ) {
        receipts.visit(shard, now: now)
        takeovers.visit(shard, now: now)
        if !watchers.isEmpty { releaseWatchers(of: shard, by: progress, wake) }
        guard pending.pointee.isHolding(for: shard) else { return }
        let nextDeadline = pending.pointee.release(shard, by: progress, now: now) { released, ending in
            observe(released)
            let response = released.held
            guard case .ready = ending else { return fail(released, of: shard, now: now) }
            channel.meter.endIfNative(
                response.call,
                frame: released.frame.baseAddress.unsafelyUnwrapped,
                now: stopwatch
            )
            sink.sendFromLoop(released.frame, to: response.call.connection)
        }
        deadlineCheckAt = min(deadlineCheckAt, nextDeadline)
    }

    private func releaseWatchers(of shard: Int, by progress: ReplicaProgress, _ wake: (Int) -> Void) {
        watchers[shard]?.removeAll { number, dependency in
            guard dependency.isMet(by: progress) || dependency.replicaID != progress.replicaID else { return false }
            wake(number)
            return true
        }
        if watchers[shard]?.isEmpty == true { watchers[shard] = nil }
    }

    /// Periodically schedules a visit to each shard that has waiting responses, receipts or writes.
    @inline(__always)
    func checkDeadlines(now: MonotonicTime) {
        guard now >= dueAt else { return }
        deadlineCheckAt = now + Self.deadlineCheckMilliseconds
        for shard in 1...node.shardCount where pending.pointee.isHolding(for: shard) { loop.look(at: shard) }
        for shard in receipts.shards + takeovers.shards { loop.look(at: shard) }
    }

    /// When `checkDeadlines` must be called next, or `.max` if nothing waits.
    var dueAt: MonotonicTime {
        pending.pointee.count > 0 || receipts.count > 0 || takeovers.count > 0 ? deadlineCheckAt : .max
    }

    /// Frees buffers that are no longer needed.
    func trim() { pending.pointee.trim() }

    @inline(never)
    private func fail(_ released: PendingResponses.Released, of shard: Int, now: MonotonicTime) {
        let response = released.held
        let request = released.request
        let method = Method(rawValue: response.method)
        let address = channel.address(of: response.call, requestID: response.requestID)
        let cause = node.directory.notReady(shard)
        guard method.isWrite else { return address.send(cause) }
        if response.assignedID.isNone {
            return address.send(.inDoubt(cause.message, mayRepeat: true, view: cause.view))
        }
        // S5: the caller cannot safely retry a write that had no id, so this node does.
        let origin = Forwarder.Origin(
            caller: response.caller,
            shard: shard,
            address: address,
            deadline: response.deadline,
            connection: router.lateLiveness(of: response.call.connection),
            bytes: request.count
        )
        let identity = ForwardedCall.Identity.node(response.assignedID)
        let call: ForwardedCall
        if method == .lock, var lock = try? LockRequest(decoding: request) {
            lock.ageMilliseconds += Int(now.milliseconds(since: response.heldAt))
            call = ForwardedCall(.init(request: lock, start: now), identity: identity, for: origin)
        } else {
            let host = loop.access.host(of: response.call.connection)
            call = ForwardedCall(method, request, identity: identity, clientHost: host, for: origin)
        }
        if method == .run, !node.ablations.contains(.keptReplies) { call.keptFrame = Array(released.frame) }
        call.isInDoubt = true
        node.forwarder.forward(call)
    }
}

/// A postponed page, which only the `CommitGate` can send.
struct EncodedPage {
    fileprivate let frame: [UInt8]

    var byteCount: Int { frame.count }
}

/// Changes for a watcher, which cannot be read before the `CommitGate` has released them.
struct GatedChanges {
    private let changes: [WatchResponse.Change]
    fileprivate var awaited: Dependency?

    fileprivate init(_ changes: [WatchResponse.Change], awaited: Dependency?) {
        self.changes = changes
        self.awaited = awaited
    }

    /// The changes in another node's response, which have passed that node's gate.
    init(relayed response: WatchResponse) { self.init(response.changes, awaited: nil) }

    var isEmpty: Bool { changes.isEmpty }
    var isHeld: Bool { awaited != nil }

    var released: [WatchResponse.Change] {
        precondition(!isHeld, "S4: a watcher gets only committed changes")
        return changes
    }
}
