import KVCore
import KVMetadata
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVShardMap
import KVWire

/// Validates Watch requests, and gives each to a `Watcher`, which answers it later.
struct WatchService {
    private let loop: LoopContext
    private let gate: CommitGate
    private let waiting: LazyWaitingRoom
    private var node: Node { loop.node }

    init(_ loop: LoopContext, gate: CommitGate, waiting: LazyWaitingRoom) {
        self.gate = gate
        self.loop = loop
        self.waiting = waiting
    }

    /// Resumes the watcher that answered the caller's previous request, or creates one.
    func watch(_ request: WatchRequest, _ frame: NodeRequest, now: MonotonicTime) throws(RPCError) {
        let feed = Feed(key: request.key, isPrefix: request.isPrefix)
        if feed?.kind == .reports {
            let reply = loop.responder.deferReply(to: frame)
            return node.subscriberReporter.whenReported {
                reply.send(changes: [], cursor: [], isExistingComplete: true)
            }
        }
        let key = feed.flatMap { $0.kind == .pushes ? $0.listKey : nil } ?? request.key
        var shards = try loop.shards(of: key, isPrefix: request.isPrefix, for: .watch)
        if request.isPrefix, feed?.spansPartitions == true { shards = 1...loop.table.shardCount }
        let prefixBytes = max(request.isPrefix ? request.key.count : 0, request.namePrefix.count)
        guard prefixBytes <= WatchIndex.maxPrefixBytes else {
            let limit = WatchIndex.maxPrefixBytes
            throw RPCError(
                .invalidArgument,
                "the prefix has \(prefixBytes) bytes (limit \(limit)): watch a shorter one"
            )
        }
        let named = loop.table.settings.enforcesLayouts ? NamedLayout(of: request) : nil
        if let named, try !LayoutService(loop).admit(named, frame) { return }
        let check =
            UInt32(truncatingIfNeeded: request.key.withUnsafeBytes(RoutingHash.fingerprint))
            ^ (request.isPrefix ? 1 : 0)
        let room = waiting.room
        let channel = feed?.database == nil ? feed : nil
        func watchTarget() -> WatchTarget {
            room.watchIndex.watchTarget(
                in: key,
                isPrefix: request.isPrefix,
                shards: shards,
                fewShards: channel.map { self.shards(of: $0, in: Array($0.databases)) },
                now: now
            )
        }
        if let resting = takeRestingWatcher(for: request, check: check, of: frame.caller) {
            return resting.begin(request, frame, of: watchTarget(), now: now)
        }
        let cursor = try cursor(of: request, check: check, shards: shards, channel: channel, for: frame.caller)
        guard room.hasRoom(for: frame.connection, of: frame.caller, now: now) else {
            node.budget.noteRefusal()
            throw Refusal.tooManyWaiters.error(method: .watch, node: node)
        }
        let target = watchTarget()
        let watcher = Watcher(
            cursor,
            of: target,
            feed: feed,
            layout: named,
            namePrefix: request.namePrefix,
            for: frame.caller,
            in: room,
            gate: gate,
            now: now
        )
        watcher.begin(request, frame, of: target, now: now)
    }

    /// Returns the watcher that has issued the request's cursor, which then need not be decoded. It ends a watcher of
    /// the same watch that expects another request.
    private func takeRestingWatcher(for request: WatchRequest, check: UInt32, of caller: Caller) -> Watcher? {
        guard let header = WatchCursor.header(of: request.cursor), header.check == check,
            let resting = waiting.room.restingWatchers.removeValue(forKey: header.name(for: caller))
        else { return nil }
        if resting.expects(request, of: caller) { return resting }
        waiting.room.remove(resting)
        return nil
    }

    /// The shards that have a channel's messages of these databases, in ascending order.
    private func shards(of channel: Feed, in databases: [Int]) -> [Int] {
        Set(databases.flatMap(channel.partitions).map { $0.tag.withUnsafeBytes(node.cluster.routing.shard) }).sorted()
    }

    /// Parses the request's cursor, or makes the first one.
    /// - Parameters:
    ///   - check: a hash of the watched key, which detects a cursor of another watch.
    ///   - channel: the feed, if it is that of a channel in all databases. The caller follows those that it may read.
    private func cursor(
        of request: WatchRequest,
        check: UInt32,
        shards: ClosedRange<Int>,
        channel: Feed?,
        for caller: Caller
    ) throws(RPCError)
        -> WatchCursor
    {
        guard request.cursor.isEmpty else {
            if let cursor = WatchCursor(request.cursor, check: check, shards: shards, isSubset: channel != nil) {
                return cursor
            }
            throw RPCError(
                .invalidArgument,
                "invalid cursor: use the cursor from the previous response, with the same key"
            )
        }
        if !request.after.isNone, request.withExisting {
            throw RPCError(
                .invalidArgument,
                "a watch can start after a version or with the existing values, but not both"
            )
        }
        if !request.after.isNone, shards.count > 1 {
            throw RPCError(
                .invalidArgument,
                "versions are per shard, and this prefix spans \(shards.count) shards: watch one key or a prefix with "
                    + "a whole {tag}, or begin with the existing values"
            )
        }
        let position = WatchPosition(since: request.after, isFromNow: request.after.isNone && !request.withExisting)
        let numbers =
            channel.map { feed in self.shards(of: feed, in: feed.databases.filter { caller.mayFollow(feed, in: $0) }) }
            ?? Array(shards)
        guard !numbers.isEmpty else { throw RPCError(.permissionDenied, "the token may not read this channel") }
        return WatchCursor(
            WatchCursor.Header(id: waiting.room.random.next(), check: check),
            shards: numbers.map { .init(number: $0, position: position) }
        )
    }
}

extension WatchCursor.Header {
    /// The key under which a node keeps the cursor's watcher. It differs for each caller, and for a relayed cursor,
    /// because a node may serve the same watch both directly and for another node.
    func name(for caller: Caller) -> UInt64 { ((isRelayed ? ~id : id) | Self.stampMask) ^ caller.id.rawValue }
}
