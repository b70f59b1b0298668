internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire

/// The fast path: sends the data commands at the front of a client's queue to the node as one Run, the request that
/// executes a batch of Redis commands. It does not allocate, unless the batch has transactions: see
/// `TransactionBatch`. Other commands take the slow path, through `Dispatcher`.
///
/// One Run is under way at a time, so that commands execute in the order in which they were sent. Its commands stay in
/// the queue until they are answered, so those that did not run simply begin the next Run.
final class Pipeline {
    private struct Batch {
        let first: (info: CommandInfo, length: Int)
        var count = 1
        var bytes: Int
        var writes: Bool
    }

    static var requestID: UInt32 { 0 }
    static var maxCommands: Int { 128 }
    /// The size limit of a batch. A single command may exceed it.
    static var maxBytes: Int { 256 << 10 }

    private let client: Client
    private let isForCluster: Bool
    private let request = LocalRun(capacity: OutputBuffer.sessionBytes)
    private var batch: Batch?
    /// The commands of `batch` after its first, with their lengths in the queue. A lone command never touches them.
    private let commands = UnsafeMutablePointer<(info: CommandInfo, length: Int)>.allocate(capacity: maxCommands)
    /// Takes the place of `batch` in a Run with transactions.
    private var transactions: TransactionBatch?
    private(set) var isUnderWay = false
    /// How many of the next commands or transactions must be sent one by one, to find out which of them made the node
    /// refuse a batch.
    private var isolatedCount = 0
    /// Whether a request is prepared, and the node has yet to take it.
    private(set) var isReady = false

    init(_ client: Client) {
        self.client = client
        isForCluster = client.port.isForCluster
    }

    deinit { commands.deallocate() }

    var heldBytes: Int { request.packed.chargedBytes + request.transactions.chargedBytes }

    /// Returns the request that is ready. It is valid until more bytes arrive, because those can move the queue.
    func frame() -> RequestFrame {
        if let batch { request.borrow(client.queue.bytes.part(0..<batch.bytes)) }
        let call = client.meter.call(timeoutMilliseconds: Calls.timeoutMilliseconds)
        return RequestFrame(request, requestID: Self.requestID, call: call)
    }

    func markTaken() { isReady = false }

    /// Begins a Run with the queue's first command, and as many of the following commands as fit into the same batch.
    /// - Parameter isWatching: whether the client has sent WATCH for its next transaction.
    /// - Returns: false if the first command needs the slow path. Its arguments must then be parsed again.
    func begin(with info: CommandInfo, _ arguments: Arguments, length: Int, isWatching: Bool, maxRequestBytes: Int)
        -> Bool
    {
        let isSharded = client.port.layouts.isSharded(client.database)
        let maxBytes = min(Self.maxBytes, maxRequestBytes)
        let isIsolated = isolatedCount > 0
        guard let partition = plainPartition(of: info, arguments, isSharded: isSharded) else {
            guard info.session == .multi || info.group == .scripts else { return false }
            if isIsolated { isolatedCount -= 1 }
            return !isIsolated && beginTransactions(isWatching: isWatching, maxBytes: maxBytes)
        }
        var batch = Batch(first: (info, length), bytes: length, writes: info.writes)
        while !isIsolated, batch.count < Self.maxCommands, let next = client.queue.command(at: batch.bytes),
            batch.bytes + next.length <= maxBytes, let info = CommandTable.find(name: next.arguments[0])
        {
            guard plainPartition(of: info, next.arguments, isSharded: isSharded) == partition else {
                let mayGoOn = info.session == .multi || info.session == .select || info.group == .scripts
                if mayGoOn, beginTransactions(isWatching: isWatching, maxBytes: maxBytes) { return true }
                break
            }
            (commands + batch.count).initialize(to: (info, next.length))
            batch.count += 1
            batch.bytes += next.length
            batch.writes = batch.writes || info.writes
        }
        if isIsolated { isolatedCount -= 1 }
        beginRun(partition: partition, writes: batch.writes)
        self.batch = batch
        return true
    }

