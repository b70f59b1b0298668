import KVBackup
import KVCore
import KVOperations
import KVRedisCommands
import KVRedisKeys
import KVShardMap
import KVWire
import ShardKV

/// Writes and reads whole values in one Redis database of the cluster. Keys of one partition share a Run.
struct TargetDatabase: Sendable {
    /// The commands for one key, which must stay in one Run.
    private struct Step: BatchStep {
        let name: [UInt8]
        let commands: [Command]
        /// The size of the value that the commands write or return.
        var bytes = 0
        var group = 0
    }

    /// A string that is stored as it is, or a deletion.
    private struct Record: BatchStep {
        let name: [UInt8]
        let key: [UInt8]
        let value: Value?
        let group: Int

        var bytes: Int { key.count + (value?.bytes ?? 0) }
    }

    private typealias Outcome = Result<[Reply], CommandFailure>

    /// How far two expiry times may differ, in milliseconds. Each replica in the cluster keeps them by its own clock.
    static let tolerance = 2000

    let number: Int
    let isSharded: Bool
    let routing: KeyRouting
    let session: ClusterSession
    let transfer: Transfer
    /// How far the cluster's clock is ahead of this host's, in milliseconds.
    let clockOffset: Int

    func key(_ name: [UInt8]) -> RedisKey { RedisKey(name, database: number, isSharded: isSharded) }

    /// Converts a time of this host to the expiry time that the cluster stores.
    func clusterTime(_ deadline: Int) -> Int {
        max(1, min(deadline, Int(TimeToLive.latest) - clockOffset) + clockOffset)
    }

    /// Whether a key with this reply to PEXPIRETIME is certainly alive. One that is about to expire may be gone on
    /// either side.
    func lasts(until expiry: Int) -> Bool {
        expiry == -1 || expiry >= clusterTime(Int(CalendarTime.now.milliseconds)) + Self.tolerance
    }

    /// The prefix of the records of this database's keys.
    var keyPrefix: [UInt8] { RedisDatabase(number, in: session).keyPrefix(isSharded: isSharded) }

    /// Returns nil if the record is not a Redis key, as for a page of a collection.
    static func name(ofRecord key: [UInt8]) -> Name? {
        guard key.withUnsafeBytes(RecordGroup.init(ofRecord:))?.kind == .key else { return nil }
        return Name(bytes: Array(key.drop { $0 != UInt8(ascii: "}") }.dropFirst(2)))
    }

    /// Lists up to `limit` keys with their versions. Every write, including a change of the TTL, changes the version.
    func versions(limit: Int = .max) async throws -> [Name: Entry.Version] {
        try await transfer.retry {
            var versions: [Name: Entry.Version] = [:]
            for try await item in try KeyValueAccess(session).keys(withPrefix: keyPrefix) {
                guard let name = Self.name(ofRecord: item.key) else { continue }
                versions[name] = item.entry.version
                if versions.count == limit { break }
                if versions.count.isMultiple(of: 4096) { transfer.advance() }
            }
            return versions
        }
    }

    // MARK: Writing

    /// Replaces or deletes keys whose values are not large.
    /// - Returns: the keys that the cluster has refused, with the reasons.
    func write(_ values: [(name: [UInt8], value: Value?)]) async throws -> [[UInt8]: String] {
        let values = isSharded ? try await writeRecords(values) : values
        let steps = values.map { name, value in
            guard let value else { return Step(name: name, commands: [RedisKey.command("DEL", name)]) }
            let time = value.deadline.map { "\(clusterTime($0))" }
            let commands =
                value.type == .string
                ? [RedisKey.command("SET", name) + value.words + (time.map { command("PXAT", $0) } ?? [])]
                : value.edits(from: nil).map { RedisKey.command($0.name, name) + $0.words }
                    + (time.map { [RedisKey.command("PEXPIREAT", name, $0)] } ?? [])
            return Step(name: name, commands: commands, bytes: value.bytes)
        }
        let absent = Set(values.lazy.filter { $0.value == nil }.map(\.name))
        var refusals: [[UInt8]: String] = [:]
        // The cluster also refuses to delete a key that it could never have stored.
        for (name, outcome) in try await perform(steps, readOnly: false) where !absent.contains(name) {
            switch outcome {
            case .success(let replies): if let error = replies.compactMap(\.error).first { refusals[name] = error }
            case .failure(let failure): refusals[name] = failure.message
            }
        }
        return refusals
    }

