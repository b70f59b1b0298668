internal import KVRedisCommands
internal import KVWire

/// The front of a pipeline with whole transactions, as one atomic Run, so that they share one commit and one flush.
///
/// The node gets only the data commands, and the places at which it may end the Run. The port adds the replies to MULTI
/// and SELECT. If one transaction exceeds a limit, the node refuses the whole Run, and `Pipeline` sends each alone.
///
/// Scripts of a sharded database come this way too, because their commands must be rewritten.
struct TransactionBatch {
    /// A part of the pipeline that is answered as a whole.
    struct Step {
        enum Kind {
            case command
            /// MULTI, its commands and EXEC.
            case transaction
            /// A SELECT of the database that is selected already. Some libraries send one before each command.
            case select
        }

        let kind: Kind
        /// Its length in the connection's queue.
        var bytes = 0
        /// The number of commands that the node executes.
        var count = 0
        var writes = false
        /// 1 if a transaction begins with such a SELECT, as those in a replication stream do; otherwise 0.
        var selectCount = 0
    }

    private let client: Client
    private let isSharded: Bool
    private let allowsTransactions: Bool
    private(set) var steps: [Step] = []
    /// The commands that the node executes.
    private(set) var commands: [UInt8] = []
    /// All commands of the steps, including those that the port answers.
    private var infos: [CommandInfo] = []
    private var commandCount = 0
    private(set) var partition: Int?

    /// Takes as many steps from the front of the client's queue as fit into one Run.
    /// - Parameter allowsTransactions: false if the next EXEC depends on watched keys.
    /// - Returns: nil if the Run would have no transaction, and at most one command.
    init?(_ client: Client, allowsTransactions: Bool, maxBytes: Int) {
        self.client = client
        self.allowsTransactions = allowsTransactions
        isSharded = client.port.layouts.isSharded(client.database)
        commands.reserveCapacity(min(client.queue.count, maxBytes))
        infos.reserveCapacity(8)
        var offset = 0
        var usedBytes = 0
        while steps.count < 2 * Pipeline.maxCommands, let step = takeStep(at: offset, maxBytes: maxBytes) {
            steps.append(step)
            offset += step.bytes
            usedBytes = commands.count
        }
        commands.removeLast(commands.count - usedBytes)
        guard executedCount > 1 || steps.contains(where: { $0.kind == .transaction }) else { return nil }
    }

    /// Takes the one step at a byte offset of the queue, for a `SlotBatch`.
    init?(stepAt offset: Int, of client: Client, maxBytes: Int) {
        self.client = client
        allowsTransactions = true
        isSharded = true
        guard let step = takeStep(at: offset, maxBytes: maxBytes) else { return nil }
        steps = [step]
    }

    /// The number of steps that the node executes.
    var executedCount: Int { steps.count { $0.count > 0 } }
    var writes: Bool { steps.contains(where: \.writes) }
    /// It is empty for a lone transaction, whose Run is that of the slow path.
    var transactionSizes: [UInt32] { executedCount == 1 ? [] : steps.filter { $0.count > 0 }.map { UInt32($0.count) } }

    // MARK: Collecting

    private mutating func takeStep(at offset: Int, maxBytes: Int) -> Step? {
        guard let first = takeCommand(at: offset) else { return nil }
        switch first.info.session {
        case .select:
            return selectsSameDatabase(first) ? Step(kind: .select, bytes: first.length) : nil
        case .multi:
            var step = Step(kind: .transaction, bytes: first.length)
            while allowsTransactions, let next = takeCommand(at: offset + step.bytes) {
                if next.info.session == .exec {
                    step.bytes += next.length
                    return step.count > 0 ? step : nil
                }
                if step.count == 0, step.selectCount == 0, selectsSameDatabase(next) {
                    step.bytes += next.length
                    step.selectCount = 1
                    continue
                }
                guard next.info.isAllowedInMulti, add(next, to: &step, maxBytes: maxBytes) else { break }
            }
            return nil
        default:
            var step = Step(kind: .command)
            return add(first, to: &step, maxBytes: maxBytes) ? step : nil
        }
    }

