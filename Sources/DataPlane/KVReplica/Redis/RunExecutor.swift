import CKeyValueProto
package import KVCore
package import KVRedisCommands
import KVMembership
import KVRedisKeys
package import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire
import Synchronization

/// Executes the Runs of one event loop, one at a time. A Run is a batch of Redis commands for one shard.
///
/// `decode` makes a request the current Run. The shard's replica then calls `run` with a `Draft`, which collects the
/// pending writes, as for any other write.
package final class RunExecutor {
    /// Where the records of a partition live. A partition is an unsharded Redis database, or a part of a sharded one.
    /// Each database has one location, which moves to the partition of each Run.
    private final class Location {
        private(set) var partition: RedisPartition
        private(set) var tag = Bytes.empty
        private(set) var shard = 0
        /// The key of the record that says whether the database is sharded.
        let layoutKey: Bytes
        let layoutHashes: KeyHashes
        private let room = UnsafeMutableRawBufferPointer.allocate(byteCount: RedisPartition.maxTagBytes, alignment: 1)

        init(database: Int, _ settings: ReplicaSettings) {
            let key = DatabaseLayout.key(of: database)
            let memory = UnsafeMutableRawBufferPointer.allocate(byteCount: key.count, alignment: 1)
            memory.copyBytes(from: key)
            partition = RedisPartition(whole: database)
            layoutKey = Bytes(memory)
            layoutHashes = KeyHashes(layoutKey, settings.pool)
            move(to: partition, settings)
        }

        deinit {
            layoutKey.deallocate()
            room.deallocate()
        }

        func move(to partition: RedisPartition, _ settings: ReplicaSettings) {
            self.partition = partition
            tag = Bytes(rebasing: room[..<partition.writeTag(to: room)])
            shard = settings.shard(of: tag)
        }
    }

    /// The size of a watched key in a request, and the memory that protobuf-c takes for it, apart from its name.
    private static var leastEncodedWatchBytes: Int { 13 }
    private static var decodedWatchBytes: Int { 144 }

    private let support: RedisSupport
    private let table: ShardTable
    private let decoder = RequestDecoder(arenaBytes: 128 << 10)
    /// A copy of the current `LocalRun`'s struct, because `clientHost` may be read after its connection has closed.
    private let localMessage = UnsafeMutablePointer<Kv__RunRequest>.allocate(capacity: 1)
    private let replies = OutputBuffer(capacity: 16 << 10)
    private let results = RunResultEncoder()
    private let keyspace: DraftKeyspace
    private let interpreter: Interpreter
    private let sampleParser = CommandParser()
    private let scripts: (any ScriptRunner)?
    /// Indexed by the database's number.
    private let locations: [Location]

    private var current: RunRequest.Borrowed?
    private var caller: Caller?
    private var location: Location
    /// The `start` of the replica that executes the current Run: where its last recovery has begun the log.
    package var logStart = Version.none
    /// What the node that has forwarded the current Run says about it. A client's word does not count.
    private(set) var attempt = RunRequest.Attempt.unspecified

    package init(_ support: RedisSupport, _ table: ShardTable) {
        self.support = support
        self.table = table
        scripts = support.makeScriptRunner()
        let clocks = support.clocks
        interpreter = Interpreter(scripts: scripts, shape: support.shape, clocks: clocks)
        keyspace = DraftKeyspace(table.settings, support, budget: interpreter.budget, slots: interpreter.slots)
        locations = (0..<RedisPartition.databaseCount).map { Location(database: $0, table.settings) }
        location = locations[0]
        interpreter.onLimit = support.noteExceeded
        interpreter.slots.onCrossing = { [unowned self] in support.noteCrossSlot($0, in: database) }
    }

    deinit { localMessage.deallocate() }

    /// Makes a request the current Run.
    package func decode(_ content: RequestContent, from caller: Caller, isFromNode: @autoclosure () -> Bool)
        throws(Refusal)
    {
        current = nil
        interpreter.costliest = nil
        interpreter.mayUpdateLock = false
        guard let request = unpack(content) else { throw decoder.takeSplitField() ? .invalid(.splitField) : .malformed }
        guard table.settings.hasRedisDatabases else {
            throw .invalid("Redis commands need a cluster with hashTags, or with one shard")
        }
        guard let partition = RedisPartition(database: request.database, number: request.partition) else {
            throw .invalid("the database must be 0 to 15, and the partition at most 16,385")
        }
        if partition != location.partition {
            location = locations[partition.database]
            if partition != location.partition { location.move(to: partition, table.settings) }
        }
        current = request
        attempt = request.attempt != .unspecified && isFromNode() ? request.attempt : .unspecified
        self.caller = caller
    }

    private func unpack(_ content: RequestContent) -> RunRequest.Borrowed? {
        if let run = content.localRun {
            localMessage.initialize(to: run._withUnsafeGuaranteedRef { $0.message })
            return RunRequest.Borrowed(localMessage)
        }
        decoder.reset(firstPayloadBytes: content.received.count)
        return RunRequest.Borrowed(content.received, decoder) ?? unpackManyWatchedKeys(content.received)
    }

    /// Tries again with room for the watched keys, each of which takes far more memory than its encoding.
    @inline(never)
    private func unpackManyWatchedKeys(_ payload: Bytes) -> RunRequest.Borrowed? {
        guard decoder.isFull else { return nil }
        let keyCount = min(payload.count / Self.leastEncodedWatchBytes, CommandParser.maxWords)
        decoder.reset(firstPayloadBytes: payload.count, extraBytes: keyCount * Self.decodedWatchBytes)
        return RunRequest.Borrowed(payload, decoder)
    }

    // MARK: The current Run

    var request: RunRequest.Borrowed { current! }
    package var database: Int { location.partition.database }
    package var namesSlot: Bool { location.partition.isSharded }
    var scriptsToRenew: [[UInt8]] { keyspace.scriptsToRenew }
    package var shard: Int { location.shard }
    /// The hash tag that all keys of the Run begin with.
    package var tag: Bytes { location.tag }
    /// Whether the Run can write. Otherwise it is a read, which leaves no result in the deduplication table.
    package var mayWrite: Bool { !request.readOnly && keyspace.allows(caller!, in: location.partition, writing: true) }

    /// Whether the Run asks for the number of keys, which depends on every write of the shard.
    private var countsKeys: Bool { request.commands.isEmpty }

    /// Runs the commands under the shard's lock, and fills in the response. If it throws, the draft must be dropped.
    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        if !location.partition.isSharded { try checkLayout(in: draft.store) }
        scripts?.beginRun(of: caller!.id.rawValue)
        keyspace.begin(request, from: caller!, in: location.partition, tag: tag, on: draft)
        do throws(RunFailure) {
            if hasChangedWatchedKey {
                response.isConditionFailed = true
            } else if countsKeys {
                replyWithKeyCount(in: draft.store)
            } else {
                response.counter = Int64(
                    try interpreter.run(
                        request.commands,
                        atomic: request.atomic,
                        transactionSizes: request.atomic ? Array(request.transactionSizes) : [],
                        maxReplyBytes: table.settings.maxEntryBytes,
                        in: keyspace,
                        reply: ReplyWriter(replies, resp3: request.resp3)
                    )
                )
                if !request.watched.isEmpty, !location.partition.isSharded {
                    for watched in request.watched { interpreter.slots.note(watched.key) }
                }
            }
        } catch {
            // A keyspace that has failed finds nothing, which commands may have taken for damage.
            if case .limit(let limit) = error, limit.kind == .damagedCollection { _ = try keyspace.result() }
            switch error {
            case .malformed: throw .invalid("the commands must be RESP arrays of at most 131,072 bulk strings")
            case .limit(let limit): throw .redisLimit(RedisLimitViolation(limit: limit))
            case .scriptsBusy: throw .notReady(shard: shard)
            }
        }
        draft = try keyspace.result()
        draft.mayUpdateLock = interpreter.mayUpdateLock
        draft.returnBytes(replies.bytes, in: response)
        // A follower may not know yet that a new log has committed anything.
        if request.withVersion { response.version = max(draft.version, logStart) }
    }

    /// The version of the newest record on which the replies depend.
    func newestVersionRead(in replica: borrowing ShardReplica) -> Version {
        countsKeys ? replica.lastChange : keyspace.newestVersionRead
    }

    var needsEntry: Bool { keyspace.needsEntry }

    /// Returns what the Run's entry can have in place of the response, if anything. It is valid until `end`.
    /// - Parameter isOwn: whether this node has assigned the Run's id, and so is the only one that can retry it.
    func shortResult(of response: Draft.Response, in draft: borrowing Draft, isOwn: Bool) -> UnsafePointer<CallResult>?
    {
        if isOwn { return results.withoutReplies() }
        guard attempt == .first || attempt == .retry else { return nil }
        if table.settings.ablations.contains(.forwardedReplies) { return results.withoutReplies() }
        return results.referring(response, toValuesOf: draft, maxBytes: table.settings.maxEntryBytes)
    }

    /// Announces the key events of a Run whose entry has been applied, and makes room for its messages and scripts.
    func finish(_ draft: borrowing Draft, in replica: inout ShardReplica) {
        for (event, record) in keyspace.events {
            table.settings.watchIndex.note(event, of: record, draft.version, shard: shard)
        }
        renewScripts(in: &replica, now: draft.now)
        if draft.mayUseAllowances { replica.retention.trim(database, after: draft, in: &replica) }
    }

    @inline(__always)
    func renewScripts(in replica: inout ShardReplica, now: MonotonicTime) {
        if !scriptsToRenew.isEmpty { replica.retention.renewScripts(scriptsToRenew, in: &replica, now: now) }
    }

    /// Counts the refusal of the current Run if a limit has caused it. A pipeline of several commands does not count,
    /// because the Redis port retries them one by one.
    func note(_ refusal: Refusal) {
        let kind: ExceededLimit.Kind
        switch refusal {
        case .redisLimit(let violation): kind = violation.limit.kind
        case .longKey: kind = .key
        case .longValue: kind = .value
        case .longEntry: kind = .work
        default: return
        }
        let commands = request.commands
        guard case .complete(_, let firstLength) = sampleParser.parse(commands) else { return }
        let isOneTransaction = request.atomic && request.transactionSizes.isEmpty
        if isOneTransaction || firstLength == commands.count { support.noteExceeded(kind) }
    }

    /// Releases the memory of a Run whose entry and response have been written.
    /// - Returns: whether the caller's ACL has refused a key.
    package func end() -> Bool {
        replies.clear()
        results.clear()
        support.count(exchange(&interpreter.lookups, with: RedisStatistics.Lookups()))
        return keyspace.end()
    }

    /// Answers a Run without commands with two integers, for DBSIZE and INFO: the database's keys in this shard, and
    /// those that expire. A caller that may not read all of them gets no reply.
    @inline(never)
    private func replyWithKeyCount(in store: ShardStore) {
        let database = location.partition.database
        let aclPrefix = RecordSpace.aclPrefix(of: database)
        guard caller!.mayUse(.empty, in: aclPrefix, writing: false) else { return }
        let group = RecordGroup(database: database, kind: .key, isInSlot: location.partition.isSharded)
        let count = store.keyCount(inGroup: group.number)
        let reply = ReplyWriter(replies, resp3: false)
        reply.integer(count.keys)
        reply.integer(count.expiring)
    }

    private var hasChangedWatchedKey: Bool {
        // A recovery may have restored the watched version of a key whose next value the client has read.
        if !request.watchVersion.isNone, request.watchVersion < logStart { return true }
        return request.watched.contains { watched in
            interpreter.slots.end()
            guard keyspace.obstacle(to: watched.key, writing: false) == nil else { return true }
            return keyspace.hasChanged(watched.key, since: watched.version.rawValue, firstWatch: request.watchVersion)
        }
    }

    /// Refuses to treat a database as unsharded if it is sharded, or its layout is `changing`.
    private func checkLayout(in store: ShardStore) throws(Refusal) {
        let hash = location.layoutHashes.hash
        let layout = DatabaseLayout(
            of: database,
            record: store.stripe(hash).find(location.layoutKey, hash: hash),
            readable: table.gate(shard).pointee.readable.load(ordering: .acquiring),
            table.settings
        )
        if let layout { throw layout.refusal(in: shard) }
    }

    /// The Run's costliest command, or its first one if it has not run here.
    package var subject: CommandSubject? {
        if let costliest = interpreter.costliest { return costliest }
        guard let commands = current?.commands, case .complete(let arguments, _) = sampleParser.parse(commands) else {
            return nil
        }
        return arguments.first.flatMap(CommandTable.find).map { CommandSubject($0, arguments) }
    }

    /// The address of the client, if the Run has one. Only another node's word counts for that.
    package var clientHost: String { current?.clientHost ?? "" }

    /// Calls `body` with the first key of each of the first 128 commands, for `shardkv top`.
    package func forEachCommand(_ body: (_ key: Bytes, _ isWrite: Bool) -> Void) {
        guard var rest = current?.commands else { return }
        let prefix = RecordSpace.key.prefix(in: location.partition)
        for _ in 0..<128 {
            guard case .complete(let arguments, let length) = sampleParser.parse(rest) else { return }
            rest = Bytes(rebasing: rest[length...])
            guard let name = arguments.first, let command = CommandTable.find(name: name) else { continue }
            let key = command.keyIndices(in: arguments).first { _ in true }.map { prefix + arguments[$0] } ?? []
            key.withUnsafeBytes { body($0, command.writes) }
        }
    }
}
