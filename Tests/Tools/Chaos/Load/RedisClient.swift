internal import Foundation

/// Sends commands to a database that the history lacks. It keeps its connection for as long as that works, and then
/// turns to the next node.
struct RedisClient {
    static let database = 2
    /// Native clients find the keys of the database under this prefix.
    static let keyPrefix = "{db\(database)}:"
    private static let retryTime = Duration.seconds(60)

    private let cluster: ChaosCluster
    private var nodes: [String]
    private var connection: RedisConnection?

    /// - Parameter nodes: those to connect to, in their order.
    init(_ cluster: ChaosCluster, nodes: [String]) {
        self.cluster = cluster
        self.nodes = nodes
    }

    /// Blocks until the reply has come.
    /// - Throws: if the reply is an error that no fault explains, such as OOM or NOSCRIPT.
    mutating func send(_ words: [String]) throws -> RedisConnection.Reply {
        if connection == nil { connection = try connect() }
        let reply = try connection?.send(words.map { Array($0.utf8) }) ?? .refused
        if reply == .inDoubt { connection = nil }
        return reply
    }

    /// Sends a command until it succeeds. It must do no harm if it takes effect twice.
    mutating func complete(_ words: [String]) throws {
        let deadline = ContinuousClock.now + Self.retryTime
        while ContinuousClock.now < deadline {
            if case .value = try send(words) { return }
            usleep(100_000)
        }
        throw ChaosError("\(words[0]) has failed for \(Self.retryTime)")
    }

    private mutating func connect() throws -> RedisConnection? {
        let node = nodes.removeFirst()
        nodes.append(node)
        let connection = try RedisConnection(to: cluster.server(node), of: cluster.base)
        let reply = try connection?.send(["SELECT", "\(Self.database)"].map { Array($0.utf8) })
        return reply == .value([]) ? connection : nil
    }
}
