internal import KVRedisCommands
internal import KVServerProtocol
internal import KVShardMap
internal import KVWire

/// An error as a Redis client gets it.
struct ErrorReply: Error {
    /// The message, which begins with an error code. That is `LIMIT`, not `ERR`, if Redis would not have refused.
    private(set) var text: String
    /// Whether the shard was unavailable or did not answer in time. Commands queued behind this one must then not run.
    private(set) var isOutage = false
    /// Whether the command may have written despite the error.
    private(set) var isInDoubt = false
    /// What the metrics count, if not the error's code.
    private(set) var outcome: CallOutcome?
    /// The port's own limit that the command has exceeded. The node counts the limits that it enforces.
    private(set) var limit: ExceededLimit.Kind?

    init(_ text: String, limit: ExceededLimit.Kind? = nil) {
        self.text = text
        self.limit = limit
    }
    init(_ limit: ExceededLimit) { self.init(limit.reply, limit: limit.kind) }

    /// - Parameter mayHaveWritten: whether the failed command was a write.
    init(_ error: RPCError, mayHaveWritten: Bool) {
        let code: String
        // A node treats every Run as a write, so its message would alarm the caller of a read.
        let isReadInDoubt = error.reason == .indeterminate && !mayHaveWritten
        var message = isReadInDoubt ? "the shard has not answered in time" : error.message
        // The client has never heard of the method that carries out its command.
        if message.hasPrefix("kv.Kv.") { message = "this command" + message.drop { $0 != " " } }
        switch (error.code, error.reason) {
        case (_, .indeterminate), (.unknown, _), (.deadlineExceeded, _), (.cancelled, _), (.internal, _):
            code = mayHaveWritten ? "INDETERMINATE" : "TRYAGAIN"
            isOutage = true
            isInDoubt = mayHaveWritten
        case (.unavailable, _), (_, .overloaded), (_, .notHosted), (_, .wrongView), (_, .tooOld):
            code = "TRYAGAIN"
            isOutage = true
        case (_, .memoryFull): code = "OOM"
        case (.permissionDenied, _): code = "NOPERM"
        case (.unauthenticated, _): code = "NOAUTH"
        // The errors that Redis has too are among the replies of a Run, and do not refuse it.
        default: code = "LIMIT"
        }
        text = "\(code) \(message)"
    }

    /// This error as the reply to a multi-step command in which an earlier step has already written.
    var afterPartialWrite: Self {
        var reply = self
        if !isInDoubt { reply.text = "INDETERMINATE the command was executed only in part: \(text)" }
        return reply
    }

    static let syntax = Self("ERR syntax error")
    static let notAnInteger = Self("ERR value is not an integer or out of range")
    static let crossSlot = Self("CROSSSLOT Keys in request don't hash to the same slot")
    static let longReply = Self(
        "LIMIT the command needs too much memory: use fewer keys or scripts at once",
        limit: .reply
    )
    static let tooManyWords = Self(
        "LIMIT a command may have at most \(CommandParser.maxWords - 1) arguments: split it",
        limit: .request
    )
    static let notExecuted = Self("TRYAGAIN not executed, because an earlier command of this pipeline has failed")
    static let malformed = Self("ERR the reply is malformed")
    /// The encoded stand-in for a reply that the node's response lacks.
    static var malformedReply: Bytes { Bytes(literal: "-ERR the reply is malformed\r\n") }

    static var clusterDown: Self {
        var reply = Self("CLUSTERDOWN this node is cut off from the others")
        reply.isOutage = true
        reply.outcome = CallOutcome(redisError: "TRYAGAIN".utf8)
        return reply
    }

    static func moved(_ slot: Int, to address: NodeAddress) -> Self {
        var reply = Self("MOVED \(slot) \(address.host):\(address.port)")
        reply.outcome = .ok
        return reply
    }

    static func unknownSubcommand(_ arguments: Arguments) -> Self {
        let name = arguments[1].word
        return Self(
            "ERR unknown subcommand '\(name)' or wrong number of arguments: docs/reference/redis.md lists the "
                + "supported subcommands of \(arguments[0].text.uppercased())"
        )
    }
}
