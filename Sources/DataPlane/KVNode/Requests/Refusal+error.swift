import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVStorage
import KVWire

extension Refusal {
    /// The error that the caller gets.
    func error(method: Method, node: Node) -> RPCError {
        switch self {
        case .malformed: RPCError(.invalidArgument, "the payload is not a request of \(method.name)")
        case .unknownMethod: RPCError(.unimplemented, "this server does not support the method \(method.name)")
        case .emptyKey: RPCError(.invalidArgument, "the key is empty")
        case .longKey(let bytes):
            RPCError(.invalidArgument, "key too large: \(bytes) bytes (limit \(node.settings.limits.maxKeyBytes))")
        case .longValue(let bytes):
            RPCError(.invalidArgument, "value too large: \(bytes) bytes (limit \(node.settings.limits.maxValueBytes))")
        case .negativeTimeToLive(let milliseconds):
            RPCError(.invalidArgument, "the time to live must not be negative: \(milliseconds) ms")
        case .invalid(let mistake): RPCError(.invalidArgument, mistake.message)
        case .notReplicable: RPCError(.invalidArgument, "Replicate takes a \(Mutation.decodedNames) that has an id")
        case .severalShards: RPCError(.invalidArgument, "a transaction's keys must be in one shard")
        case .longResult(let bytes):
            RPCError(
                .resourceExhausted,
                "the write would return \(bytes) bytes of values (limit \(Draft.maxReturnedBytes)): read them with Get",
                reason: .tooLarge
            )
        case .longEntry(let bytes):
            RPCError(
                .resourceExhausted,
                "the call would write and return \(bytes) bytes (limit \(node.table.settings.maxEntryBytes)): split it",
                reason: .tooLarge
            )
        case .redisLimit(let limit): RPCError(.resourceExhausted, limit.message, reason: .tooLarge)
        case .shardedDatabase:
            RPCError(
                .failedPrecondition,
                "the Redis database is sharded, so its keys have other native names: select the database in the "
                    + "client, or with --database",
                reason: .shardedDatabase
            )
        case .unconfirmedLayout(let database):
            RPCError(
                .unavailable,
                "\(node.name) has not learned the layout of database \(database) yet: retry",
                reason: .notReady,
                retryAfterMilliseconds: 10
            )
        case .scriptDenied:
            RPCError(.permissionDenied, "storing a script needs the permission to write some key of its database")
        case .notACounter:
            RPCError(.failedPrecondition, "the key's value is not a signed 64-bit integer in decimal digits")
        case .lockIsHeld: .lockIsHeld
        case .stepRefused: preconditionFailure("the replica answers a transaction that a step has stopped")
        case .overflow(let counter):
            RPCError(.outOfRange, "the counter is \(counter), and the sum would not fit into a signed 64-bit integer")
        case .tooOld(let cutoff, let milliseconds):
            Self.tooOld(cutoff: cutoff, refusedForMilliseconds: milliseconds, node)
        case .forgotten(let time): Self.forgotten(idTime: time, node)
        case .clockAhead(let time): Self.clockAhead(idTime: time, node)
        case .idReused:
            RPCError(
                .invalidArgument,
                "a different request has used this id, so nothing was written: generate a new id for each write",
                reason: .idReused
            )
        case .notHosted(let shard) where node.isShard(shard) && node.directory.isWaiting(for: shard):
            node.directory.notReady(shard)
        case .notHosted(let shard):
            RPCError(
                .notFound,
                "node \(node.name) does not host shard \(shard)",
                reason: .notHosted,
                view: node.isShard(shard) ? node.directory.view(of: shard) : nil
            )
        case .notReady(let shard): node.directory.notReady(shard)
        case .expired(let shard): Self.expired(shard, node)
        case .wrongView(let shard): wrongView(shard, node)
        case .replicaFull(let shard):
            RPCError(
                .resourceExhausted,
                "another replica of shard \(shard) has reached its memory limit: delete keys, or raise --max-memory "
                    + "there",
                reason: .memoryFull
            )
        case .awaitsMemory(let shard):
            RPCError(
                .unavailable,
                "a replica of shard \(shard) is out of memory, and is catching up: retry; if this "
                    + "persists, raise --max-memory on the node that shardkv status reports",
                reason: .notReady,
                retryAfterMilliseconds: 50,
                view: node.directory.view(of: shard)
            )
        case .databaseFull(let database):
            RPCError(
                .resourceExhausted,
                "database \(database) has reached its memory limit of "
                    + "\(node.settings.limit(ofDatabase: database)) bytes: delete keys, or raise it with "
                    + "shardkv redis limit \(database) SIZE",
                reason: .memoryFull
            )
        case .tooManyMessages(let database):
            RPCError(
                .resourceExhausted,
                "the messages of database \(database) have used up their memory allowance: publish less, and retry",
                reason: .memoryFull
            )
        case .disksNearlyFull(let shard):
            RPCError(
                .resourceExhausted,
                "the disks of shard \(shard) are nearly full: delete keys, or free up disk space on the nodes that "
                    + "shardkv status reports",
                reason: .memoryFull
            )
        case .diskFails(let shard):
            RPCError(
                .resourceExhausted,
                node.directory.replicaState(of: shard)?.lackOfDisks ?? "the disks cannot accept durable writes now",
                reason: .overloaded,
                retryAfterMilliseconds: 1000
            )
        case .overloaded: Overload.error
        case .tooManyWaiters:
            RPCError(
                .resourceExhausted,
                "watchers and lock waiters have used up their memory allowance at \(node.name): wait for fewer keys, "
                    + "or spread the callers over more nodes",
                reason: .overloaded,
                retryAfterMilliseconds: 1000
            )
        case .memoryFull:
            RPCError(
                .resourceExhausted,
                "the memory limit of \(node.pool.limitBytes) bytes is reached",
                reason: .memoryFull
            )
        }
    }