    /// A command in the queue. It is valid until the next one is parsed.
    private struct Queued {
        let info: CommandInfo
        let arguments: Arguments
        let offset: Int
        let length: Int
    }

    /// Returns nil unless the command has arrived, is known, and has a valid number of arguments.
    private mutating func takeCommand(at offset: Int) -> Queued? {
        guard let (arguments, length) = client.queue.command(at: offset),
            let info = CommandTable.find(name: arguments[0]), info.accepts(argumentCount: arguments.count)
        else { return nil }
        infos.append(info)
        return Queued(info: info, arguments: arguments, offset: offset, length: length)
    }

    private func selectsSameDatabase(_ command: Queued) -> Bool {
        command.info.session == .select && command.arguments[1].integer == client.database
    }

    /// Adds a data command to the Run, or returns false if it cannot be part of it.
    private mutating func add(_ command: Queued, to step: inout Step, maxBytes: Int) -> Bool {
        guard commandCount < Pipeline.maxCommands, commands.count + command.length <= maxBytes,
            let own = Pipeline.partition(
                of: command.info,
                command.arguments,
                in: client.database,
                isSharded: isSharded
            ),
            own == partition ?? own
        else { return false }
        let scope: Redirector.Scope =
            step.kind == .command ? .single : step.count == 0 ? .startOfTransaction : .restOfTransaction
        if client.redirector?.allows(command.info, command.arguments, in: scope) == false { return false }
        if isSharded, command.info.group == .scripts, Slots(of: command.info, command.arguments) != .none {
            let script = Command(command.info, command.arguments)
            guard let resolved = client.port.scripts.resolve(script, in: client.database, now: client.port.host.now),
                commands.count + resolved.heldBytes <= maxBytes
            else { return false }
            commands += Command.encode(resolved.words)
        } else {
            commands += client.queue.bytes.part(command.offset..<command.offset + command.length)
        }
        partition = own
        commandCount += 1
        step.bytes += command.length
        step.count += 1
        step.writes = step.writes || command.info.writes
        return true
    }

    // MARK: Replying

    /// Answers the steps that the node has executed, and removes them from the queue.
    /// - Parameter remaining: the number of commands at the end that did not run.
    func complete(with replies: Bytes, remaining: Int) {
        var executed = steps.reduce(0) { $0 + $1.count } - remaining
        var reader = ReplyReader(replies)
        var infos = infos.makeIterator()
        for step in steps {
            executed -= step.count
            guard executed >= 0 else { return }
            answer(step, &infos) {
                if step.kind == .transaction { client.reply.array(step.selectCount + step.count) }
                for _ in 0..<step.selectCount { client.reply.ok() }
                for _ in 0..<step.count { client.relay(reader.skip() ?? ErrorReply.malformedReply) }
            }
        }
    }

    /// Answers all steps with the error of their Run, and removes them from the queue.
    func fail(with error: RPCError) {
        var infos = infos.makeIterator()
        for step in steps { answer(step, &infos) { client.fail(ErrorReply(error, mayHaveWritten: step.writes)) } }
    }

    func fail(with reply: ErrorReply) {
        var infos = infos.makeIterator()
        for step in steps { answer(step, &infos) { client.fail(reply) } }
    }

    /// - Parameter writeResult: writes the reply to the data command, or to EXEC.
    private func answer(_ step: Step, _ infos: inout [CommandInfo].Iterator, _ writeResult: () -> Void) {
        func answerNext(_ write: () -> Void) {
            client.begin(infos.next(), length: step.bytes)
            write()
            client.meter.end()
        }
        switch step.kind {
        case .select: answerNext { client.reply.ok() }
        case .command: answerNext(writeResult)
        case .transaction:
            answerNext { client.reply.ok() }
            for _ in 0..<step.selectCount + step.count { answerNext { client.reply.queued() } }
            answerNext(writeResult)
        }
        client.queue.removeFirst(bytes: step.bytes)
    }
}
