internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVServerProtocol
internal import KVWire

/// Executes one client command that `Pipeline` cannot batch, and hides whether its Redis database is sharded.
///
/// A database is normally one *partition*, a group of keys in one shard. A sharded database has a partition for each
/// Redis Cluster hash *slot*. A *call* is a request to the local node, and Run is the request that executes Redis
/// commands.
///
/// A continuation (`then`) runs only after a success. The first failure becomes the command's reply instead.
final class Database {
    /// How many calls of one command are under way at a time.
    private static let maxParallelCalls = 32

    let client: Client
    private(set) var number: Int
    /// Whether some call of the command has deleted keys, so that a failure must be reported as a partial write.
    private var hasWritten = false
    /// Whether `run` has used the sharded layout. `isSharded` may change while a request is under way.
    private(set) var hasRunSharded = false
    private var callCount = 0
    private var failure: ErrorReply?

    /// - Throws: if the command is queued behind one that failed on an unavailable shard.
    init(_ client: Client, number: Int? = nil) throws(ErrorReply) {
        if client.queue.isFirstRefused { throw .notExecuted }
        self.client = client
        self.number = number ?? client.database
    }

    var isSharded: Bool { client.port.layouts.isSharded(number) }

    /// Switches to another database. No call may be pending.
    func select(_ number: Int) { self.number = number }

    func partition(slot: Int?) -> RedisPartition {
        isSharded ? RedisPartition(sharded: number, slot: slot) : RedisPartition(whole: number)
    }

    /// Finds out whether the database is sharded, by sending it a PING if necessary, and then runs `next`.
    func learnLayout(then next: @escaping () -> Void) { isSharded ? next() : run(Command("ping")) { _ in next() } }

    // MARK: Calls

    /// Sends one request to the node, and passes its response to `next`.
    /// - Parameter resend: runs instead of `next` if the node refuses the request because the database is sharded.
    func send<Request: RequestMessage>(
        _ request: Request,
        writes: Bool = false,
        resend: (() -> Void)? = nil,
        then next: @escaping (Request.Response) -> Void
    ) {
        callCount += 1
        client.calls.send(request) { [self] result in
            switch result {
            case .success(let response):
                if writes, (response as? MutationResponse)?.mayHaveDeleted == true { hasWritten = true }
                if !writes, isSharded, client.collectedBytes > 2 * client.limit.bytes {
                    failure = failure ?? .longReply
                }
                if failure == nil { next(response) }
            case .failure(let error) where error.reason == .shardedDatabase && resend != nil:
                client.port.layouts.markSharded(number)
                resend?()
            case .failure(let error):
                let reply = ErrorReply(error, mayHaveWritten: writes)
                failure = reply.isInDoubt ? reply : failure ?? reply
            }
            callCount -= 1
            if let failure { fail(failure) }
        }
    }

    /// Records that a Run of the command may have deleted keys.
    func noteDeletion() { hasWritten = true }

    /// Records a failure, and sends the error reply if no call of the command is still pending.
    func fail(_ error: ErrorReply) {
        failure = failure ?? error
        if callCount == 0 { client.fail(hasWritten ? error.afterPartialWrite : error) }
    }

    /// Runs `body` for each item, several at a time, and then `next`. `body` must start a request with `send` or `run`,
    /// and invoke `done` from that request's continuation.
    func forEach<Item>(
        _ items: [Item],
        _ body: @escaping (Item, _ done: @escaping () -> Void) -> Void,
        then next: @escaping () -> Void
    ) {
        var waiting = items[...]
        var unfinished = items.count
        func startOne() {
            guard let item = waiting.popFirst() else { return }
            body(item) {
                unfinished -= 1
                unfinished == 0 ? next() : startOne()
            }
        }
        if items.isEmpty { next() }
        for _ in 0..<Self.maxParallelCalls { startOne() }
    }

    // MARK: Runs

    /// Runs the commands atomically, in one Run request.
    /// - Parameters:
    ///   - options: a request with only `watched`, `watchVersion` or `withVersion` set.
    ///   - ifSharded: runs instead of the commands if the database turns out to be sharded.
    func run(
        _ commands: EncodedCommands,
        options: RunRequest = RunRequest(),
        ifSharded: (() -> Void)? = nil,
        then next: @escaping (MutationResponse) -> Void
    ) {
        var request = options
        request.database = number
        request.resp3 = client.resp3
        request.atomic = true
        request.readOnly = !commands.writes
        func submit(_ resolved: EncodedCommands) {
            request.commands = resolved.bytes
            send(
                request,
                writes: !request.readOnly,
                resend: { self.run(commands, options: options, ifSharded: ifSharded, then: next) },
                then: next
            )
        }
        guard isSharded else { return submit(commands) }
        hasRunSharded = true
        let slots = options.watched.reduce(commands.slots) { $0.union(.one($1.key.hashSlot)) }
        guard slots != .several else { return fail(.crossSlot) }
        if let ifSharded { return ifSharded() }
        request.partition = partition(slot: slots.only).number
        guard slots != .none, commands.hasScripts else { return submit(commands) }
        let decoded = commands.decoded
        // In the partition of the transaction's keys, a loaded script would be invisible to EVALSHA.
        let loads = decoded.filter { $0.info.session == .script && $0.words[1].withUnsafeBytes { $0.spells("load") } }
        guard !loads.isEmpty else { return resolveScripts(in: decoded, then: submit) }
        run(EncodedCommands(loads)) { _ in self.resolveScripts(in: decoded, then: submit) }
    }

