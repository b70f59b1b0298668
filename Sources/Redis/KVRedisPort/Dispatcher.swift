internal import KVRedisCommands
internal import KVWire

/// Executes the commands that `Pipeline`, the fast path, cannot batch. It also rejects commands that are not allowed
/// before authentication, inside MULTI, or while subscribed.
final class Dispatcher {
    let subscriptions: Subscriptions
    private let client: Client
    private let transaction: Transaction

    init(_ client: Client) {
        self.client = client
        subscriptions = Subscriptions(client)
        transaction = Transaction(client)
    }

    var heldBytes: Int { transaction.heldBytes }
    var queuedCount: Int? { transaction.queuedCount }
    var isWatching: Bool { transaction.isWatching }
    /// Whether the client has sent WATCH or MULTI, and will go on to EXEC on this connection.
    var isInTransaction: Bool { transaction.isOpen || transaction.isWatching }
    var allowsFastPath: Bool { !transaction.isOpen && !isSubscriber }

    /// Whether the client is subscribed in RESP2. That protocol cannot tell replies from published messages, so only a
    /// few commands are then allowed.
    private var isSubscriber: Bool { !subscriptions.isEmpty && !client.resp3 }

    /// Replies to a command, or starts the requests to the node whose completions will reply.
    /// - Parameter info: nil if the command is unknown.
    func dispatch(_ info: CommandInfo?, _ arguments: Arguments) {
        // Close on HTTP, because a malicious web page could make a browser send commands in a request's body.
        if arguments[0].spells("post") || arguments[0].spells("host:") {
            return client.close(with: ErrorReply("ERR Protocol error: this port speaks RESP, not HTTP"))
        }
        do throws(ErrorReply) {
            guard let info else { throw ErrorReply(CommandTable.unknownCommandError(arguments)) }
            try admit(info, arguments)
            if info.session != .watch { try client.redirector?.admit(info, arguments, in: transaction.scope) }
            if transaction.isOpen, ![.multi, .exec, .discard, .watch, .quit, .reset].contains(info.session) {
                try transaction.enqueue(info, arguments)
            } else {
                client.collectedBytes = Command.heldBytes(of: arguments)
                execute(info, arguments)
            }
        } catch {
            transaction.noteRejectedCommand()
            client.fail(error)
        }
    }

    private func admit(_ info: CommandInfo, _ arguments: Arguments) throws(ErrorReply) {
        guard info.accepts(argumentCount: arguments.count) else { throw ErrorReply(info.arityError) }
        if ![.auth, .hello, .quit, .reset].contains(info.session) { try client.requireToken() }
        guard arguments.count <= CommandParser.maxWords else {
            if info.session == .watch { transaction.noteFailedWatch() }
            throw .tooManyWords
        }
        if isSubscriber,
            ![.subscribe, .unsubscribe, .psubscribe, .punsubscribe, .ping, .quit, .reset].contains(info.session)
        {
            throw ErrorReply(
                "ERR Can't execute '\(info.name)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
                    + "allowed in this context"
            )
        }
    }

    private func execute(_ info: CommandInfo, _ arguments: Arguments, isInTransaction: Bool = false) {
        let connection = ConnectionCommands(client)
        let reply = client.reply
        do throws(ErrorReply) {
            switch info.session {
            case .auth: try connection.auth(arguments)
            case .hello: try connection.hello(arguments)
            case .select: try connection.select(arguments)
            case .client where isInTransaction && arguments[1].spells("list"):
                throw ErrorReply("LIMIT CLIENT LIST is not allowed inside a transaction")
            case .client: try connection.client(arguments)
            case .ping where arguments.count > 2: throw ErrorReply(info.arityError)
            case .ping: connection.ping(arguments.dropFirst().first, isSubscriber: isSubscriber)
            case .echo: reply.bulk(arguments[1])
            case .readonly, .readwrite: reply.ok()
            case .quit: connection.quit()
            case .reset: reset()

            case .command: try Introspection(client).command(arguments)
            case .info: Info(arguments, of: client).reply(mayWait: !isInTransaction)
            case .role: Introspection(client).role()
            case .config: try Introspection(client).config(arguments, mayWait: !isInTransaction)
            case .slowlog: try client.port.slowLog.execute(arguments, for: client)
            case .wait: try Introspection(client).wait(arguments)
            case .sentinel where client.port.isForCluster: throw ErrorReply(CommandTable.unknownCommandError(arguments))
            case .sentinel: try client.port.discovery.sentinel(arguments).write(to: reply)
            case .cluster: try ClusterDescription.reply(to: arguments, of: client).write(to: reply)

            case .multi: try transaction.begin()
            case .discard: try transaction.discard()
            case .watch: try transaction.watch(info, arguments)
            case .unwatch: transaction.unwatch()
            case .exec: try transaction.commit { self.execute($0, $1, isInTransaction: true) }

            case .scan: try Scans(Database(client)).scan(arguments)
            case .keys: try Scans(Database(client)).keys(matching: arguments[1])
            case .dbsize: try KeyCensus.replyWithSize(of: Database(client))
            case .flushdb, .flushall: try Scans(Database(client)).flush(arguments, all: info.session == .flushall)
            case .script where arguments[1].spells("flush"): try Scans(Database(client)).flushScripts(arguments)

            case .subscribe, .psubscribe:
                try subscriptions.subscribe(arguments, toPatterns: info.session == .psubscribe)
            case .unsubscribe, .punsubscribe:
                subscriptions.unsubscribe(arguments, fromPatterns: info.session == .punsubscribe)
            case .blpop: try BlockingPop(info, arguments, in: Database(client)).attempt()
            case .script, .evalsha, nil: try Database(client).execute(info, arguments)
            }
        } catch { client.fail(error) }
    }

    private func reset() {
        transaction.reset()
        subscriptions.removeAll { [client] in
            client.reset()
            client.reply.status("RESET")
        }
    }
}