    @inline(never)
    private func beginTransactions(isWatching: Bool, maxBytes: Int) -> Bool {
        guard let batch = TransactionBatch(client, allowsTransactions: !isWatching, maxBytes: maxBytes) else {
            return false
        }
        beginRun(partition: batch.partition ?? 0, writes: batch.writes)
        request.copy(batch.commands, transactionSizes: batch.transactionSizes)
        transactions = batch
        return true
    }

    /// Like `partition`, but nil also for a script of a sharded database, which cannot be sent as it has arrived, and
    /// for a command that may be redirected.
    @inline(__always)
    private func plainPartition(of info: CommandInfo, _ arguments: Arguments, isSharded: Bool) -> Int? {
        if isSharded, info.group == .scripts { return nil }
        if isForCluster, client.redirector?.allows(info, arguments, in: .single) == false { return nil }
        return Self.partition(of: info, arguments, in: client.database, isSharded: isSharded)
    }

    /// Returns the value of `RunRequest.partition`, or nil if the command needs the slow path.
    static func partition(of info: CommandInfo, _ arguments: Arguments, in database: Int, isSharded: Bool) -> Int? {
        guard info.session == nil || info.session == .evalsha, arguments.count <= CommandParser.maxWords else {
            return nil
        }
        guard isSharded else { return 0 }
        guard case let slots = Slots(of: info, arguments), slots != .several else { return nil }
        return RedisPartition(sharded: database, slot: slots.only).number
    }

    private func beginRun(partition: Int, writes: Bool) {
        request.begin(database: client.database, partition: partition, resp3: client.resp3, readOnly: !writes)
        isUnderWay = true
        isReady = true
    }

    // MARK: Responses

    /// Answers the commands of the Run with the node's RESPONSE frame.
    func complete(_ header: FrameHeader, _ payload: Bytes) {
        isUnderWay = false
        request.end()
        client.meter.putBack()
        RunReplies.read(header, payload, then: { complete(with: $0.bytes, unexecutedCount: $0.unexecutedCount) }) {
            fail($0)
        }
    }

    private func complete(with replies: Bytes, unexecutedCount: Int) {
        guard let batch = batch.take() else {
            guard let batch = transactions.take() else { return }
            PipelineSurvey.note(batch.steps.lazy.map { ($0.bytes, $0.writes) }, of: client)
            return batch.complete(with: replies, remaining: unexecutedCount)
        }
        if batch.count > 1, batch.writes { survey(batch) }
        client.replies.append(replies)
        var reader = ReplyReader(replies)
        endCommands(batch.count - unexecutedCount, of: batch) { _ in
            client.meter.note(reply: batch.count == 1 ? replies : reader.skip() ?? .empty)
        }
    }

    @inline(never)
    private func survey(_ batch: Batch) {
        let steps = (0..<batch.count).lazy.map { [commands] in $0 == 0 ? batch.first : commands[$0] }
        PipelineSurvey.note(steps.map { ($0.length, $0.info.writes) }, of: client)
    }

    @inline(never)
    private func fail(_ error: RPCError) {
        if let batch = batch.take(), !retries(batch.count, after: error) {
            endCommands(batch.count, of: batch) { client.fail(ErrorReply(error, mayHaveWritten: $0.writes)) }
        }
        if let batch = transactions.take(), !retries(batch.executedCount, after: error) { batch.fail(with: error) }
    }

    /// Returns whether the commands of a failed batch stay in the queue, for another attempt.
    /// - Parameter count: the batch's number of transactions, and of commands outside them.
    private func retries(_ count: Int, after error: RPCError) -> Bool {
        if error.reason == .shardedDatabase {
            client.port.layouts.markSharded(client.database)
            return true
        }
        guard count > 1, !ErrorReply(error, mayHaveWritten: true).isOutage else { return false }
        // The batch was refused before anything ran. Retry its parts one by one, as only one may be at fault.
        isolatedCount = count
        return true
    }

    /// Lets `answer` reply to the batch's first commands, counts them, and removes them from the queue.
    @inline(__always)
    private func endCommands(_ count: Int, of batch: Batch, _ answer: (CommandInfo) -> Void) {
        for index in 0..<max(0, count) {
            let (info, length) = index == 0 ? batch.first : commands[index]
            client.begin(info, length: length)
            answer(info)
            client.meter.end()
            client.queue.removeFirst(bytes: length)
        }
    }
}