    /// Writes strings and deletions by native transactions. One of these reaches a whole shard, and a Run only a slot.
    /// - Returns: the keys that are left for Runs.
    private func writeRecords(_ values: [(name: [UInt8], value: Value?)]) async throws
        -> [(name: [UInt8], value: Value?)]
    {
        var rest: [(name: [UInt8], value: Value?)] = []
        var records: [Record] = []
        for (name, value) in values {
            // A string that begins with FF may need a header.
            if let value, value.type != .string || value.words[0].first == 0xFF {
                rest.append((name, value))
                continue
            }
            let key = key(name).record
            records.append(Record(name: name, key: key, value: value, group: key.withUnsafeBytes(routing.shard(of:))))
        }
        let results = try await BatchWriter(.paced, clock: session.clock).perform(records) { try await transact($0) }
        for (record, isDone) in results where (try? isDone.get()) != true { rest.append((record.name, record.value)) }
        return rest
    }

    /// - Returns: whether each record has the right expiry time. A native TTL counts from the write's execution, so a
    ///   delay prolongs it.
    private func transact(_ records: [Record]) async throws -> [Bool] {
        let began = ContinuousClock.now
        let now = clusterTime(Int(CalendarTime.now.milliseconds))
        var request = TransactRequest()
        request.then = records.map { record in
            guard let value = record.value else { return .delete(record.key) }
            guard let deadline = value.deadline else { return .set(record.key, to: value.words[0]) }
            let ttl = Int64(clusterTime(deadline) - now)
            return ttl > 0 ? .set(record.key, to: value.words[0], ttlMilliseconds: ttl) : .delete(record.key)
        }
        _ = try await transfer.retry { try await session.client.write(request, session.timeouts.read) }
        transfer.advance()
        let wasPrompt = began.duration(to: .now) < .milliseconds(Self.tolerance / 2)
        return records.map { wasPrompt || $0.value?.deadline == nil }
    }

    /// Makes a key equal to a large collection, by writing only what differs. The key is left without an expiry time,
    /// so that it cannot vanish between two steps.
    /// - Parameter known: the key's present value, if the caller knows it.
    /// - Returns: the reason, if the cluster has refused an item.
    func write(large value: Value, at name: [UInt8], replacing known: Value?) async throws -> String? {
        var known = known
        do throws(CommandFailure) {
            try await transfer.retry {
                // A failed attempt leaves the key in an unknown state.
                var old = known.take()
                if old == nil {
                    _ = try await run([RedisKey.command("PERSIST", name)], in: key(name).partition, readOnly: false)
                    old = try await readInPages(value.type, at: name)
                }
                for edit in value.edits(from: old) { try await apply(edit, at: name) }
            }
            return nil
        } catch {
            guard error.isAboutKey else { throw error }
            return error.message
        }
    }

    func expire(_ deadlines: [(name: [UInt8], deadline: Int)]) async throws {
        let steps = deadlines.map {
            Step(name: $0, commands: [RedisKey.command("PEXPIREAT", $0, "\(clusterTime($1))")])
        }
        for (_, outcome) in try await perform(steps, readOnly: false) { _ = try outcome.get() }
    }

    private func apply(_ edit: Value.Edit, at name: [UInt8]) async throws {
        try await BatchWriter.send(edit.words[...], wordsPerItem: edit.wordsPerItem) { words in
            let command = RedisKey.command(edit.name, name) + words
            guard let error = try await run([command], in: key(name).partition, readOnly: false)[0].error else {
                return
            }
            var failure = CommandFailure(error)
            failure.isAboutKey = true
            throw failure
        }
    }

    // MARK: Reading

    /// Reads keys that should have these values. A key that has no value of the expected type is left out.
    func read(like values: [(name: [UInt8], value: Value)]) async throws -> [[UInt8]: Value] {
        var found: [[UInt8]: Value] = [:]
        let small = values.filter { !$0.value.isLarge }
        let types = Dictionary(small.map { ($0.name, $0.value.type) }) { first, _ in first }
        let steps = small.map { Step(name: $0, commands: Value.reads(of: $1.type, at: $0), bytes: $1.bytes) }
        for case (let name, .success(let replies)) in try await perform(steps, readOnly: true) {
            found[name] = types[name].flatMap { Value($0, content: replies[0], expiry: replies[1]) }
        }
        let large = try await values.filter(\.value.isLarge).concurrentMap(limit: 32) { name, value in
            (name, try await transfer.retry { try await readInPages(value.type, at: name) })
        }
        for (name, value) in large { found[name] = value }
        return found
    }

