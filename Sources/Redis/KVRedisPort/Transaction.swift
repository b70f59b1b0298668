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
        /// The commands that the node executes.
        var remote = EncodedCommands()
        /// The others, each with its index among all commands.
        var local: [(index: Int, command: Command)] = []
        var localBytes = 0
        var hasRejectedCommand = false

        var count: Int { remote.count + local.count }
    }

    private struct Watches {
        var database: Int?
        var keys: Set<[UInt8]> = []
        var versions: [RunRequest.WatchedKey] = []
        /// An upper bound on the size of `versions` in a request.
        var encodedBytes = 0
        /// The shard's version at the first WATCH.
        var since = Version.none
        /// Whether some versions are those of the unsharded database. They say nothing about the shard of a slot.
        var hasUnshardedKeys = false
        /// The number of WATCH commands that are pending or have failed. While it is above 0, EXEC aborts, because a
        /// pipelined transaction would otherwise run with some keys unwatched.
        var unconfirmedCount = 0
    }

    /// The maximum number of commands per transaction that the port executes itself, such as SELECT. It bounds the size
    /// of their replies.
    private static let maxLocalCommands = 128
    private static let maxWatchedKeys = CommandParser.maxWords - 1
    /// What a watched key takes beside its name: in a request, and in memory.
    private static let watchOverheadBytes = (encoded: 17, held: 96)
    /// The part of a request that is kept for its other fields.
    private static let reservedBytes = 512
    private static let twoDatabases = ErrorReply(
        "LIMIT a transaction and its watched keys must be in one database: send SELECT before WATCH and MULTI"
    )

    private let client: Client
    private var queue = Queue(database: 0)
    private var watches = Watches()
    private(set) var isOpen = false

    init(_ client: Client) { self.client = client }

    /// Whether the next EXEC depends on a WATCH.
    var isWatching: Bool { watches.database != nil || watches.unconfirmedCount > 0 }
    /// The number of queued commands, or nil outside MULTI.
    var queuedCount: Int? { isOpen ? queue.count : nil }
    var heldBytes: Int { encodedBytes + Self.watchOverheadBytes.held * watches.keys.count }
    private var encodedBytes: Int { queue.remote.bytes.count + queue.localBytes + watches.encodedBytes }

    /// What the next command is a part of.
    var scope: Redirector.Scope {
        if watches.database != nil { return .watchedTransaction }
        guard isOpen || isWatching else { return .single }
        return queue.remote.count == 0 ? .startOfTransaction : .restOfTransaction
    }

    func reset() {
        isOpen = false
        queue = Queue(database: 0)
        watches = Watches()
    }

    private func requireRoom(for bytes: Int) throws(ErrorReply) {
        let maxBytes = client.limit.bytes - Self.reservedBytes
        guard encodedBytes + bytes <= maxBytes else {
            throw ErrorReply("LIMIT the transaction is larger than \(maxBytes) bytes: split it", limit: .request)
        }
    }

    // MARK: WATCH

    func watch(_ info: CommandInfo, _ arguments: Arguments) throws(ErrorReply) {
        if isOpen { throw ErrorReply("ERR WATCH inside MULTI is not allowed") }
        watches.unconfirmedCount += 1
        try client.redirector?.admit(info, arguments, in: scope)
        guard watches.database ?? client.database == client.database else { throw Self.twoDatabases }
        let command = Command(info, arguments)
        let newKeys = command.words.dropFirst().filter { !watches.keys.contains($0) }
        guard watches.keys.count + newKeys.count <= Self.maxWatchedKeys else {
            throw ErrorReply("LIMIT a transaction may watch at most \(Self.maxWatchedKeys) keys", limit: .request)
        }
        try requireRoom(for: newKeys.reduce(0) { $0 + Self.watchOverheadBytes.encoded + $1.count })
        let database = try Database(client)
        database.run(EncodedCommands([command]), options: RunRequest(withVersion: true)) { [self] response in
            response.value.withUnsafeBytes { reply in
                var reader = ReplyReader(reply)
                if case .error(let text) = reader.next() { return database.fail(ErrorReply(text.text)) }
                for key in command.words.dropFirst() {
                    guard case .integer(let bits) = reader.next(), watches.keys.insert(key).inserted else { continue }
                    watches.versions.append(
                        .init(key: key, version: Version(rawValue: UInt64(truncatingIfNeeded: bits)))
                    )
                    watches.encodedBytes += Self.watchOverheadBytes.encoded + key.count
                }
                if watches.since.isNone { watches.since = response.version }
                if !database.hasRunSharded { watches.hasUnshardedKeys = true }
                watches.database = client.database
                watches.unconfirmedCount -= 1
                client.reply.ok()
            }
        }
    }

    /// Makes the next EXEC abort, because a WATCH was refused before it has reached `watch`.
    func noteFailedWatch() { watches.unconfirmedCount += 1 }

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
        guard info.isAllowedInMulti else { throw ErrorReply("LIMIT Command not allowed inside a transaction") }
        if info.session == .select, let database = try? ConnectionCommands.database(arguments[1]) {
            guard database == queue.database || queue.remote.count == 0 else { throw Self.twoDatabases }
            queue.database = database
        }
        guard info.isInterpreted || queue.local.count < Self.maxLocalCommands else {
            throw ErrorReply(
                "LIMIT a transaction may have at most \(Self.maxLocalCommands) connection commands",
                limit: .request
            )
        }
        let command = Command(info, arguments)
        try requireRoom(for: command.encodedBytes)
        if info.isInterpreted {
            queue.remote.append(command)
        } else {
            queue.local.append((queue.count, command))
            queue.localBytes += command.heldBytes
        }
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
        client.collectedBytes = encodedBytes
        reset()
        if queue.hasRejectedCommand {
            client.redirector?.noteDiscarded(queue.remote)
            throw ErrorReply("EXECABORT Transaction discarded because of previous errors.")
        }
        guard watches.database ?? queue.database == queue.database else { throw Self.twoDatabases }
        let database = try Database(client, number: queue.database)
        guard watches.unconfirmedCount == 0 else { return client.reply.nullArray() }

        var options = RunRequest(watched: watches.versions)
        options.watchVersion = watches.since
        database.run(
            queue.remote.count == 0 ? EncodedCommands([Command("ping")]) : queue.remote,
            options: options,
            ifSharded: watches.hasUnshardedKeys ? { [client] in client.reply.nullArray() } : nil
        ) { [client] response in
            if response.isConditionFailed { return client.reply.nullArray() }
            client.reply.array(queue.count)
            response.value.withUnsafeBytes { replies in
                var reader = ReplyReader(replies)
                var local = queue.local[...]
                for index in 0..<queue.count {
                    if local.first?.index == index {
                        let command = local.removeFirst().command
                        command.withArguments { execute(command.info, $0) }
                    } else {
                        client.relay(reader.skip() ?? ErrorReply.malformedReply)
                    }
                }
            }
        }
    }
}
