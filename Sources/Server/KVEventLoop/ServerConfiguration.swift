package import KVCore
package import KVServerProtocol
import KVWire

/// A server's listeners and threads, and the limits and timeouts of its connections.
package struct ServerConfiguration: Sendable {
    package var listeners: [ListenerConfiguration]
    /// Each thread runs a loop of its own; a connection stays with one of them.
    package var threadCount: Int
    package var requestLimit: RequestLimit

    /// Once a connection's responses reach this size, the loop moves on, so that other connections do not wait long. A
    /// client that never reads costs this much memory, plus one response.
    package var outputLimitBytes = 256 << 10
    /// The initial memory limit of all connections together; `EpollServer.limitMemory` changes it. It covers incomplete
    /// requests above `freeInputBytes`, and unsent responses. Above the limit, connections are evicted by their size
    /// and idle time.
    package var memoryBudgetBytes = Self.defaultMemoryBudgetBytes
    /// The minimum transfer rate of a request or response. A slower connection is closed after
    /// `frameTimeoutMilliseconds` or `sendTimeoutMilliseconds`.
    package var leastBytesPerSecond = Self.defaultLeastBytesPerSecond
    /// The longest wait of a request of an overloaded caller. After that it is shed. With 0, nothing is shed.
    package var maxWaitMilliseconds: UInt64 = 100
    /// The connection limit. If nil, it is derived from the limit on open files.
    package var maxConnections: Int?
    /// How many connections the limit on open files has room for. If nil, the process's limit decides.
    package var maxSockets: Int?
    /// How many connections are reserved for other nodes and operators. The default is a quarter, but at most 64.
    package var reservedConnections: Int?

    /// How long a new client may take to send the preface, and its token.
    package var prefaceTimeoutMilliseconds: UInt64 = 10_000
    /// How long a new client has to authenticate while the server is near its connection limit.
    package var trialMilliseconds: UInt64 = 1_000
    /// How long an incomplete frame may arrive more slowly than `leastBytesPerSecond` before its connection is closed.
    package var frameTimeoutMilliseconds: UInt64 = 30_000
    /// How long a client may leave its responses unread.
    package var sendTimeoutMilliseconds: UInt64 = 30_000
    /// How long a connection that was refused is kept, so that the client can read why.
    package var lingerMilliseconds: UInt64 = 1_000

    package static let defaultMemoryBudgetBytes = 512 << 20
    package static let defaultLeastBytesPerSecond = 16 << 10

    /// An incomplete frame up to this size is not charged to the memory budget.
    static let freeInputBytes = 4096

    package var connectionLimit: Int { maxConnections ?? OpenFileLimit.maxConnections }
    var reservedLimit: Int { reservedConnections ?? min(64, connectionLimit / 4) }

    package init(host: String, port: UInt16, threadCount: Int = 1, limits: Limits = Limits()) {
        self.init(listeners: [ListenerConfiguration(host: host, port: port)], threadCount: threadCount, limits: limits)
    }

    package init(listeners: [ListenerConfiguration], threadCount: Int = 1, limits: Limits = Limits()) {
        precondition(threadCount > 0, "a server needs a thread")
        self.listeners = listeners
        self.threadCount = threadCount
        requestLimit = RequestLimit(bytes: limits.maxPayloadBytes)
    }
}
