internal import CKeyValueProto
internal import CProtobufC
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
    private static var malformedResponse: RPCError { RPCError(.internal, "the node's response is malformed") }

    private let client: Client
    private let isForCluster: Bool
    private let request = OutputBuffer(capacity: OutputBuffer.sessionBytes)
    @exclusivity(unchecked) private var batch: Batch?
    /// The commands of `batch` after its first, with their lengths in the queue. A lone command never touches them.
    private let commands = UnsafeMutablePointer<(info: CommandInfo, length: Int)>.allocate(capacity: maxCommands)
    /// Takes the place of `batch` in a Run with transactions.
    @exclusivity(unchecked) private var transactions: TransactionBatch?
    @exclusivity(unchecked) private(set) var isUnderWay = false
    /// How many of the next commands or transactions must be sent one by one, to find out which of them made the node
    /// refuse a batch.
    @exclusivity(unchecked) private var isolatedCount = 0
    /// Whether a request is prepared, and the node has yet to take it.
    @exclusivity(unchecked) private(set) var isReady = false

    init(_ client: Client) {
        self.client = client
        isForCluster = client.port.isForCluster
    }

    deinit { commands.deallocate() }

    var heldBytes: Int { request.chargedBytes }
    var frame: RequestFrame {
        let call = client.meter.call(timeoutMilliseconds: Calls.timeoutMilliseconds)
        return RequestFrame(method: .run, requestID: Self.requestID, payload: request.bytes, call: call, isRouted: true)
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
        pack(client.queue.bytes.part(0..<batch.bytes), partition: partition, writes: batch.writes)
        self.batch = batch
        isUnderWay = true
        isReady = true
        return true
    }

    @inline(never)
    private func beginTransactions(isWatching: Bool, maxBytes: Int) -> Bool {
        guard let batch = TransactionBatch(client, allowsTransactions: !isWatching, maxBytes: maxBytes) else {
            return false
        }
        batch.commands.withUnsafeBytes {
            pack($0, partition: batch.partition ?? 0, writes: batch.writes, transactionSizes: batch.transactionSizes)
        }
        transactions = batch
        isUnderWay = true
        isReady = true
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

    /// - Parameter transactionSizes: makes the Run atomic.
    private func pack(_ commands: Bytes, partition: Int, writes: Bool, transactionSizes: [UInt32]? = nil) {
        var message = Kv__RunRequest()
        kv__run_request__init(&message)
        message.database = UInt32(client.database)
        message.partition = UInt32(partition)
        message.commands = ProtobufCBinaryData(viewing: commands)
        message.resp3 = client.resp3 ? 1 : 0
        message.read_only = writes ? 0 : 1
        message.atomic = transactionSizes == nil ? 0 : 1
        (transactionSizes ?? []).withUnsafeBufferPointer { sizes in
            message.n_transaction_sizes = sizes.count
            message.transaction_sizes = UnsafeMutablePointer(mutating: sizes.baseAddress)
            let room = request.reserve(commands.count + 32 + 6 * sizes.count).assumingMemoryBound(to: UInt8.self)
            request.commit(kv__run_request__pack(&message, room))
        }
    }

    // MARK: Responses

    func complete(with result: Result<Bytes, RPCError>) {
        isUnderWay = false
        request.clear()
        client.meter.putBack()
        guard let batch = batch.take() else { return completeTransactions(with: result) }
        switch result {
        case .failure(let error): fail(batch, error)
        case .success(let payload):
            let isValid = Kv__WriteResponse.withUnpacked(payload) { response in
                client.replies.append(response.value.view)
                var reader = ReplyReader(response.value.view)
                endCommands(batch.count - max(0, Int(response.counter)), of: batch) { _ in
                    client.meter.note(reply: batch.count == 1 ? response.value.view : reader.skip() ?? .empty)
                }
            }
            if !isValid { fail(batch, Self.malformedResponse) }
        }
    }

    @inline(never)
    private func completeTransactions(with result: Result<Bytes, RPCError>) {
        guard let batch = transactions.take() else { return }
        do throws(RPCError) {
            let payload = try result.get()
            let isValid = Kv__WriteResponse.withUnpacked(payload) {
                batch.complete(with: $0.value.view, remaining: Int($0.counter))
            }
            if !isValid { throw Self.malformedResponse }
        } catch {
            if !retries(batch.executedCount, after: error) { batch.fail(with: error) }
        }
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

    private func fail(_ batch: Batch, _ error: RPCError) {
        if retries(batch.count, after: error) { return }
        endCommands(batch.count, of: batch) { client.fail(ErrorReply(error, mayHaveWritten: $0.writes)) }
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
