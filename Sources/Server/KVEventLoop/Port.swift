package import KVCore
package import KVServerProtocol
package import KVWire

/// A protocol other than ShardKV's own. It only translates: the loop does the accepting, TLS, limits, scheduling and
/// draining, and the handler checks the permissions and executes the requests.
package protocol Port: Sendable {
    /// Whether the TLS handshake must negotiate HTTP/2 through ALPN.
    var isHTTP2: Bool { get }

    /// Creates the session of a new connection, on the thread of its loop.
    func makeSession(_ context: SessionContext, configuration: ServerConfiguration) -> any PortSession
}

/// What a session gets from its event loop.
package struct SessionContext {
    /// The connection's number.
    package let connection: UInt64
    /// The client's host and port.
    package let address: String
    /// Nil if the server requires no tokens.
    package let authenticator: (any Authenticator)?
    /// The session ends each of its calls here.
    package let meter: CallMeter
    /// It is the same for all sessions of the event loop.
    package let loop: SessionLoop

    package init(
        connection: UInt64,
        address: String,
        authenticator: (any Authenticator)?,
        meter: CallMeter,
        loop: SessionLoop = SessionLoop()
    ) {
        self.connection = connection
        self.address = address
        self.authenticator = authenticator
        self.meter = meter
        self.loop = loop
    }
}

/// What the loop knows of the bytes of one read.
package struct Arrival {
    /// The earliest time at which they can have reached this machine.
    package let time: StopwatchTime
    /// Whether more bytes were waiting behind them.
    package let hasMore: Bool

    package init(time: StopwatchTime, hasMore: Bool = false) {
        self.time = time
        self.hasMore = hasMore
    }
}

/// The protocol state of one connection of a `Port`. It does no I/O: it turns the client's bytes into ShardKV requests,
/// and ShardKV's RESPONSE frames into bytes for the client.
///
/// A client's *call* is one operation in its own protocol, such as a gRPC call. Times come from `SteadyClock`.
package protocol PortSession: AnyObject {
    /// Consumes bytes that have arrived from the client.
    func receive(_ bytes: UnsafeRawBufferPointer, _ arrival: Arrival, now: MonotonicTime)
    /// Whether the loop should read from the client. By default, it reads only while there is no unsent output.
    func wantsInput(hasUnsentOutput: Bool) -> Bool
    /// Handles the client's half-close of the connection.
    /// - Returns: true to keep the session running until `isOver`. With false, the default, only the requests in flight
    ///   are answered.
    func finishAfterEndOfInput() -> Bool

    /// Fills `requests` with the next requests for the handler, after answering earlier ones that need no handler. It
    /// yields none while the client has many unread responses, and stops answering by itself once `turn` is over.
    /// - Returns: the number of requests. They are valid until the next call of any other function.
    func peekRequests(into requests: UnsafeMutableBufferPointer<RequestFrame>, now: MonotonicTime, turn: Turn) -> Int
    /// Removes the first `count` peeked requests, which the handler has accepted.
    func removeRequests(_ count: Int)
    /// Returns and forgets the ids of the requests that the client cancelled after the handler had accepted them.
    func takeCancelled() -> [UInt32]
    /// Consumes complete RESPONSE frames from the handler. Their calls may have been cancelled meanwhile.
    func deliver(_ frames: UnsafeRawBufferPointer)
    /// Called for each `SessionLoop.wake`, before the session may write.
    /// - Returns: a short request that other sessions depend on. The handler gets it at once, even if this client has
    ///   unread responses. It is valid until it is answered.
    func takeSharedRequest() -> RequestFrame?

    /// Appends bytes for the client, until `output` holds `limit` bytes or more. A session writes nothing before the
    /// client's first bytes.
    /// - Returns: whether the session has more to write, or more requests for the handler.
    func write(to output: OutputBuffer, limit: Int) -> Bool

    /// The memory that the session's calls use, in bytes.
    var heldBytes: Int { get }
    /// Whether any accepted call has not been answered yet. A graceful shutdown waits for those.
    var hasOpenCalls: Bool { get }
    /// Returns whether request or response bytes have moved since this was last asked. When memory is short, idle
    /// connections are evicted before active ones.
    func takeProgress() -> Bool
    /// Whether the client has shown that it speaks the protocol.
    var isEstablished: Bool { get }
    /// Whether the client has yet to provide the TLS or the token that the server requires.
    var isAnonymous: Bool { get }
    /// Whether the session has finished, so that the loop should close the connection after sending its output.
    var isOver: Bool { get }

    /// Tells the session that its client uses plaintext at a port that requires TLS.
    func noteMissingTLS()
    /// Checks the client's token again, after the server's list of tokens has changed.
    func reviewAccess()
    /// Sets the answer to health checks.
    func setServing(_ isServing: Bool)
    /// Fails the calls whose bytes move too slowly.
    /// - Returns: when this function should be called again.
    func endStalledCalls(now: MonotonicTime) -> MonotonicTime
    /// If true, the loop calls `endStalledCalls` at its next deadline check, even if that is earlier than requested.
    var needsTimer: Bool { get }
    /// Stops accepting calls, and tells the client to use another server. Calls in flight continue.
    func beginDraining()
    /// Tells the client that the connection is being closed immediately.
    func abort()
}

extension PortSession {
    package func wantsInput(hasUnsentOutput: Bool) -> Bool { !hasUnsentOutput }
    package func finishAfterEndOfInput() -> Bool { false }
    package func takeSharedRequest() -> RequestFrame? { nil }
    package var needsTimer: Bool { false }
}
