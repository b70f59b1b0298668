import KVBackup
import KVCore
import KVOperations
import KVRedisCommands
import KVWire

/// Tells what would keep a source's applications from working with the Redis port. It reports each finding once.
final class Assessment {
    /// The commands that say nothing about applications, because operators, replicas or the import itself send them.
    private static let administration: Set<String> = [
        "acl", "asking", "bgrewriteaof", "bgsave", "commandlog", "debug", "failover", "function", "hpexpiretime",
        "lastsave", "latency", "lolwut", "memory", "migrate", "module", "monitor", "psync", "replconf",
        "replicaof", "restore-asking", "save", "shutdown", "slaveof", "sync",
    ]

    private let keys: ChosenKeys
    private let monitor: ImportMonitor
    var limits: Limits
    /// The subjects of the warnings so far.
    private(set) var findings: Set<String> = []

    init(of keys: ChosenKeys, limits: Limits, _ monitor: ImportMonitor) {
        self.keys = keys
        self.limits = limits
        self.monitor = monitor
    }

    /// Looks at the servers' statistics and functions.
    func checkUse() throws {
        var calls: [String: Int] = [:]
        for server in keys.source.servers {
            for name in try server.refresh().usedCommands where Self.isMissing(name) {
                calls[name.uppercased().replacing("|", with: " "), default: 0] += server.info.calls(of: name)
            }
            if server.info.usedCommands.isEmpty {
                warn(
                    "the source does not provide INFO commandstats",
                    "look up your commands in docs/reference/redis.md"
                )
            }
            if try !server.ask(command("FUNCTION", "LIST")).elements.isEmpty {
                warn("the source has functions, which are not imported: the Redis port has no FCALL")
            }
            let info = ServerInfo(try server.require(command("INFO")))
            let policy = info["maxmemory_policy"]
            let remedy =
                "the Redis port refuses writes when memory is full, so set TTLs on the keys and provide enough memory"
            if info.number("evicted_keys") > 0 {
                warn("the source relies on eviction", "it has evicted \(info["evicted_keys"]) keys; \(remedy)")
            } else if info.mayEvict {
                warn(
                    "the source may rely on eviction",
                    "its policy is \(policy), but it has evicted nothing; \(remedy)"
                )
            }
            // One of them is the import.
            if info.number("tracking_clients") > 1 {
                warn("a client of the source uses CLIENT TRACKING, which the Redis port lacks")
            }
        }
        for (name, count) in calls.sorted(by: { $0.key < $1.key }) {
            warn("the Redis port lacks \(name)", "the source has executed it \(count) times", as: .missingCommand)
        }
    }

    /// Says why the cluster cannot store a key, if it cannot. Warns of a collection that cannot be read at once.
    func obstacle(to found: KeyReader.Found, at key: SourceKey, isSharded: Bool) -> String? {
        switch found {
        case .absent: return nil
        case .unsupported(let reason): return reason
        case .value(let value):
            let database = keys.choice.target(of: key.database)
            guard database < RedisPartition.databaseCount else {
                return "the cluster has databases 0 to 15; choose one with --database"
            }
            let keyBytes = RedisKey(key.name, database: database, isSharded: isSharded).record.count
            if let excess = ClusterCapacity.excess(keyBytes: keyBytes, valueBytes: value.longestItemBytes, over: limits)
            {
                return "\(excess); raise the limits with shardkv settings"
            }
            if value.isLarge, value.replyBytes > limits.maxValueBytes {
                let read = String(decoding: Value.reads(of: value.type, at: [])[0][0], as: UTF8.self)
                warn(
                    "\(key) is too large for one \(read)",
                    "the reply has \(value.replyBytes) bytes (limit \(limits.maxValueBytes)); read it in parts, "
                        + "or raise --max-value-bytes",
                    as: .largeCollection
                )
            }
            return nil
        }
    }

    /// Reads all keys, and names those that the cluster cannot store.
    /// - Parameters:
    ///   - isSharded: tells the layout of the target of a source's database.
    ///   - body: gets each of the other keys.
    /// - Returns: why an import is impossible, if it is.
    func checkKeys(isSharded: (Int) async throws -> Bool, _ body: (RedisKey, Value) -> Void) async throws -> String? {
        var layouts: [Int: Bool] = [:]
        var obstacleCount = 0
        var coverage = keys.source is Dumps ? SlotCoverage() : nil
        var unusedPrefixes = keys.choice.prefixes
        try await keys.scan("checking", monitor) { database, names in
            if layouts[database] == nil { layouts[database] = try await isSharded(database) }
            let isSharded = layouts[database] == true
            unusedPrefixes.removeAll { prefix in names.contains { $0.starts(with: prefix) } }
            try await keys.read(names, in: database) { portion in
                for (name, found) in portion {
                    coverage?.add(name)
                    let key = SourceKey(database: database, name: name)
                    if let reason = obstacle(to: found, at: key, isSharded: isSharded) {
                        monitor.report(.cannotStore, "cannot store \(key): \(reason)")
                        obstacleCount += 1
                    } else if case .value(let value) = found {
                        body(RedisKey(name, database: keys.choice.target(of: database), isSharded: isSharded), value)
                    }
                }
            }
        }
        for prefix in unusedPrefixes { warn("no key of the source begins with \(Quoting.excerpt(prefix))") }
        if let gaps = coverage?.gaps, !gaps.isEmpty {
            let ranges = gaps.map { "\($0.lowerBound)-\($0.upperBound)" }.joined(separator: ", ")
            warn(
                "the dumps have no key in the slots \(ranges)",
                "for a Redis Cluster, give the dumps of all its primaries"
            )
        }
        if obstacleCount == 0 { return nil }
        return "the cluster cannot store \(obstacleCount) keys; leave them out by selecting the others with "
            + "--prefix or --database"
    }

    func warn(_ subject: String, _ details: String? = nil, as event: ImportMonitor.Event = .warning) {
        guard findings.insert(subject).inserted else { return }
        monitor.report(event, "warning: \(subject)" + (details.map { ": \($0)" } ?? ""))
    }

    private static func isMissing(_ used: String) -> Bool {
        let name = String(used.prefix { $0 != "|" })
        // Of PUBSUB, the import sends only NUMSUB.
        if name == "pubsub" ? [name, "pubsub|numsub"].contains(used) : administration.contains(name) { return false }
        return Array(name.utf8).withUnsafeBytes { CommandTable.find(name: $0) == nil }
    }
}
