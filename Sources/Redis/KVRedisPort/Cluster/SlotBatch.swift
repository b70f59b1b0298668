internal import KVMetadata
internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// The front of a Cluster client's pipeline in a sharded database. Each hash slot gets a Run of its own, and these are
/// under way together, so that they share a flush. The commands of one slot keep their order, and so do all replies.
///
/// Its calls keep the connection busy, as those of one command would, until all its commands are answered.
final class SlotBatch {
    /// A command or a transaction.
    private final class Step {
        let batch: TransactionBatch
        /// The node's replies, which wait here for those of earlier steps.
        var outcome: Result<[UInt8], ErrorReply>?

        init(_ batch: TransactionBatch) { self.batch = batch }

        var commandCount: Int { batch.steps[0].count }
    }

    /// The steps of one slot. At most one Run of it is under way.
    private final class Slot {
        let partition: Int
        /// The indices of its steps that have no outcome yet.
        var waiting: ArraySlice<Int> = []
        /// Whether the node has refused several steps together, so that each is sent alone.
        var isIsolated = false

        init(partition: Int) { self.partition = partition }
    }

    /// Other nodes may send the replies of all slots at once, so this bounds their memory.
    private static var maxSlots: Int { 64 }

    private let client: Client
    private var steps: [Step] = []
    /// The slots that have waiting steps, and no Run under way.
    private var ready: [Slot] = []
    private var answeredCount = 0
    /// Whether a Run has met an outage. No further one is then sent: it may be too old as well, or overtake that one.
    private var hasMetOutage = false

    /// Returns nil unless the queue begins with several steps.
    init?(_ client: Client, maxBytes: Int) {
        self.client = client
        var slots: [Int: Slot] = [:]
        var offset = 0
        var commandsLeft = Pipeline.maxCommands
        var bytesLeft = maxBytes
        while slots.count < Self.maxSlots,
            let batch = TransactionBatch(stepAt: offset, of: client, maxBytes: bytesLeft),
            let partition = batch.partition, batch.steps[0].count <= commandsLeft
        {
            let slot = slots[partition] ?? Slot(partition: partition)
            if slots.updateValue(slot, forKey: partition) == nil { ready.append(slot) }
            slot.waiting.append(steps.count)
            steps.append(Step(batch))
            offset += batch.steps[0].bytes
            commandsLeft -= batch.steps[0].count
            bytesLeft -= batch.commands.count
        }
        guard steps.count > 1 else { return nil }
        client.collectedBytes = maxBytes - bytesLeft
    }

    /// Sends one Run, and the next when the node has taken that. The replies of local reads are counted by then.
    func sendNext() {
        // With many replies held back, only the step that they wait for goes on.
        let isFull = client.collectedBytes > client.limit.bytes
        guard let index = ready.firstIndex(where: { !isFull || $0.waiting.first == answeredCount }) else { return }
        let slot = ready.remove(at: index)
        let sent = slot.waiting.prefix(isFull || slot.isIsolated ? 1 : .max).map { steps[$0] }
        var request = RunRequest(database: client.database, commands: sent.flatMap(\.batch.commands))
        request.partition = slot.partition
        request.resp3 = client.resp3
        request.atomic = true
        request.readOnly = !sent.contains { $0.batch.writes }
        request.transactionSizes = sent.count == 1 ? [] : sent.map { .init($0.commandCount) }
        client.calls.send(request) { [self] in complete(sent, of: slot, with: $0) }
        if !ready.isEmpty { client.calls.continueInTurn(sendNext) }
    }

    private func complete(_ sent: [Step], of slot: Slot, with result: Result<MutationResponse, RPCError>) {
        switch result {
        case .success(let response): distribute(response, among: sent)
        case .failure(let error):
            let isOutage = ErrorReply(error, mayHaveWritten: true).isOutage
            hasMetOutage = hasMetOutage || isOutage
            if isOutage || sent.count == 1 {
                for step in sent { step.outcome = .failure(ErrorReply(error, mayHaveWritten: step.batch.writes)) }
            } else {
                slot.isIsolated = true
            }
        }
        slot.waiting.removeFirst(sent.count { $0.outcome != nil })
        if !slot.waiting.isEmpty { ready.append(slot) }
        if hasMetOutage {
            for index in ready.flatMap(\.waiting) { steps[index].outcome = .failure(.notExecuted) }
            ready = []
        }
        answerInOrder()
        if !ready.isEmpty { client.calls.continueInTurn(sendNext) }
    }

    /// Gives the executed steps their replies. The node may have ended the Run before its last steps.
    private func distribute(_ response: MutationResponse, among sent: [Step]) {
        var executed = sent.reduce(0) { $0 + $1.commandCount } - Int(response.counter)
        response.value.withUnsafeBytes { bytes in
            var reader = ReplyReader(bytes)
            for step in sent {
                executed -= step.commandCount
                guard executed >= 0 else { return }
                var replies: [UInt8] = []
                for _ in 0..<step.commandCount { replies += reader.skip() ?? ErrorReply.malformedReply }
                client.collectedBytes += replies.count
                step.outcome = .success(replies)
            }
        }
    }

    private func answerInOrder() {
        while answeredCount < steps.count, case let step = steps[answeredCount], let outcome = step.outcome.take() {
            switch outcome {
            case .success(let replies):
                replies.withUnsafeBytes { step.batch.complete(with: $0, remaining: 0) }
                client.collectedBytes -= replies.count
            case .failure(let reply): step.batch.fail(with: reply)
            }
            answeredCount += 1
        }
        if answeredCount < steps.count { steps[answeredCount].batch.makeCurrent() }
    }
}
