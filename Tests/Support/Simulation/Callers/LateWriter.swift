internal import KVCore
internal import KVWire

/// Sends writes of each kind to a node, and never retries them. Each has a value of its own, by which
/// `LateWriteChecker` knows it even if it has no id.
package final class LateWriter {
    package enum Kind: Sendable, CaseIterable {
        case withoutID, withID, routed, redis

        /// The key of the record that it writes.
        package var key: String { self == .redis ? "{db\(LateWriter.database)}:late" : "late \(self)" }
    }

    /// The machine that it runs on.
    package static let machine = "caller"
    static let valuePrefix = "late write "
    static let database = 9
    private static let timeoutMilliseconds: UInt64 = 1000
    /// A Redis connection stays open for so long, so that only a command's age can keep it from being executed.
    private static let patienceMilliseconds: UInt64 = 15_000

    private let cluster: SimulatedCluster
    private let redis: RedisClients?
    /// The Redis connections that wait for no reply, by node.
    private var idle: [String: RedisConnection] = [:]
    private var count = 0

    /// - Parameter redis: nil if the history has no Redis callers.
    init(_ cluster: SimulatedCluster, redis: RedisClients?) {
        self.cluster = cluster
        self.redis = redis
    }

    /// Creates the writer of a scripted story.
    package convenience init(_ cluster: SimulatedCluster) {
        self.init(cluster, redis: RedisClients(Scenario(seed: 1), cluster))
    }

    /// Returns the value of a write that a `LateWriter` has sent, also if a node forwards it.
    static func value(in write: any MutationRequest) -> [UInt8]? {
        guard let bytes = (write as? SetRequest)?.value ?? (write as? RunRequest)?.commands,
            bytes.count < 100, let start = bytes.firstRange(of: valuePrefix.utf8)?.lowerBound
        else { return nil }
        return Array(bytes[start...].prefix { $0 != UInt8(ascii: "\r") })
    }

    func writeEachKind(at nodes: [String]) {
        for node in nodes {
            for kind in Kind.allCases { write(kind, at: node) }
        }
    }

    /// Sends a write, and returns its value.
    @discardableResult
    package func write(_ kind: Kind, at node: String) -> String {
        count += 1
        let value = "\(Self.valuePrefix)\(count)"
        if kind == .redis {
            send([["SET", "late", value]], to: node) { _ in }
            return value
        }
        var request = SetRequest(key: Array(kind.key.utf8), value: Array(value.utf8))
        if kind == .withID { request.requestID = cluster.newRequestID(on: Self.machine) }
        cluster.send(
            request,
            from: Self.machine,
            to: node,
            isRouted: kind == .routed,
            timeoutMilliseconds: Self.timeoutMilliseconds
        ) { _ in }
        return value
    }

    /// Sends a Redis pipeline. `done` gets the replies, with only the code of an error.
    package func send(_ commands: [[String]], to node: String, _ done: @escaping ([String]) -> Void) {
        guard let redis else { return }
        let connection = idle.removeValue(forKey: node) ?? redis.connect(database: Self.database, to: node)
        connection.send(commands, waitMilliseconds: Self.patienceMilliseconds) { [self] replies in
            if connection.isOpen { idle.updateValue(connection, forKey: node)?.close() }
            done(replies.flatMap(\.words))
        }
    }
}
