internal import Foundation
internal import KVHistory
internal import KVRedis
internal import KVSharding
internal import KVWire
internal import TestCluster

/// Sends one command after the other to the Redis ports, on keys that native callers use too. It never retries.
struct RedisCaller {
    static let keyPrefix = "{db0}:"
    /// The names of these callers in the history begin with this.
    static let namePrefix = "redis"
    private static let compareAndSet = """
        if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[1], ARGV[2]) end
        """

    private enum Reply: Equatable {
        /// Nil is a null reply.
        case value([UInt8]?)
        case refused
        case inDoubt
    }

    private let name: String
    private let cluster: ChaosCluster
    private let recorder: Recorder
    private var random: SeededRandom
    private var socket: Int32?
    private var lastValue = 0

    /// Calls until the load ends, on a thread of its own because the socket blocks.
    /// - Parameter pause: the longest time between two calls, in milliseconds.
    /// - Throws: if a reply is an error that no fault explains.
    static func run(number: Int, _ cluster: ChaosCluster, _ recorder: Recorder, pause: Int) async throws {
        try await withCheckedThrowingContinuation { continuation in
            Thread.detachNewThread {
                let random = SeededRandom.stream(UInt64(80 + number), of: cluster.scenario.seed)
                var caller = Self(name: "\(namePrefix)\(number)", cluster: cluster, recorder: recorder, random: random)
                continuation.resume(with: Result { try caller.call(pause: pause) })
            }
        }
    }

    private mutating func call(pause: Int) throws {
        defer { disconnect() }
        while recorder.isLoaded {
            let key = "key\(cluster.scenario.contents.key(&random))"
            lastValue += 1
            let value = cluster.scenario.contents.value("\(name).\(lastValue)", &random)
            switch random.number(1...10) {
            case 1...3: _ = try read(key)
            case 4, 5: try write(key, .write(value, .none), by: words("SET", key) + [value])
            case 6: try write(key, .write(nil, .none), by: words("DEL", key))
            case 7: try write(key, .write(value, .absent), by: words("SET", key) + [value] + words("NX"))
            default:
                guard let old = try read(key) else { break }
                try compareAndSet(key, from: old, to: value)
            }
            if random.chance(0.05) { disconnect() }
            usleep(UInt32(1000 * random.number(0...pause)))
        }
    }

    private func words(_ words: String...) -> [[UInt8]] { words.map { Array($0.utf8) } }

    private mutating func read(_ key: String) throws -> [UInt8]? {
        let begin = recorder.now
        guard case .value(let value) = try send(words("GET", key)) else {
            recorder.count(RecordingStore.failedReads)
            return nil
        }
        record(key, .read(value), .done, Span(begin, recorder.now))
        return value
    }

    @discardableResult
    private mutating func write(_ key: String, _ action: KVHistory.Operation.Action, by command: [[UInt8]]) throws
        -> Reply
    {
        let begin = recorder.now
        let reply = try send(command)
        switch reply {
        case .inDoubt: record(key, action, .unknown, Span(begin, Span.never))
        case .refused, .value(nil): record(key, action, .failed, Span(begin, recorder.now))
        case .value: record(key, action, .done, Span(begin, recorder.now))
        }
        return reply
    }

    /// EVAL also stores its source for a day, which scans and watchers see. So that write goes into the history too.
    /// Each call has a source of its own, because no two writes of a history may have the same value.
    private mutating func compareAndSet(_ key: String, from old: [UInt8], to value: [UInt8]) throws {
        let (source, begin) = (Array("--\(name).\(lastValue)\n\(Self.compareAndSet)".utf8), recorder.now)
        let reply = try write(
            key,
            .write(value, .value(old)),
            by: words("EVAL") + [source] + words("1", key) + [old, value]
        )
        recorder.add(
            .init(
                client: "script of \(name)",
                key: RecordSpace.script.prefix(in: RedisPartition(whole: 0)) + source.withUnsafeBytes(\.sha1Hex),
                action: .write(source, .none),
                ttlMilliseconds: 24 * 3_600_000,
                outcome: reply == .inDoubt ? .unknown : reply == .refused ? .failed : .done,
                span: Span(begin, reply == .inDoubt ? Span.never : recorder.now)
            )
        )
    }

    private func record(
        _ key: String,
        _ action: KVHistory.Operation.Action,
        _ outcome: KVHistory.Operation.Outcome,
        _ span: Span
    ) {
        recorder.add(
            .init(client: name, key: Array((Self.keyPrefix + key).utf8), action: action, outcome: outcome, span: span)
        )
    }

    private mutating func send(_ command: [[UInt8]]) throws -> Reply {
        if socket == nil {
            socket = connectedSocket(
                port: cluster.server(cluster.scenario.nodes.randomElement(using: &random)!).redisPort
            )
        }
        guard let socket else { return .refused }
        let (request, input) = (ReplyWriter(OutputBuffer(capacity: 256), resp3: false), OutputBuffer(capacity: 4096))
        request.array(command.count)
        for word in command { request.bulk(word) }
        let isSent =
            Glibc.send(socket, request.output.base, request.output.count, Int32(MSG_NOSIGNAL)) == request.output.count
        while isSent, case let count = recv(socket, input.reserve(4096), 4096, 0), count > 0 {
            input.commit(count)
            var reader = ReplyReader(input.bytes)
            switch reader.next() {
            case nil: continue
            case .null: return .value(nil)
            case .bulk(let value): return .value(Array(value))
            case .error(let error) where error.text.hasPrefix("INDETERMINATE"): return .inDoubt
            case .error(let error) where error.text.hasPrefix("TRYAGAIN"): return .refused
            case .error(let error): throw ChaosError("the Redis port replied: \(error.text)")
            default: return .value([])
            }
        }
        disconnect()
        return .inDoubt
    }

    private mutating func disconnect() { if let socket = socket.take() { close(socket) } }
}
