internal import KVCore
internal import KVMetadata
internal import KVRedisCommands
import KVServerProtocol
internal import KVWire

/// The MULTI and WATCH state of one connection. The node keeps no such state: EXEC sends the commands and the versions
/// of the watched keys in one Run request, which the node executes atomically if those keys are unchanged.
final class Transaction {
    private struct Queue {
        var database: Int
        var commands: [Command] = []
        var localCount = 0
        var hasRejectedCommand = false
    }

    private struct Watches {
        var database: Int?
        var versions: [[UInt8]: Version] = [:]
        /// The shard's version at the first WATCH.
        var since = Version.none
        /// The number of WATCH commands that are pending or have failed. While it is above 0, EXEC aborts, because a
        /// pipelined transaction would otherwise run with some keys unwatched.
        var unconfirmedCount = 0
    }

    /// The maximum number of commands per transaction that the port executes itself, such as SELECT. It bounds the size
    /// of their replies.
    private static let maxLocalCommands = 128
    private static let twoDatabases = ErrorReply(
        "ERR a transaction and its watched keys must be in one database: send SELECT before WATCH and MULTI"
    )

    private let client: Client
    private var queue = Queue(database: 0)
    private var watches = Watches()
    /// An upper bound on the size of the commands and watched keys in the request.
    private var encodedBytes = 0
    private(set) var isOpen = false
    private(set) var heldBytes = 0

    init(_ client: Client) { self.client = client }

    /// Whether the next EXEC depends on a WATCH.
    var isWatching: Bool { watches.database != nil || watches.unconfirmedCount > 0 }

    /// What the next command is a part of.
    var scope: Redirector.Scope {
        if watches.database != nil { return .watchedTransaction }
        guard isOpen || isWatching else { return .single }
        return queue.commands.count == queue.localCount ? .startOfTransaction : .restOfTransaction
    }

    func reset() {
        isOpen = false
        queue = Queue(database: 0)
        watches = Watches()
        heldBytes = 0
        encodedBytes = 0
    }

    private func charge(_ command: Command) throws(ErrorReply) {
        let encoded = encodedBytes + command.words.reduce(8) { $0 + 6 + String($1.count).count + $1.count }
        // A watched key takes more room in the request than in its command.
        let extra = command.info.session == .watch ? 12 * command.words.count : 0
        guard encoded + extra <= client.limit.bytes, heldBytes + command.heldBytes <= max(client.limit.bytes, 1 << 20)
        else {
            throw ErrorReply(
                "ERR the transaction is larger than \(client.limit.bytes) bytes: split it",
                limit: .request
            )
        }
        heldBytes += command.heldBytes
        encodedBytes = encoded + extra
    }

    // MARK: WATCH

    func watch(_ info: CommandInfo, _ arguments: Arguments) throws(ErrorReply) {
        if isOpen { throw ErrorReply("ERR WATCH inside MULTI is not allowed") }
        watches.unconfirmedCount += 1
        try client.redirector?.admit(info, arguments, in: scope)
        guard watches.database ?? client.database == client.database else { throw Self.twoDatabases }
        let command = Command("watch", arguments.dropFirst().map(Array.init))
        try charge(command)
        let database = try Database(client)
        database.run([command], options: RunRequest(withVersion: true)) { [self] response in
            response.value.withUnsafeBytes { reply in
                var reader = ReplyReader(reply)
                if case .error(let text) = reader.next() { return database.fail(ErrorReply(text.text)) }
                for key in command.words.dropFirst() {
                    guard case .integer(let bits) = reader.next(), watches.versions[key] == nil else { continue }
                    watches.versions[key] = Version(rawValue: UInt64(truncatingIfNeeded: bits))
                }
                if watches.since.isNone { watches.since = response.version }
                watches.database = client.database
                watches.unconfirmedCount -= 1
                client.reply.ok()
            }
        }
    }

    func unwatch() {
        reset()
        client.reply.ok()
    }

    // MARK: MULTI

    func begin() throws(ErrorReply) {
        if isOpen { throw ErrorReply("ERR MULTI calls can not be nested") }
        isOpen = true
        queue = Queue(database: client.database)
        client.reply.ok()
    }

    func enqueue(_ info: CommandInfo, _ arguments: Arguments) throws(ErrorReply) {
        guard info.isAllowedInMulti else { throw ErrorReply("ERR Command not allowed inside a transaction") }
        if info.session == .select, let database = try? ConnectionCommands.database(arguments[1]) {
            guard database == queue.database || queue.commands.count == queue.localCount else {
                throw Self.twoDatabases
            }
            queue.database = database
        }
        if !info.isInterpreted { queue.localCount += 1 }
        guard queue.localCount <= Self.maxLocalCommands else {
            throw ErrorReply(
                "ERR a transaction may have at most \(Self.maxLocalCommands) connection commands",
                limit: .request
            )
        }
        let command = Command(info, arguments)
        try charge(command)
        queue.commands.append(command)
        client.reply.queued()
    }

    func noteRejectedCommand() { queue.hasRejectedCommand = true }

    func discard() throws(ErrorReply) {
        guard isOpen else { throw ErrorReply("ERR DISCARD without MULTI") }
        unwatch()
    }

    /// Executes EXEC.
    /// - Parameter execute: executes a command that is not sent to the node, such as SELECT. It must reply
    ///   synchronously.
    func commit(executingLocally execute: @escaping (CommandInfo, Arguments) -> Void) throws(ErrorReply) {
        guard isOpen else { throw ErrorReply("ERR EXEC without MULTI") }
        let queue = queue
        let watches = watches
        client.collectedBytes = heldBytes
        reset()
        if queue.hasRejectedCommand {
            client.redirector?.noteDiscarded(queue.commands)
            throw ErrorReply("EXECABORT Transaction discarded because of previous errors.")
        }
        guard watches.database ?? queue.database == queue.database else { throw Self.twoDatabases }
        let database = try Database(client, number: queue.database)
        guard watches.unconfirmedCount == 0 else { return client.reply.nullArray() }

        let remote = queue.commands.filter(\.info.isInterpreted)
        var options = RunRequest(watched: watches.versions.map { .init(key: $0, version: $1) })
        options.watchVersion = watches.since
        // In a fixed order, so that a simulation can replay it.
        options.watched.sort { $0.key.lexicographicallyPrecedes($1.key) }
        database.run(remote.isEmpty ? [Command("ping")] : remote, options: options) { [client] response in
            if response.isConditionFailed { return client.reply.nullArray() }
            client.reply.array(queue.commands.count)
            response.value.withUnsafeBytes { replies in
                var reader = ReplyReader(replies)
                for command in queue.commands {
                    if command.info.isInterpreted {
                        client.relay(reader.skip() ?? ErrorReply.malformedReply)
                    } else {
                        command.withArguments { execute(command.info, $0) }
                    }
                }
            }
        }
    }
}
