internal import KVEventLoop
internal import KVMetadata
internal import KVRedisCommands
internal import KVServerProtocol
internal import KVWire
internal import Synchronization

/// What all commands of one connection share: who the client is, what it has selected, and its unsent replies.
final class Client {
    let number: UInt64
    let port: RedisPort
    let loop: SessionLoop
    /// The size limit of a request. It also applies to a transaction, and to a reply that the port assembles.
    let limit: RequestLimit
    let meter: CommandMeter
    let listing: ClientList.Entry
    let calls = Calls()
    /// The current command or batch, if it needs the Runs of several hash slots.
    var slotRuns: (any SlotRuns)?
    let queue = CommandQueue()
    /// Nil unless this is a connection of the Cluster port.
    let redirector: Redirector?
    /// Where the connection's unfinished SCAN goes on, and the slots that it lists.
    var lastScan: (cursor: UInt64, slots: SlotSet)?
    let replies = OutputBuffer(capacity: OutputBuffer.sessionBytes)
    var database = 0
    var resp3 = false
    /// Whether the server is shutting down, so that the client's next operation ends the input.
    var isDraining = false
    var name: [UInt8] = [] { didSet { listing.identity.withLock { $0.name = String(decoding: name, as: UTF8.self) } } }
    /// The memory that the current command holds: copies of its arguments, and its partial results.
    var collectedBytes = 0
    /// The memory of the keys that KEYS has found so far. Only the connections' memory budget limits it.
    var listedBytes = 0
    /// It is sent before `replies`, so that no published message gets into it.
    var longReply = LongReply()
    /// The memory of the subscriptions' patterns, and of the messages that they hold back.
    var subscriptionBytes = 0
    /// The feeds whose latest messages have yet to be written, oldest first.
    var unreadFeeds: ArraySlice<FeedMember> = []
    /// Whether the loop has been asked to wake the session, and has not done so yet.
    var isWaking = false
    /// How often the connection's token has been set.
    private(set) var loginCount = 0
    /// Whether the connection runs no further commands, and closes once its replies are sent.
    private(set) var isClosing = false

    /// Checks tokens. It is nil if the server requires none.
    private let authenticator: (any Authenticator)?
    private var token: [UInt8]?
    private var wasKnown = false
    private let configuration: ServerConfiguration

    init(_ context: SessionContext, port: RedisPort, configuration: ServerConfiguration) {
        number = context.connection
        self.port = port
        loop = context.loop
        limit = configuration.requestLimit
        self.configuration = configuration
        authenticator = context.authenticator
        redirector = port.isForCluster ? Redirector(port, queue: queue) : nil
        meter = CommandMeter(context)
        listing = ClientList.Entry(number: number, address: context.address, now: meter.now)
    }

    var reply: ReplyWriter { ReplyWriter(replies, resp3: resp3) }
    /// Whether a command that is not the `Pipeline`'s has yet to be answered.
    var isCommandUnderWay: Bool { calls.isCommandUnderWay || slotRuns != nil }
    var maxConnections: Int { configuration.connectionLimit }

    /// Makes the queue's first command the current one.
    func begin(_ command: CommandInfo?, length: Int) {
        meter.begin(command, arrivedAt: queue.arrivalTime(ofFirst: length))
    }

    /// Passes on one reply of the node.
    func relay(_ reply: Bytes) {
        replies.append(reply)
        meter.note(reply: reply)
    }

    func fail(_ error: ErrorReply) {
        reply.error(error.text)
        meter.fail(error.outcome ?? CallOutcome(redisError: error.text.utf8))
        if let limit = error.limit { port.host.noteExceeded(limit) }
        if error.isOutage { queue.refuseQueued(now: meter.now) }
    }

    /// Replies with an array whose elements are encoded already. They are sent over several turns.
    func reply(withArrayOf count: Int, in pieces: [[UInt8]]) {
        reply.array(count)
        longReply = LongReply([Array(replies.bytes)] + pieces)
        replies.clear()
        listedBytes = 0
    }

    func close(with error: ErrorReply? = nil) {
        if let error, !isClosing { fail(error) }
        isClosing = true
    }

    /// Has the loop write the replies and take a poll, outside of the connection's turn.
    func wake() { if !exchange(&isWaking, with: true) { loop.wake(number) } }

    // MARK: Access

    /// Whether the client has authenticated with a token or certificate, or needs neither. Permissions are checked
    /// later, by the node.
    var isKnown: Bool {
        if !wasKnown { reviewAccess() }
        return wasKnown
    }

    /// The client's name and permissions. The port uses them only to count subscribers and to avoid needless requests.
    var grant: CallerGrant {
        guard let authenticator else { return CallerGrant(readPrefixes: [[]], writePrefixes: [[]]) }
        return authenticator.grant(of: number) ?? CallerGrant()
    }

    /// Whether the client may list the keys with this prefix, and write some of them.
    func mayWrite(_ prefix: [UInt8]) -> Bool {
        grant.readPrefixes.contains { prefix.starts(with: $0) }
            && grant.writePrefixes.contains { prefix.starts(with: $0) || $0.starts(with: prefix) }
    }

    func reviewAccess() {
        wasKnown = authenticator?.isKnown(number) ?? true
        let token = wasKnown ? grant.name : nil
        listing.identity.withLock { $0.token = token }
    }

    /// Authenticates with a token. If it is wrong, the connection keeps its previous token.
    func logIn(token candidate: Bytes) throws(ErrorReply) {
        let previous = token
        present(Array(candidate))
        if isKnown { return }
        recordRefusal()
        present(previous)
        throw ErrorReply("WRONGPASS invalid username-password pair or user is disabled.")
    }

    func requireToken() throws(ErrorReply) {
        reviewAccess()
        if isKnown { return }
        recordRefusal()
        throw ErrorReply("NOAUTH Authentication required.")
    }

    /// Returns to the settings of a new connection.
    func reset() {
        database = 0
        resp3 = false
        name = []
        present(nil)
    }

    private func present(_ token: [UInt8]?) {
        self.token = token
        loginCount += 1
        authenticator?.present(token: token, on: number)
        reviewAccess()
    }

    private func recordRefusal() { _ = authenticator?.refuse(.run, on: number) }
}

extension OutputBuffer {
    /// The initial size of each buffer of a session.
    static var sessionBytes: Int { 1024 }

    /// The bytes charged to the connections' memory budget. A buffer of up to 8 KiB is not charged.
    var chargedBytes: Int { capacity > 8 * Self.sessionBytes ? capacity : 0 }
}
