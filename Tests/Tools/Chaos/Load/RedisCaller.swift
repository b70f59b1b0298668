internal import Foundation
internal import KVHistory
internal import KVRedisCommands
import KVRedisKeys
internal import KVShardMap
internal import KVWire

/// Sends one command after the other to the Redis ports, on keys that native callers use too. It never retries.
struct RedisCaller {
    static let keyPrefix = "{db0}:"
    /// The names of these callers in the history begin with this.
    static let namePrefix = "redis"
    private static let compareAndSet = """
        if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[1], ARGV[2]) end
        """

    private typealias Reply = RedisConnection.Reply

    private let name: String
    private let cluster: ChaosCluster
    private let contents: Contents
    private var random: SeededRandom
    private var connection: RedisConnection?
    private var lastValue = 0

    private var recorder: Recorder { cluster.recorder }

    /// Calls until the load ends.
    /// - Throws: if a reply is an error that no fault explains.
    static func run(name: String, _ cluster: ChaosCluster, _ contents: Contents, _ random: SeededRandom, pause: Int)
        async throws
    {
        try await onThread {
            var caller = Self(name: namePrefix + name, cluster: cluster, contents: contents, random: random)
            try caller.call(pause: pause)
        }
    }

    private mutating func call(pause: Int) throws {
        while recorder.isLoaded {
            let key = "key\(contents.key(&random))"
            lastValue += 1
            let value = contents.value("\(name).\(lastValue)", &random)
            switch random.number(1...10) {
            case 1...3: _ = try read(key)
            case 4, 5: try write(key, .write(value, .none), by: words("SET", key) + [value])
            case 6: try write(key, .write(nil, .none), by: words("DEL", key))
            case 7: try write(key, .write(value, .absent), by: words("SET", key) + [value] + words("NX"))
            default:
                guard let old = try read(key) else { break }
                try compareAndSet(key, from: old, to: value)
            }
            if random.chance(0.05) { connection = nil }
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

    /// EVAL also stores its source, and newer scripts may push it out. Scans and watchers see both, so both go into the
    /// history too.
    /// Each call has a source of its own, because no two writes of a history may have the same value.
    private mutating func compareAndSet(_ key: String, from old: [UInt8], to value: [UInt8]) throws {
        let (source, begin) = (Array("--\(name).\(lastValue)\n\(Self.compareAndSet)".utf8), recorder.now)
        let reply = try write(
            key,
            .write(value, .value(old)),
            by: words("EVAL") + [source] + words("1", key) + [old, value]
        )
        let script = RecordSpace.script.prefix(in: RedisPartition(whole: 0)) + source.withUnsafeBytes(\.sha1Hex)
        let removal = KVHistory.Operation.Action.write(nil, .none)
        recorder.add(
            .init(
                client: "scripts after \(name)",
                key: script,
                action: removal,
                outcome: .unknown,
                span: Span(begin, Span.never)
            )
        )
        recorder.add(
            .init(
                client: "script of \(name)",
                key: script,
                action: .write(source, .none),
                ttlMilliseconds: .init(ScriptRetention.markMilliseconds),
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
        if connection == nil {
            let server = cluster.server(cluster.nodes.randomElement(using: &random)!)
            connection = try RedisConnection(to: server, of: cluster.base)
        }
        let reply = try connection?.send(command) ?? .refused
        if reply == .inDoubt { connection = nil }
        return reply
    }
}
