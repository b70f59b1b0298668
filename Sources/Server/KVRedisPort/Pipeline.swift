internal import CKeyValueProto
internal import CProtobufC
internal import KVRedis
internal import KVServing
internal import KVWire

/// The fast path: sends the data commands at the front of a client's queue to the node as one Run, the request that
/// executes a batch of Redis commands. It does not allocate, unless the batch has transactions: see
/// `TransactionBatch`. Other commands take the slow path, through `Dispatcher`.
///
/// One Run is under way at a time, so that commands execute in the order in which they were sent. Its commands stay in
/// the queue until they are answered, so those that did not run simply begin the next Run.
final class Pipeline {
    private struct Batch {
        var count = 1
        var bytes: Int
        var writes: Bool
    }

    static var requestID: UInt32 { 0 }
    static var maxCommands: Int { 128 }
    /// The size limit of a batch. A single command may exceed it.
    private static var maxBytes: Int { 256 << 10 }
    private static var malformedResponse: RPCError { RPCError(.internal, "the node's response is malformed") }

    private let client: Client
    private let request = OutputBuffer(capacity: OutputBuffer.sessionBytes)
    @exclusivity(unchecked) private var batch: Batch?
    /// Takes the place of `batch` in a Run with transactions.
    @exclusivity(unchecked) private var transactions: TransactionBatch?
    @exclusivity(unchecked) private(set) var isUnderWay = false
    /// How many of the next commands or transactions must be sent one by one, to find out which of them made the node
    /// refuse a batch.
    @exclusivity(unchecked) private var isolatedCount = 0
    /// Whether a request is prepared, and the node has yet to take it.
    @exclusivity(unchecked) private(set) var isReady = false

    init(_ client: Client) { self.client = client }

    var heldBytes: Int { request.chargedBytes }
    var frame: RequestFrame {
        RequestFrame(routing: .run, id: Self.requestID, request.bytes, connection: client.number)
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
        var batch = Batch(bytes: length, writes: info.writes)
        while !isIsolated, batch.count < Self.maxCommands, let next = client.queue.command(at: batch.bytes),
            batch.bytes + next.length <= maxBytes, let info = CommandTable.find(name: next.arguments[0])
        {
            guard plainPartition(of: info, next.arguments, isSharded: isSharded) == partition else {
                let mayGoOn = info.session == .multi || info.session == .select || info.group == .scripts
                if mayGoOn, beginTransactions(isWatching: isWatching, maxBytes: maxBytes) { return true }
                break
            }
            batch = Batch(count: batch.count + 1, bytes: batch.bytes + next.length, writes: batch.writes || info.writes)
        }
        if isIsolated { isolatedCount -= 1 }
        pack(batch, partition: partition)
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
        batch.request.encoded().withUnsafeBytes(request.append)
        transactions = batch
        isUnderWay = true
        isReady = true
        return true
    }

    /// Like `partition`, but nil also for a script of a sharded database, which cannot be sent as it has arrived.
    @inline(__always)
    private func plainPartition(of info: CommandInfo, _ arguments: Arguments, isSharded: Bool) -> Int? {
        if isSharded, info.group == .scripts { return nil }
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

    private func pack(_ batch: Batch, partition: Int) {
        var message = Kv__RunRequest()
        kv__run_request__init(&message)
        message.database = UInt32(client.database)
        message.partition = UInt32(partition)
        message.commands = ProtobufCBinaryData(viewing: client.queue.bytes.part(0..<batch.bytes))
        message.resp3 = client.resp3 ? 1 : 0
        message.read_only = batch.writes ? 0 : 1
        let room = request.reserve(batch.bytes + 32).assumingMemoryBound(to: UInt8.self)
        request.commit(kv__run_request__pack(&message, room))
    }

    // MARK: Responses

    func complete(with result: Result<Bytes, RPCError>) {
        isUnderWay = false
        request.clear()
        guard let batch = batch.take() else { return completeTransactions(with: result) }
        switch result {
        case .failure(let error): fail(batch, error)
        case .success(let payload):
            let isValid = Kv__WriteResponse.withUnpacked(payload) { response in
                client.replies.append(response.value.view)
                client.countCommands(batch.count - Int(response.counter))
                guard response.counter > 0 else { return client.queue.removeFirst(bytes: batch.bytes) }
                removeCommands(batch.count - Int(response.counter)) { _ in }
            }
            if !isValid { fail(batch, Self.malformedResponse) }
        }
    }

    @inline(never)
    private func completeTransactions(with result: Result<Bytes, RPCError>) {
        guard let batch = transactions.take() else { return }
        do throws(RPCError) {
            let payload = try result.get()
            guard let response = try? MutationResponse(decoding: payload) else { throw Self.malformedResponse }
            response.value.withUnsafeBytes { batch.complete(with: $0, remaining: Int(response.counter)) }
        } catch {
            if !retries(batch.executedSteps.count, after: error) { batch.fail(with: error) }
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
        removeCommands(batch.count) {
            client.fail(ErrorReply(error, mayHaveWritten: CommandTable.find(name: $0[0])?.writes == true))
        }
    }

    private func removeCommands(_ count: Int, _ body: (Arguments) -> Void) {
        for _ in 0..<max(0, count) {
            guard let command = client.queue.command(at: 0) else { return }
            body(command.arguments)
            client.queue.removeFirst(bytes: command.length)
        }
    }
}