    /// Runs one command, and passes its reply to `next`. An error reply fails the client's command instead.
    func run(_ command: Command, then next: @escaping (inout ReplyReader) -> Void) {
        run(EncodedCommands([command])) { [self] response in
            response.value.withUnsafeBytes { reply in
                var reader = ReplyReader(reply)
                var probe = ReplyReader(reply)
                if case .error(let text) = probe.next() { fail(ErrorReply(text.text)) } else { next(&reader) }
            }
        }
    }

    /// Runs a command of the client, and replies.
    func execute(_ info: CommandInfo, _ arguments: Arguments) {
        switch arguments[0] {
        case "mget": SplitCommand.begin(info, arguments, in: self, .values)
        case "del", "unlink", "exists": SplitCommand.begin(info, arguments, in: self, .sum(then: client.reply.integer))
        default:
            run(EncodedCommands([Command(info, arguments)])) { [client] in $0.value.withUnsafeBytes(client.relay) }
        }
    }

    /// Runs a command that counts keys, such as DEL, in each partition, and sums the replies.
    func sum(_ name: String, over keys: [[UInt8]], then next: @escaping (Int) -> Void) {
        if keys.isEmpty { return next(0) }
        let command = Command(name, keys)
        command.withArguments { SplitCommand.begin(command.info, $0, in: self, .sum(then: next)) }
    }

    // MARK: Scripts of a sharded database

    /// Turns each EVALSHA into an EVAL, and stores the source of each EVAL. A sharded database keeps its scripts in a
    /// separate partition, which a command that runs in the partition of its keys cannot access.
    private func resolveScripts(in commands: [Command], then next: @escaping (EncodedCommands) -> Void) {
        let cache = client.port.scripts
        var resolved = commands
        var misses = [(index: Int, key: ScriptCache.Key)]()
        // The requests for the misses run in any order, so a lookup could overtake the store of an earlier EVAL. Later
        // commands with the same script therefore share that EVAL's answer.
        var storingIndex: [String: Int] = [:]
        var dependents: [Int: [Int]] = [:]
        for (index, command) in commands.enumerated() {
            guard let sha = command.scriptSHA else { continue }
            let key = ScriptCache.Key(database: number, sha: sha)
            if let source = cache.source(of: key, now: client.port.host.now) {
                resolved[index] = command.evaluating(source)
            } else if let storing = storingIndex[String(decoding: sha, as: UTF8.self).lowercased()] {
                dependents[storing, default: []].append(index)
            } else {
                if command.info.session != .evalsha { storingIndex[String(decoding: sha, as: UTF8.self)] = index }
                cache.beginUpdate(of: key)
                misses.append((index, key))
            }
        }
        forEach(misses) { [self] miss, done in
            let command = commands[miss.index]
            let isLookup = command.info.session == .evalsha
            let words = [Array("script".utf8), Array((isLookup ? "show" : "cache").utf8), command.words[1]]
            var request = RunRequest(database: number, commands: Command.encode(words), readOnly: isLookup)
            request.partition = partition(slot: nil).number
            send(request) { response in
                let found = response.value.withUnsafeBytes { reply -> [UInt8]? in
                    var reader = ReplyReader(reply)
                    return if case .bulk(let text) = reader.next() { isLookup ? Array(text) : words[2] } else { nil }
                }
                cache.update(miss.key, to: found, now: self.client.port.host.now)
                self.client.collectedBytes += found?.count ?? 0
                resolved[miss.index] = command.evaluating(found)
                for index in dependents[miss.index] ?? [] { resolved[index] = commands[index].evaluating(found) }
                done()
            }
        } then: { [self] in
            guard resolved.reduce(0, { $0 + $1.encodedBytes }) <= client.limit.bytes else {
                return fail(ErrorReply(ExceededLimit(.request, client.limit.bytes)))
            }
            next(EncodedCommands(resolved))
        }
    }
}

extension MutationResponse {
    /// Whether this response may come from a deletion: it is empty, as for a Delete request, or an integer reply, as
    /// for DEL. An error reply, or BLPOP's nil, does not count.
    fileprivate var mayHaveDeleted: Bool { value.isEmpty || value[0] == UInt8(ascii: ":") }
}

extension ScriptCache {
    /// Returns the command as a hash slot can execute it, or nil if that takes a request for its script first.
    func resolve(_ command: Command, in database: Int, now: MonotonicTime) -> Command? {
        guard let sha = command.scriptSHA else { return command }
        return source(of: Key(database: database, sha: sha), now: now).map(command.evaluating)
    }
}

extension Command {
    /// The SHA-1 of the script that the command looks up or stores. It is nil for EVAL_RO, whose script must stay out
    /// of the cache: an EVAL that found it there would not store it.
    fileprivate var scriptSHA: [UInt8]? {
        guard case .counted = info.keys else { return nil }
        return info.session == .evalsha ? words[1] : info.writes ? words[1].withUnsafeBytes(\.sha1Hex) : nil
    }

    /// Turns an EVALSHA into an EVAL of `source`. If `source` is nil, the command stays an EVALSHA with a digest that
    /// no script has, so that the node replies NOSCRIPT.
    fileprivate func evaluating(_ source: [UInt8]?) -> Command {
        guard info.session == .evalsha else { return self }
        guard let source else {
            return Command(info.name, [Array(repeating: UInt8(ascii: "0"), count: 40)] + words[2...])
        }
        return Command(info.writes ? "eval" : "eval_ro", [source] + words[2...])
    }
}