    private static func expired(_ shard: Int, _ node: Node) -> RPCError {
        var error = node.directory.notReady(shard)
        error.message =
            node.directory.replicaState(of: shard)?.tooFewMembers
            ?? "the write to shard \(shard) was not executed, because it may be older than its timeout: "
            + "\(node.name) was busy, stalled or cut off"
        return error
    }

    private static func tooOld(cutoff: UInt64, refusedForMilliseconds: UInt64, _ node: Node) -> RPCError {
        let time = node.clock.wall.milliseconds
        var error = RPCError(
            .failedPrecondition,
            "the call is closed, or its began_ms is not above \(cutoff), or ahead of the server's clock, \(time): "
                + "if no earlier attempt is in doubt, begin a new call",
            reason: .tooOld,
            serverTimeMilliseconds: time
        )
        error.callCutoffMilliseconds = cutoff
        error.refusedForMilliseconds = refusedForMilliseconds
        return error
    }

    private static func forgotten(idTime: UInt64, _ node: Node) -> RPCError {
        let time = node.clock.wall.milliseconds
        let age = time - min(time, idTime)
        let cause =
            age < DeduplicationTimeouts.ahead
            ? "the shard has just restarted, or has dropped the result, so it cannot tell whether this request_id has run"
            : "the request_id is \(age / 1000) s old by the clock of \(node.name), and the shard may have forgotten it"
        let clock =
            age < DeduplicationTimeouts.ahead ? "" : ", and the caller's clock is behind or the id is not a UUIDv7"
        return RPCError(
            .unknown,
            "outcome unknown: \(cause). After a retry, read the key. If this was the first attempt, nothing was "
                + "written\(clock)",
            reason: .tooOld,
            serverTimeMilliseconds: time
        )
    }

    private static func clockAhead(idTime: UInt64, _ node: Node) -> RPCError {
        let time = node.clock.wall.milliseconds
        return RPCError(
            .failedPrecondition,
            "the time in request_id is \((idTime - min(idTime, time)) / 1000) s ahead of the clock of \(node.name), so "
                + "nothing was written: correct the caller's clock, and use a UUIDv7, not a random UUID",
            reason: .wrongClock,
            serverTimeMilliseconds: time
        )
    }

    /// Returns the error for a node that is not the shard's active primary, redirecting to the primary if it is known.
    private func wrongView(_ shard: Int, _ node: Node) -> RPCError {
        guard let view = node.directory.view(of: shard), view.number > 0, view.members.first?.node != node.name else {
            return node.directory.notReady(shard)
        }
        return RPCError(
            .aborted,
            "the primary of shard \(shard) is \(view.members[0].node), by view \(view.number)",
            reason: .wrongView,
            view: view
        )
    }
}
