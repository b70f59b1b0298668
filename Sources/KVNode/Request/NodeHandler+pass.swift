package import KVCore
import KVDiskLog
import KVWire

/// Holds answers. At the end of each pass of the event loop, releases the committed ones and sends the streams.
extension NodeHandler {
    /// How often held answers are looked through for callers that have stopped waiting, in milliseconds.
    private static var deadlineCheckPeriod: UInt64 { 100 }

    /// Runs `body` under a shard's lock.
    @inline(__always)
    func withStream<Result>(_ shard: Int, _ body: (inout ShardStream) -> Result) -> Result {
        let (result, loops) = table.withStream(shard, body)
        if loops & loopBit != 0 { look(at: shard) }
        // From the 65th on, loops share their bits.
        if loops & ~loopBit != 0 || loops != 0 && node.inboxes.hasSharedBits {
            node.inboxes.tell(loops, of: shard, except: index)
        }
        return result
    }

    /// Has this loop look at a shard before its pass ends.
    func look(at shard: Int) { dueShards.append(shard) }

    /// Takes a RESPONSE back from the end of `output`, and holds it (S4). The caller has set `LoopSignals.waiting`.
    @inline(__always)
    func hold(
        _ request: RequestFrame,
        key: UnsafeRawBufferPointer = .init(start: nil, count: 0),
        from start: Int,
        in output: OutputBuffer,
        of shard: Int,
        _ generation: UInt64,
        until version: Version,
        _ need: HeldAnswers.Need,
        named: CallID = .none,
        now: MonotonicTime
    ) {
        let answer = HeldAnswers.Held(
            version: version,
            generation: generation,
            connection: request.connection,
            heldAt: now,
            deadline: deadline(of: request, now: now),
            start: batchStart,
            namedCall: named,
            requestID: request.requestID,
            method: request.method.rawValue
        )
        let frame = UnsafeRawBufferPointer(start: output.base + start, count: output.count - start)
        held.pointee.hold(answer, frame: frame, request: request.payload, key: key, of: shard, need)
        lateCount += 1
        lateBytes += frame.count
        output.truncate(to: start)
    }

    package func endPass(now: MonotonicTime) -> Int {
        room?.run(now: now)
        inbox.take(into: &dueShards)
        if now >= deadlineCheckAt { findHeldAnswers(now: now) }
        // A visit may add a shard.
        var next = 0
        while next < dueShards.count {
            visit(dueShards[next], now: now)
            next += 1
        }
        dueShards.removeAll(keepingCapacity: true)
        observer.loopWaitMilliseconds = 0
        commitQuestions?.send()
        if let log = node.log, log.records.isBusy, log.records.state == .healthy { log.flushSoon() }
        var dueAt = min(sender?.send(now: now) ?? .max, held.pointee.count > 0 ? deadlineCheckAt : .max)
        if let room { dueAt = min(dueAt, room.dueAt) }
        if !dueShards.isEmpty { return 0 }
        return dueAt == .max ? .max : Int(dueAt.milliseconds(since: now))
    }

    @inline(never)
    private func findHeldAnswers(now: MonotonicTime) {
        deadlineCheckAt = now + Self.deadlineCheckPeriod
        guard held.pointee.count > 0 else { return }
        for shard in 1...table.shardCount where held.pointee.isHolding(for: shard) { look(at: shard) }
    }

    private func visit(_ shard: Int, now: MonotonicTime) {
        let isHolding = held.pointee.isHolding(for: shard)
        let isWatched = room?.isHolding(for: shard) ?? false
        let progress = withStream(shard) { stream in
            stream.loops.noteLook(by: loopBit)
            if isHolding || isWatched { stream.loops.waiting |= loopBit }
            if isWatched || held.pointee.bytes(of: shard, .commit) > 0 { commitQuestions?.ask(for: &stream) }
            sender?.collect(from: &stream, now: now)
            return stream.progress
        }
        if isWatched { room?.release(shard, by: progress) }
        guard isHolding else { return }
        held.pointee.release(shard, by: progress, now: now) { released, outcome in
            observer.note(released, of: shard, now: now)
            let answer = released.held
            guard case .ready = outcome else { return fail(answer, outcome, of: shard, released.request, now: now) }
            if answer.start != .zero { meter.time(Method(rawValue: answer.method), since: answer.start) }
            answers.sendFromLoop(released.frame, to: answer.connection)
        }
    }

    @inline(never)
    private func fail(
        _ answer: HeldAnswers.Held,
        _ outcome: HeldAnswers.Outcome,
        of shard: Int,
        _ request: UnsafeRawBufferPointer,
        now: MonotonicTime
    ) {
        let method = Method(rawValue: answer.method)
        var address = ReplyAddress(answers: answers, connection: answer.connection, requestID: answer.requestID)
        address.observer = (meter, method, answer.start)
        if outcome == .notDurable { return address.send(.notDurable) }
        let cause = node.directory.notReady(shard)
        if method == .get || method == .getShardContents || method == .scan { return address.send(cause) }
        if answer.namedCall.isNone { return address.send(.inDoubt(cause.message, mayRepeat: true, view: cause.view)) }
        // S5: its caller cannot repeat a write that has no id, so this node does.
        let caller = Forwarder.Caller(
            shard: shard,
            address: address,
            deadline: answer.deadline,
            connection: nil,
            bytes: request.count
        )
        if let write = try? method.writeRequest?.init(decoding: request) {
            node.forwarder.write(write, repeating: answer.namedCall, for: caller)
        } else {
            address.send(.inDoubt(cause.message, mayRepeat: false, view: cause.view))
        }
    }
}
