import KVServing
import KVCore
import KVMembership
import KVWire

/// Keeps track of one event loop's late answers: the responses that are not ready by the end of their batch.
///
/// A response is either encoded at once and held until its version is committed (rule S4 of
/// docs/replication.md), or produced later and sent to a `ReplyAddress`.
final class Responder {
    /// The timeout of a request that specifies none, in milliseconds.
    private static var defaultTimeout: UInt64 { 5000 }

    /// How often held answers are checked for expired deadlines, in milliseconds.
    private static var deadlineCheckPeriod: UInt64 { 100 }

    /// Delivers late answers to the loop's connections.
    let answers: any LateAnswers
    let meter: RequestMeter
    /// The number of requests so far whose answer was deferred.
    @exclusivity(unchecked) private(set) var lateCount = 0
    /// The expected size of the answers deferred since `resetLateBytes`. It counts as their connection's memory.
    @exclusivity(unchecked) private(set) var lateBytes = 0
    /// When the current batch started, or `.zero` if its latency is not sampled.
    @exclusivity(unchecked) private(set) var batchStart = StopwatchTime.zero

    private let node: Node
    private let longestCall: UInt64
    private let held = UnsafeMutablePointer<HeldAnswers>.allocate(capacity: 1)
    @exclusivity(unchecked) private var deadlineCheckAt = MonotonicTime.zero

    /// - Parameter client: a random number for the ids that `assignID` makes.
    init(_ node: Node, answers: any LateAnswers, client: UInt64) {
        self.node = node
        self.answers = answers
        longestCall = node.times.longestCall
        meter = node.info.makeMeter { [environment = node.environment] in environment.stopwatch }
        held.initialize(to: HeldAnswers(shardCount: node.shardCount, client: client, budget: node.budget))
    }

    deinit { held.deinitialize(count: 1).deallocate() }

    @inline(__always)
    func startTiming() { batchStart = meter.beginBatch() }

    /// Excludes the following answers from the latency metrics.
    func stopTiming() { batchStart = .zero }

    func resetLateBytes() { lateBytes = 0 }

    func expectLate(bytes: Int) { lateBytes += bytes }

    /// Defers the answer to a request, and returns where to send it. Call it at most once for each request.
    func address(of request: NodeRequest) -> ReplyAddress {
        lateCount += 1
        var address = ReplyAddress(answers: answers, connection: request.connection, requestID: request.requestID)
        address.observer = (meter, request.method, batchStart)
        return address
    }

    /// The time at which the request's caller stops waiting.
    @inline(__always)
    func deadline(of request: NodeRequest, now: MonotonicTime) -> MonotonicTime {
        let timeout = UInt64(request.timeoutMilliseconds)
        return now + (timeout == 0 ? Self.defaultTimeout : min(timeout, longestCall))
    }

    // MARK: Held answers

    @inline(__always)
    func isHolding(for shard: Int) -> Bool { held.pointee.isHolding(for: shard) }

    @inline(__always)
    func heldBytes(of shard: Int, _ need: Hold.Need) -> Int { held.pointee.bytes(of: shard, need) }

    /// The size of the entries whose answers are held.
    var loggedBytes: Int { held.pointee.loggedBytes }

    /// Makes an id for a call that came without one, so that this node can retry it safely (S5).
    @inline(__always)
    func assignID(of shard: Int, _ need: Hold.Need, began: UInt64) -> CallID {
        var call = held.pointee.assignID(of: shard, need, began: began)
        call.owner = .nodes
        return call
    }

    /// Removes the response that begins at `start` from `output`, and keeps it until `hold` is over.
    @inline(__always)
    func hold(
        _ request: NodeRequest,
        key: UnsafeRawBufferPointer = .init(start: nil, count: 0),
        from start: Int,
        in output: OutputBuffer,
        until hold: Hold,
        named: CallID = .none,
        loggedBytes: Int = 0,
        now: MonotonicTime
    ) {
        let answer = HeldAnswers.Held(
            version: hold.version,
            replicaID: hold.replicaID,
            connection: request.connection,
            caller: request.caller,
            heldAt: now,
            deadline: deadline(of: request, now: now),
            start: batchStart,
            assignedID: named,
            requestID: request.requestID,
            method: request.method.rawValue,
            loggedBytes: loggedBytes
        )
        let frame = UnsafeRawBufferPointer(start: output.base + start, count: output.count - start)
        held.pointee.hold(answer, frame: frame, request: request.payload, key: key, of: hold.shard, hold.need)
        lateCount += 1
        lateBytes += frame.count
        output.truncate(to: start)
    }

    /// Sends the shard's held answers whose versions `progress` has reached, and fails those that can no longer
    /// succeed.
    /// - Parameter observe: called for each of these answers.
    @inline(__always)
    func release(
        _ shard: Int,
        by progress: ReplicaProgress,
        now: MonotonicTime,
        observe: (HeldAnswers.Released) -> Void
    ) {
        held.pointee.release(shard, by: progress, now: now) { released, outcome in
            observe(released)
            let answer = released.held
            guard case .ready = outcome else { return fail(answer, of: shard, released.request, now: now) }
            if answer.start != .zero { meter.time(Method(rawValue: answer.method), since: answer.start) }
            answers.sendFromLoop(released.frame, to: answer.connection)
        }
    }

    /// When the deadlines of held answers must be checked next, or `.max` if none is held.
    var dueAt: MonotonicTime { held.pointee.count > 0 ? deadlineCheckAt : .max }

    /// Once in each `deadlineCheckPeriod`, appends all shards that have held answers.
    @inline(__always)
    func addShardsForDeadlineCheck(to shards: inout [Int], now: MonotonicTime) {
        guard now >= deadlineCheckAt else { return }
        deadlineCheckAt = now + Self.deadlineCheckPeriod
        if held.pointee.count > 0 { addHoldingShards(to: &shards) }
    }

    @inline(never)
    private func addHoldingShards(to shards: inout [Int]) {
        for shard in 1...node.shardCount where isHolding(for: shard) { shards.append(shard) }
    }

    /// Frees buffers that are no longer needed.
    func trim() { held.pointee.trim() }

    @inline(never)
    private func fail(
        _ answer: HeldAnswers.Held,
        of shard: Int,
        _ request: UnsafeRawBufferPointer,
        now: MonotonicTime
    ) {
        let method = Method(rawValue: answer.method)
        var address = ReplyAddress(answers: answers, connection: answer.connection, requestID: answer.requestID)
        address.observer = (meter, method, answer.start)
        let cause = node.directory.notReady(shard)
        guard let writeType = method.writeRequest else { return address.send(cause) }
        if answer.assignedID.isNone { return address.send(.inDoubt(cause.message, mayRepeat: true, view: cause.view)) }
        // S5: the caller cannot safely retry a write that had no id, so this node does.
        let origin = Forwarder.Origin(
            caller: answer.caller,
            shard: shard,
            address: address,
            deadline: answer.deadline,
            connection: nil,
            bytes: request.count
        )
        if let write = try? writeType.init(decoding: request) {
            node.forwarder.write(write, repeating: answer.assignedID, for: origin)
        } else {
            address.send(.inDoubt(cause.message, mayRepeat: false, view: cause.view))
        }
    }
}
