import KVCore
import KVEventLoop
import KVMetadata
import KVRedisCommands
import KVRedisKeys
import KVServerProtocol
import KVWire
import Synchronization

@testable import KVRedisPort

/// A Redis session without a socket, in a sharded database. The test plays its client and its node.
final class SessionDriver {
    struct Run {
        let id: UInt32
        let partition: Int
        /// The words of all its commands.
        let text: String
    }

    private struct UncountedSubscribers: SubscriberRegistry {
        func add(_ subscriber: Subscriber) {}
        func remove(_ subscriber: Subscriber) {}
        func removeSoon(_ subscribers: [Subscriber]) {}
        func eventLetters(of caller: String, in database: Int) -> String? { nil }
        func setEventLetters(_ letters: String, of caller: String, in database: Int) {}
    }

    /// Database 1 is in shard 2, and all else in shard 1.
    final class Host: RedisHost {
        let shardedDatabases = ShardedDatabases()
        let known = Mutex(RedisMasters(count: 1))
        let pipelines = Mutex<[Int]>([])
        let stopwatch = Mutex(StopwatchTime.zero)

        var masters: RedisMasters { known.withLock { $0 } }
        var memory: (used: Int, resident: Int, limit: Int) { (0, 0, 0) }
        var now: MonotonicTime { .zero }
        var expensiveCalls: [SlowCall] { [] }
        var protectedDatabases: [Int] { [] }
        var statistics: RedisStatistics { fatalError("no test sends INFO") }
        var subscribers: any SubscriberRegistry { UncountedSubscribers() }
        var audit: AuditLog { fatalError("no test flushes") }

        func shard(of key: [UInt8]) -> Int { key.starts(with: "{db1}".utf8) ? 2 : 1 }
        func isUnassigned(_ shard: Int) -> Bool { false }
        func topology(of key: [UInt8]) -> RedisTopology { fatalError("no test asks for a primary") }
        func noteExceeded(_ limit: ExceededLimit.Kind) {}
        func noteClusterClient() {}
        func noteCrossSlotPipeline(writeCount: Int, in database: Int) { pipelines.withLock { $0.append(writeCount) } }
    }

    let configuration = ServerConfiguration(listeners: [], threadCount: 1)
    private let host = Host()
    let client: Client
    let session: any PortSession
    let fence: SentinelFence

    init(isForCluster: Bool = true) {
        let port = RedisPort(host: host)
        fence = port.fence
        port.layouts.markSharded(0)
        let meter = CallMeter { [host] in host.stopwatch.withLock { $0 } }
        let context = SessionContext(connection: 1, address: "test", authenticator: nil, meter: meter)
        client = Client(context, port: isForCluster ? port.forClusterClients : port, configuration: configuration)
        session = RedisSession(client, configuration)
    }

    /// The number of writes of each pipeline that the port has reported to the node.
    var crossSlotPipelines: [Int] { host.pipelines.withLock { $0 } }

    func setMasters(_ masters: RedisMasters) { host.known.withLock { $0 = masters } }

    /// Advances the time, and runs the session's timer if it has asked for one.
    func pass(milliseconds: UInt64) {
        host.stopwatch.withLock { $0 = $0.later(byNanoseconds: milliseconds * 1_000_000) }
        if session.needsTimer { _ = session.endStalledCalls(now: .zero) }
    }

    func receive(_ commands: String...) { receive(commands) }

    func receive(_ commands: [String]) {
        let bytes = Command.encode(each: commands.map { $0.split(separator: " ").map { Array($0.utf8) } })
        let arrival = Arrival(time: host.stopwatch.withLock { $0 })
        bytes.withUnsafeBytes { session.receive($0, arrival, now: .zero) }
    }

    func takeRuns(atMost limit: Int = .max) throws -> [Run] {
        let frames = UnsafeMutableBufferPointer<RequestFrame>.allocate(capacity: 1)
        defer { frames.deallocate() }
        var runs: [Run] = []
        while runs.count < limit, session.peekRequests(into: frames, now: .zero, turn: .endless) == 1 {
            let request = try RunRequest(decoding: frames[0].payload)
            let words = Self.lines(of: request.commands).filter { !$0.hasPrefix("*") && !$0.hasPrefix("$") }
            runs.append(Run(id: frames[0].requestID, partition: request.partition, text: words.joined(separator: " ")))
            session.removeRequests(1)
        }
        return runs
    }

    /// - Parameter remaining: the number of commands at the end that did not run.
    func answer(_ run: Run, _ lines: String..., remaining: Int64 = 0) {
        let response = MutationResponse(value: Array(lines.map { $0 + "\r\n" }.joined().utf8), counter: remaining)
        deliver(response.encoded(), code: 0, to: run)
    }

    func fail(_ run: Run, _ code: StatusCode) { deliver([], code: RPCError(code, "").headerCode, to: run) }

    func fail(_ run: Run, _ error: RPCError) {
        let output = OutputBuffer(capacity: 1024)
        ResponseFrames().error(run.id, error, to: output)
        withExtendedLifetime(output) { session.deliver($0.bytes) }
    }

    func takeOutput() -> [UInt8] {
        let output = OutputBuffer(capacity: 1024)
        _ = session.write(to: output, limit: .max)
        return withExtendedLifetime(output) { Array($0.bytes) }
    }

    /// The lines that the client has got since the last call. An error other than MOVED is cut down to its code.
    func takeReplies() -> [String] {
        Self.lines(of: takeOutput()).map { $0.hasPrefix("-MOVED") ? $0 : String($0.prefix { $0 != " " }) }
    }

    private func deliver(_ payload: [UInt8], code: UInt16, to run: Run) {
        Self.deliver(payload, code: code, to: run.id, of: session)
    }

    static func deliver(_ payload: [UInt8], code: UInt16, to requestID: UInt32, of session: any PortSession) {
        let header = FrameHeader(
            type: .response,
            code: code,
            requestID: requestID,
            auxiliary: 0,
            payloadLength: payload.count
        )
        var frame = [UInt8](repeating: 0, count: FrameHeader.byteCount) + payload
        frame.withUnsafeMutableBytes { header.write(to: $0.baseAddress!) }
        frame.withUnsafeBytes(session.deliver)
    }

    private static func lines(of bytes: [UInt8]) -> [String] {
        String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline).map(String.init)
    }
}