    /// The replies to PEXPIRETIME.
    func expiries(of names: [[UInt8]]) async throws -> [(name: [UInt8], expiry: Int?)] {
        let steps = names.map { Step(name: $0, commands: [RedisKey.command("PEXPIRETIME", $0)]) }
        return try await perform(steps, readOnly: true).map { ($0, try $1.get()[0].integer) }
    }

    private func readInPages(_ type: ValueType, at name: [UInt8]) async throws -> Value? {
        let isScanned = type == .hash || type == .set
        var words: [Reply] = []
        var cursor = "0"
        var count = 4096
        while true {
            let first = type == .zset ? words.count / 2 : words.count
            let read =
                switch type {
                case .list: RedisKey.command("LRANGE", name, "\(first)", "\(first + count - 1)")
                case .zset: RedisKey.command("ZRANGE", name, "\(first)", "\(first + count - 1)", "WITHSCORES")
                default: RedisKey.command(type == .hash ? "HSCAN" : "SSCAN", name, cursor, "COUNT", "\(count)")
                }
            do {
                let replies = try await run(
                    [read, RedisKey.command("PEXPIRETIME", name)],
                    in: key(name).partition,
                    readOnly: true
                )
                let page = replies[0].elements
                words += isScanned ? page.last?.elements ?? [] : page
                cursor = page.first?.text ?? "0"
                if isScanned ? cursor == "0" : page.isEmpty {
                    return Value(type, content: .array(words), expiry: replies[1])
                }
            } catch let failure as CommandFailure where failure.isAboutKey {
                guard count > 1 else { return nil }
                count /= 4
            }
        }
    }

    // MARK: Runs

    /// Performs the steps in no order.
    private func perform(_ steps: [Step], readOnly: Bool) async throws -> [(name: [UInt8], outcome: Outcome)] {
        var steps = steps
        for index in steps.indices {
            steps[index].group = key(steps[index].name).partition.number
            steps[index].bytes += steps[index].name.count
        }
        let results = try await BatchWriter(.any, clock: session.clock).perform(steps) { batch in
            try await perform(batch: batch, readOnly: readOnly)
        }
        return results.map { ($0.step.name, $0.outcome) }
    }

    /// Performs each step as a transaction of its own, so that `redis shard` does not warn of keys in several slots.
    private func perform(batch: [Step], readOnly: Bool) async throws -> [[Reply]] {
        let partition = key(batch[0].name).partition
        var outcomes: [[Reply]] = []
        while case let rest = batch[outcomes.count...], !rest.isEmpty {
            var replies = try await transfer.retry {
                try await run(
                    rest.flatMap(\.commands),
                    sizes: rest.map(\.commands.count),
                    in: partition,
                    readOnly: readOnly
                )
            }[...]
            for step in rest where !replies.isEmpty {
                outcomes.append(step.commands.map { _ in replies.removeFirst() })
            }
        }
        return outcomes
    }

    /// - Parameter sizes: divides the commands into transactions, after any of which the Run may end.
    private func run(_ commands: [Command], sizes: [Int] = [], in partition: RedisPartition, readOnly: Bool)
        async throws -> [Reply]
    {
        let output = OutputBuffer(capacity: 1024)
        for command in commands { RedisKey.encode(command, to: output) }
        var request = RunRequest(database: number, commands: Array(output.bytes), readOnly: readOnly)
        request.partition = partition.number
        request.atomic = true
        request.transactionSizes = sizes
        let response: MutationResponse
        // The timeout outlasts a failover, during which the client retries the Run without executing it twice.
        do throws(ShardKVError) { response = try await session.client.write(request, session.timeouts.read) } catch {
            throw CommandFailure(error)
        }
        transfer.advance()
        return try response.value.withUnsafeBytes { bytes in
            var reader = ReplyReader(bytes)
            return try commands.dropLast(Int(response.counter)).map { _ in
                try Reply {
                    guard let element = reader.next() else { throw CommandFailure("the cluster's reply is malformed") }
                    return element
                }
            }
        }
    }
}
