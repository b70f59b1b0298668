import KVCore
import KVRedis
import KVShard
import KVSharding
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
        let key = feed.flatMap { $0.kind == .pushes ? $0.listKey : nil } ?? request.key
        var shards = try loop.shards(of: key, isPrefix: request.isPrefix, for: .watch)
        if request.isPrefix, feed?.spansSlots == true { shards = 1...loop.table.shardCount }
        guard !request.isPrefix || request.key.count <= Interests.maxPrefixBytes else {
            let limit = Interests.maxPrefixBytes
            throw RPCError(
                .invalidArgument,
                "the prefix has \(request.key.count) bytes (limit \(limit)): watch a shorter one"
            )
        }
        let check =
            UInt32(truncatingIfNeeded: request.key.withUnsafeBytes(RoutingHash.fingerprint))
            ^ (request.isPrefix ? 1 : 0)
        let room = waiting.room
        let cursor = try cursor(of: request, check: check, shards: shards)
        var watcher = room.restingWatchers.removeValue(forKey: cursor.name(for: frame.caller))
        if let resting = watcher, !resting.expects(request) {
            room.remove(resting)
            watcher = nil
        }
        guard watcher != nil || room.hasRoom(for: frame.connection, of: frame.caller, now: now) else {
            node.budget.noteRefusal()
            throw Refusal.tooManyWaiters.error(method: .watch, node: node)
        }
        let interest = room.interests.interest(in: key, isPrefix: request.isPrefix, shards: shards, now: now)
        let next =
            watcher
            ?? Watcher(
                cursor,
                of: interest,
                feed: feed,
                check: check,
                for: frame.caller,
                in: room,
                gate: gate,
                now: now
            )
        next.begin(request, frame, of: interest, now: now)
    }

    /// Parses the request's cursor, or makes the first one.
    /// - Parameter check: a hash of the watched key, which detects a cursor of another watch.
    private func cursor(of request: WatchRequest, check: UInt32, shards: ClosedRange<Int>) throws(RPCError)
        -> WatchCursor
    {
        guard request.cursor.isEmpty else {
            if let cursor = WatchCursor(request.cursor, check: check, shards: shards) { return cursor }
            throw RPCError(.invalidArgument, "invalid cursor: use the one of the previous answer, with the same key")
        }
        if !request.after.isNone, request.withExisting {
            throw RPCError(.invalidArgument, "a watch begins either after a version or with the existing values")
        }
        if !request.after.isNone, shards.count > 1 {
            throw RPCError(
                .invalidArgument,
                "versions count in each shard, and this prefix is in \(shards.count): watch one key or a prefix "
                    + "with a whole {tag}, or begin with the existing values"
            )
        }
        let position = WatchPosition(since: request.after, isFromNow: request.after.isNone && !request.withExisting)
        return WatchCursor(id: waiting.room.random.next(), shards: shards.map { .init(number: $0, position: position) })
    }
}

extension WatchCursor {
    /// The key under which a node keeps the cursor's watcher. It differs for each caller, and for a relayed cursor,
    /// because a node may serve the same watch both directly and for another node.
    func name(for caller: Caller) -> UInt64 { (isRelayed ? ~id : id) ^ caller.id.rawValue }
}
