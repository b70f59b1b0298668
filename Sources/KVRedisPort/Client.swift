internal import KVRedis
internal import KVWire

/// What all commands of one connection share: who the client is, what it has selected, and its unsent replies.
final class Client {
    let number: UInt64
    let port: RedisPort
    /// The largest request. It also limits a transaction, and a reply that the port assembles.
    let limit: RequestLimit
    let calls = Calls()
    let queue = CommandQueue()
    let replies = OutputBuffer(capacity: OutputBuffer.sessionBytes)
    @exclusivity(unchecked) var database = 0
    @exclusivity(unchecked) var resp3 = false
    var name: [UInt8] = []
    /// The size of the partial results that the current command has collected.
    @exclusivity(unchecked) var collectedBytes = 0
    /// No further command runs, and the connection closes when its replies are sent.
    @exclusivity(unchecked) private(set) var isClosing = false

    /// Nil if the server needs no tokens.
    private let authenticator: (any Authenticator)?
    private var token: [UInt8]?
    @exclusivity(unchecked) private var wasKnown = false

    init(number: UInt64, port: RedisPort, limit: RequestLimit, authenticator: (any Authenticator)?) {
        self.number = number
        self.port = port
        self.limit = limit
        self.authenticator = authenticator
    }

    var reply: ReplyWriter { ReplyWriter(replies, resp3: resp3) }

    func fail(_ error: ErrorReply) {
        reply.error(error.text)
        if error.isOutage { queue.refuseQueued() }
    }

    func close(with error: ErrorReply? = nil) {
        if let error, !isClosing { fail(error) }
        isClosing = true
    }

    // MARK: Access

    /// The server knows the client's token or certificate, or needs neither. The node checks the permissions.
    var isKnown: Bool {
        if !wasKnown { reviewAccess() }
        return wasKnown
    }

    func reviewAccess() { wasKnown = authenticator?.isKnown(number) ?? true }

    /// After a wrong token, the previous one still counts.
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
        (database, resp3, name) = (0, false, [])
        present(nil)
    }

    private func present(_ token: [UInt8]?) {
        self.token = token
        authenticator?.present(token: token, on: number)
        reviewAccess()
    }

    private func recordRefusal() { _ = authenticator?.refuse(.run, on: number) }
}

extension OutputBuffer {
    /// The initial size of each buffer of a session.
    static var sessionBytes: Int { 1024 }

    /// The memory that counts against the budget of connections. The little that `clear` keeps is free.
    var chargedBytes: Int { capacity > 8 * Self.sessionBytes ? capacity : 0 }
}
