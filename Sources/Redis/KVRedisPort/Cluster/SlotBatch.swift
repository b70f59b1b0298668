internal import KVMetadata
internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// The front of a Cluster client's pipeline in a sharded database. Each hash slot gets a Run of its own, and these are
/// under way together, so that they share a flush. The commands of one slot keep their order, and so do all replies.
///
/// Its commands stay in the connection's queue until they are answered.
final class SlotBatch: SlotRuns {
    /// A command or a transaction.
    private struct Step {
        /// Its first command.
        let info: CommandInfo
        /// Its place in the queue, as it was when the batch began.
        let offset: Int
        let bytes: Int
        let commandCount: Int
        let writes: Bool
        /// Whether it is a transaction or a script, which the node cannot get as it has arrived.
        let isRewritten: Bool
        let mayReturnValues: Bool
    }

    /// The steps of one hash slot.
    private struct Slot {
        /// How many of them its last Run has.
        var sentCount = 0
        /// Whether the node has refused several together, so that each is sent alone.
        var isIsolated = false
        var mayReturnValues = false
    }

    /// Other nodes may send the values of all Runs at once, so this bounds their memory.
    private static var maxValueRunsUnderWay: Int { 64 }

    private let client: Client
    private let request = LocalRun(capacity: 64)
    private var steps: [Step] = []
    /// The steps that are rewritten, and the outcomes that wait for those of earlier steps, by the steps' indices.
    private var rewritten: [Int: TransactionBatch] = [:]
    private var outcomes: [Result<[UInt8], ErrorReply>?] = []
    /// The steps that have no outcome yet.
    private var waiting = SlotGroups(expectedCount: Pipeline.maxCommands)
    private var slots: [Slot] = []
    /// The slots that have waiting steps, and no Run under way.
    private var ready: ArraySlice<Int> = []
    /// The Runs under way that may return values.
    private var valueRunCount = 0
    private var answeredCount = 0
    /// Whether a Run has met an outage. No further one is then sent: it may be too old as well, or overtake that one.
    private var hasMetOutage = false

    /// Returns nil unless the queue begins with several steps.
    init?(_ client: Client, maxBytes: Int) {
        self.client = client
        var offset = 0
        var commandsLeft = Pipeline.maxCommands
        var bytesLeft = maxBytes
        while let (step, partition, batch) = step(at: offset, maxBytes: bytesLeft), step.commandCount <= commandsLeft {
            if let batch { rewritten[steps.count] = batch }
            waiting.add(to: partition)
            steps.append(step)
            offset += step.bytes
            commandsLeft -= step.commandCount
            bytesLeft -= batch?.commands.count ?? step.bytes
        }
        guard steps.count > 1 else { return nil }
        slots = Array(repeating: Slot(), count: waiting.count)
        for slot in slots.indices {
            waiting.forEach(of: slot) { if steps[$0].mayReturnValues { slots[slot].mayReturnValues = true } }
        }
        ready = ArraySlice(0..<waiting.count)
        client.collectedBytes = maxBytes - bytesLeft
    }

    /// Returns nil unless the step at a byte offset of the queue can be a part of the batch.
    @inline(__always)
    private func step(at offset: Int, maxBytes: Int) -> (Step, partition: Int, rewritten: TransactionBatch?)? {
        guard let (arguments, length) = client.queue.command(at: offset),
            let info = CommandTable.find(name: arguments[0])
        else { return nil }
        if info.session == .multi || info.group == .scripts {
            guard let batch = TransactionBatch(stepAt: offset, of: client, maxBytes: maxBytes),
                let partition = batch.partition
            else { return nil }
            let own = batch.steps[0]
            let step = Step(
                info: info,
                offset: offset,
                bytes: own.bytes,
                commandCount: own.count,
                writes: own.writes,
                isRewritten: true,
                mayReturnValues: true
            )
            return (step, partition, batch)
        }
        guard length <= maxBytes, info.accepts(argumentCount: arguments.count),
            let partition = Pipeline.partition(of: info, arguments, in: client.database, isSharded: true),
            client.redirector?.allows(info, arguments, in: .single) != false
        else { return nil }
        let step = Step(
            info: info,
            offset: offset,
            bytes: length,
            commandCount: 1,
            writes: info.writes,
            isRewritten: false,
            mayReturnValues: !info.writes || !Self.hasShortReply(arguments)
        )
        return (step, partition, nil)
    }

    /// Whether the command is one of the usual writes that reply with a status or a number.
    private static func hasShortReply(_ arguments: Arguments) -> Bool {
        switch arguments[0] {
        case "set": return !arguments.dropFirst(3).contains { $0.spells("get") }
        case "setex", "psetex", "setnx", "del", "unlink", "expire", "pexpire", "incr", "incrby", "decr", "decrby":
            return true
        case "hset", "hdel", "hincrby", "sadd", "srem", "zadd", "zrem", "lpush", "rpush": return true
        default: return false
        }
    }

    // MARK: Sending

    /// With many replies held back, only the step that they wait for goes on.
    private var isFull: Bool { client.collectedBytes > client.limit.bytes }

    /// The index in `ready` of the slot whose Run is the next.
    private var nextIndex: Int? {
        guard valueRunCount < Self.maxValueRunsUnderWay, !ready.isEmpty else { return nil }
        return isFull ? ready.firstIndex { waiting.first(of: $0) == answeredCount } : ready.startIndex
    }

