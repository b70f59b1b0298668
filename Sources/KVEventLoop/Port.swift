package import KVCore
package import KVWire

/// A protocol other than ShardKV's own. It only translates: the loop does the accepting, TLS, limits, shedding and
/// draining, and the handler checks the permissions and executes the requests.
package protocol Port: Sendable {
    /// TLS must negotiate HTTP/2 for it.
    var isHTTP2: Bool { get }

    /// For a new connection, on the thread of its loop.
    /// - Parameters:
    ///   - connection: its number.
    ///   - authenticator: nil = the server wants no tokens.
    func makeSession(connection: UInt64, authenticator: (any Authenticator)?, configuration: ServerConfiguration)
        -> any PortSession
}

/// One connection of a `Port`, without I/O: bytes in → requests out, RESPONSE frames in → bytes out. Times are those of
/// the steady clock, in milliseconds.
package protocol PortSession: AnyObject {
    /// Takes all bytes that have arrived.
    func receive(_ bytes: UnsafeRawBufferPointer, now: MonotonicTime)
    /// Whether the loop should read from the client. By default it does unless the client has answers to read first.
    func wantsInput(hasUnsentOutput: Bool) -> Bool
    /// The client has closed its side.
    /// - Returns: true if the session goes on until `isOver`. By default only the requests under way are answered.
    func finishAfterEndOfInput() -> Bool

    /// Shows the next requests for the handler, and answers those before them that need no handler. It shows none
    /// while it holds many answers that the client does not take.
    /// - Returns: how many are in `requests`. They hold until the next call of any other function.
    func peekRequests(into requests: UnsafeMutableBufferPointer<RequestFrame>, now: MonotonicTime) -> Int
    /// The handler has taken the first of these requests.
    func removeRequests(_ count: Int)
    /// The ids of the requests that the handler has taken, and whose callers have given up since the last call.
    func takeCancelled() -> [UInt32]
    /// Takes whole RESPONSE frames. Their callers may have left.
    func deliver(_ frames: UnsafeRawBufferPointer)

    /// Appends what it has for the client, until `output` holds `limit` bytes or more. It has nothing before
    /// the client's first bytes.
    /// - Returns: whether it has more to write, or more requests to show.
    func write(to output: OutputBuffer, limit: Int) -> Bool

    /// The memory of its calls.
    var heldBytes: Int { get }
    /// It has accepted calls for the handler whose answers have not left. A drain waits for them.
    var hasOpenCalls: Bool { get }
    /// Whether bytes of a request or an answer have moved since the last call. Active connections keep their memory.
    func takeProgress() -> Bool
    /// The client has shown that it speaks the protocol.
    var isEstablished: Bool { get }
    /// The server wants TLS or a token, and would allow no call of this client so far.
    var isAnonymous: Bool { get }
    /// The connection closes when its output is sent.
    var isOver: Bool { get }

    /// The client speaks no TLS at a port that requires it.
    func noteMissingTLS()
    /// The list of tokens has changed.
    func reviewAccess()
    /// Whether the node wants calls, for those who ask for its health.
    func setServing(_ isServing: Bool)
    /// Ends calls whose bytes move too slowly.
    /// - Returns: when it wants to look again.
    func endStalledCalls(now: MonotonicTime) -> MonotonicTime
    /// It needs `endStalledCalls` at the loop's next check of deadlines, whatever that has returned.
    var needsTimer: Bool { get }
    /// Takes no more calls, and tells the client to make them elsewhere. Those under way go on.
    func beginDraining()
    /// Tells the client that the connection ends at once.
    func abort()
}

extension PortSession {
    package func wantsInput(hasUnsentOutput: Bool) -> Bool { !hasUnsentOutput }
    package func finishAfterEndOfInput() -> Bool { false }
    package var needsTimer: Bool { false }
}
