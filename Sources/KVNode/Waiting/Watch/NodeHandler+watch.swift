import KVCore
import KVSharding
import KVWire

extension NodeHandler {
    /// Checks a Watch, and gives it to a watcher. The answer comes later.
    func watch(_ frame: RequestFrame, now: MonotonicTime) throws(RPCError) {
        let request = try WatchRequest(decoding: frame.payload)
        let shards = try shards(of: request.key, isPrefix: request.isPrefix, for: .watch)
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
        let room = waitingRoom
        let cursor = try cursor(of: request, check: check, shards: shards)
        var watcher = room.restingWatchers.removeValue(forKey: cursor.name)
        if let resting = watcher, !resting.expects(request) {
            room.remove(resting)
            watcher = nil
        }
        guard watcher != nil || room.hasRoom(for: frame.connection, now: now) else {
            node.budget.noteRefusal()
            throw Refusal.tooManyWaiters.error(method: .watch, node: node)
        }
        let interest = room.interests.interest(in: request.key, isPrefix: request.isPrefix, shards: shards, now: now)
        (watcher ?? Watcher(cursor, of: interest, check: check, in: room, now: now))
            .begin(request, frame, of: interest, now: now)
    }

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
        return WatchCursor(id: waitingRoom.random.next(), shards: shards.map { .init(number: $0, position: position) })
    }

    /// Checks a key or a prefix, and returns the shards that can have its keys.
    func shards(of key: [UInt8], isPrefix: Bool, for method: Method) throws(RPCError) -> ClosedRange<Int> {
        if key.isEmpty, !isPrefix { throw Refusal.emptyKey.error(method: method, node: node) }
        if key.count > settings.storedLimits.maxKeyBytes {
            throw Refusal.longKey(bytes: key.count).error(method: method, node: node)
        }
        return key.withUnsafeBytes { key in
            guard !isPrefix || routing.hashTags && KeyRouting.tag(of: key) != nil else { return 1...table.shardCount }
            let shard = routing.shard(of: key)
            return shard...shard
        }
    }
}

extension WatchCursor {
    /// A node may serve a watcher itself and for another node at once.
    var name: UInt64 { isRelayed ? ~id : id }
}