    var hasReady: Bool { nextIndex != nil }

    func prepare() -> (run: LocalRun, group: Int)? {
        guard let index = nextIndex, case let slot = ready[index], let first = waiting.first(of: slot) else {
            return nil
        }
        let isAlone = !waiting.hasSeveral(in: slot) || slots[slot].isIsolated || isFull
        if isAlone, case let step = steps[first], !step.isRewritten {
            beginRun(of: slot, stepCount: 1, writes: step.writes)
            request.borrow(queued(step))
            request.makeAtomic()
        } else {
            var sent: [Int] = []
            waiting.forEach(of: slot) { if sent.isEmpty || !isAlone { sent.append($0) } }
            var commands: [UInt8] = []
            for index in sent {
                if let batch = rewritten[index] { commands += batch.commands } else { commands += queued(steps[index]) }
            }
            beginRun(of: slot, stepCount: sent.count, writes: sent.contains { steps[$0].writes })
            request.copy(commands, transactionSizes: isAlone ? [] : sent.map { UInt32(steps[$0].commandCount) })
        }
        return (request, slot)
    }

    private func beginRun(of slot: Int, stepCount: Int, writes: Bool) {
        slots[slot].sentCount = stepCount
        let partition = waiting.partition(of: slot)
        request.end()
        request.begin(database: client.database, partition: partition, resp3: client.resp3, readOnly: !writes)
    }

    private func queued(_ step: Step) -> Bytes {
        let start = step.offset - steps[answeredCount].offset
        return client.queue.bytes.part(start..<start + step.bytes)
    }

    func markTaken() {
        guard let index = nextIndex else { preconditionFailure("the node takes only a Run that was prepared") }
        let slot = index == ready.startIndex ? ready.removeFirst() : ready.remove(at: index)
        if slots[slot].mayReturnValues { valueRunCount += 1 }
        request.end()
    }

    // MARK: Responses

    /// Gives the executed steps their replies. The node may have ended the Run before its last steps.
    func complete(_ slot: Int, with replies: RunReplies) {
        var executed = -replies.unexecutedCount
        var sentLeft = slots[slot].sentCount
        waiting.forEach(of: slot) { index in
            if sentLeft > 0 { executed += steps[index].commandCount }
            sentLeft -= 1
        }
        var reader = ReplyReader(replies.bytes)
        while let index = waiting.first(of: slot), case let count = steps[index].commandCount, count <= executed {
            executed -= count
            _ = waiting.popFirst(of: slot)
            let start = reader.offset
            let isWhole = (0..<count).allSatisfy { _ in reader.skip() != nil }
            settle(index, with: isWhole ? replies.bytes.part(start..<reader.offset) : ErrorReply.malformedReply)
        }
        endRun(of: slot)
    }

    func fail(_ slot: Int, with error: RPCError) {
        let isOutage = ErrorReply(error, mayHaveWritten: true).isOutage
        hasMetOutage = hasMetOutage || isOutage
        if isOutage || slots[slot].sentCount == 1 {
            for _ in 0..<slots[slot].sentCount {
                guard let index = waiting.popFirst(of: slot) else { break }
                hold(.failure(ErrorReply(error, mayHaveWritten: steps[index].writes)), for: index)
            }
        } else {
            slots[slot].isIsolated = true
        }
        endRun(of: slot)
    }

    private func endRun(of slot: Int) {
        if slots[slot].mayReturnValues { valueRunCount -= 1 }
        if waiting.first(of: slot) != nil { ready.append(slot) }
        while hasMetOutage, let slot = ready.popFirst() {
            while let index = waiting.popFirst(of: slot) { hold(.failure(.notExecuted), for: index) }
        }
        while answeredCount < outcomes.count, let outcome = outcomes[answeredCount].take() {
            switch outcome {
            case .success(let replies):
                replies.withUnsafeBytes(answerNext)
                client.collectedBytes -= replies.count
            case .failure(let reply): answerNext(with: reply)
            }
        }
        guard answeredCount == steps.count else {
            return client.begin(steps[answeredCount].info, length: steps[answeredCount].bytes)
        }
        client.slotRuns = nil
    }

    /// Answers a step, or holds its replies if earlier steps have no answer yet.
    private func settle(_ index: Int, with replies: Bytes) {
        if index == answeredCount { return answerNext(with: replies) }
        client.collectedBytes += replies.count
        hold(.success(Array(replies)), for: index)
    }

    private func hold(_ outcome: Result<[UInt8], ErrorReply>, for index: Int) {
        if outcomes.isEmpty { outcomes = Array(repeating: nil, count: steps.count) }
        outcomes[index] = outcome
    }

    private func answerNext(with replies: Bytes) {
        answerNext(command: { client.relay(replies) }, rewritten: { $0.complete(with: replies, remaining: 0) })
    }

    private func answerNext(with error: ErrorReply) {
        answerNext(command: { client.fail(error) }, rewritten: { $0.fail(with: error) })
    }

    /// Answers the queue's first step with one of the two functions, and removes it.
    @inline(__always)
    private func answerNext(command reply: () -> Void, rewritten answer: (TransactionBatch) -> Void) {
        defer { answeredCount += 1 }
        let step = steps[answeredCount]
        if step.isRewritten, let batch = rewritten[answeredCount] { return answer(batch) }
        client.begin(step.info, length: step.bytes)
        reply()
        client.meter.end()
        client.queue.removeFirst(bytes: step.bytes)
    }
}
