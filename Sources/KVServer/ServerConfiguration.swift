package import KVCore

/// Where a server listens, with how many threads, and what it spends at most on its connections.
package struct ServerConfiguration: Sendable {
    package var listeners: [ListenerConfiguration]
    /// Each thread runs a loop of its own; a connection stays with one of them.
    package var threadCount: Int
    package var limits: Limits

    /// Where a batch of responses, and so a connection's turn, ends: others wait for so much at most, and a client that
    /// never reads costs this and one response more.
    package var outputLimitBytes = 256 << 10
    /// What all connections together may hold: incomplete requests (below `freeInputBytes` they are not counted), those
    /// whose answers are still to come, and answers that are not read. Beyond it the connection that holds most ends.
    package var memoryBudgetBytes = Self.defaultMemoryBudgetBytes
    /// Who sends a request or reads an answer more slowly ends, after `frameTimeoutMilliseconds` or
    /// `sendTimeoutMilliseconds`.
    package var leastBytesPerSecond = Self.defaultLeastBytesPerSecond
    /// How many requests of a connection are answered before others have their turn.
    package var maxRequestsPerTurn = 1024
    /// How long a request may wait in a server that stays behind; those that have are refused. 0 = nothing is.
    package var maxWaitMilliseconds: UInt64 = 100
    /// nil = what the limit on open files leaves room for.
    package var maxConnections: Int?
    /// How many of them other nodes and operators alone may have; nil = a quarter, 64 at the most.
    package var reservedConnections: Int?

    /// How long a new client may take to send the preface, and its token.
    package var prefaceTimeoutMilliseconds: UInt64 = 10_000
    /// How long a client that does not show that it may stay keeps its connection while others are turned away.
    package var trialMilliseconds: UInt64 = 1_000
    /// How long a frame may rest incomplete without enough bytes arriving.
    package var frameTimeoutMilliseconds: UInt64 = 30_000
    /// How long a client may leave its responses unread.
    package var sendTimeoutMilliseconds: UInt64 = 30_000
    /// How long a connection that was refused is kept, so that the client can read why.
    package var lingerMilliseconds: UInt64 = 1_000

    package static let defaultMemoryBudgetBytes = 512 << 20
    package static let defaultLeastBytesPerSecond = 16 << 10

    /// What a connection may hold of an incomplete frame even when others have used up the budget.
    static let freeInputBytes = 4096
    /// Requests of a connection whose answers are still to come do not count below this, and beyond the other one no
    /// more are read: a client whose writes wait for a replica can go on reading, within reason.
    static let freeOwedBytes = 256 << 10
    static let owedLimitBytes = 16 << 20

    var connectionLimit: Int { maxConnections ?? OpenFileLimit.maxConnections }
    var reservedLimit: Int { reservedConnections ?? min(64, connectionLimit / 4) }

    package init(host: String, port: UInt16, threadCount: Int = 1, limits: Limits = Limits()) {
        self.init(listeners: [ListenerConfiguration(host: host, port: port)], threadCount: threadCount, limits: limits)
    }

    package init(listeners: [ListenerConfiguration], threadCount: Int = 1, limits: Limits = Limits()) {
        precondition(threadCount > 0, "a server needs a thread")
        self.listeners = listeners
        self.threadCount = threadCount
        self.limits = limits
    }
}
