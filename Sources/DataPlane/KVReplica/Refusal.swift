import KVWire

/// Why a request is refused. The value is small, because it is created on the hot path. The error message is built only
/// when the response is written.
package enum Refusal: Error {
    /// An error in the request itself, regardless of the cluster's state. It is written as a string literal, and
    /// takes one word.
    package struct Mistake: ExpressibleByStringLiteral, @unchecked Sendable {
        private let start: UnsafePointer<UInt8>

        package init(stringLiteral text: StaticString) { start = text.utf8Start }

        package var message: String { String(cString: start) }

        static var emptyCondition: Mistake {
            "the condition is empty: set absent, present, a version above 0, or a value"
        }
        package static var wrongSlot: Mistake {
            "the key's tag has another hash slot than its Redis name: select the database in the client"
        }
        package static var splitField: Mistake { Mistake(stringLiteral: SplitFields.refusal) }
        static var olderSharding: Mistake { "this command is too old to shard a Redis database: upgrade it" }
        package static var longTransaction: Mistake {
            "too many checks or operations (limit 128 for each list): split the transaction"
        }
    }

    case malformed
    case unknownMethod
    case emptyKey
    case longKey(bytes: Int)
    case longValue(bytes: Int)
    case negativeTimeToLive(milliseconds: Int64)
    case invalid(Mistake)
    case notReplicable
    case severalShards
    case longResult(bytes: Int)
    case longEntry(bytes: Int)
    case redisLimit(RedisLimitViolation)
    case shardedDatabase
    /// The request names a hash slot of a database that this node does not know to be sharded. `LayoutService` asks the
    /// shard of the layout record before it answers.
    case unconfirmedLayout(database: Int)
    /// The caller of a Run may not store scripts in its database.
    case scriptDenied
    case notACounter
    /// The lock has another owner. The request does not fail: `LockService` takes it over, and answers it later.
    case lockIsHeld
    /// Its own condition or limit has refused the step of a transaction that has the response's last result. This never
    /// leaves the replica, which makes it the call's result.
    case stepRefused(byLimit: Bool)
    case overflow(counter: Int64)
    /// The shard can no longer tell whether this call is a retry, or the call's start time is in the future. The shard
    /// accepts new calls that began after `cutoff` (rule S5 of docs/internals/replication.md).
    /// Unless `refusedForMilliseconds` is 0, it has executed no request with this id for that long, and never will.
    case tooOld(cutoff: UInt64, refusedForMilliseconds: UInt64)
    /// The two cases of `tooOld` for a `request_id`, with the id's time in milliseconds since 1970.
    case forgotten(idTime: UInt64)
    case clockAhead(idTime: UInt64)
    case idReused
    /// This node has no replica of the shard, or the shard does not exist.
    case notHosted(shard: Int)
    case notReady(shard: Int)
    case wrongView(shard: Int)
    /// The caller of a write may have given up, and gone on elsewhere (rule S11 of docs/internals/replication.md).
    case expired(shard: Int)
    case memoryFull
    /// Another replica of the shard has no memory left.
    case replicaFull(shard: Int)
    /// A member has no memory left, but the end of a repair may change that.
    case awaitsMemory(shard: Int)
    /// A Redis database has reached its own memory limit, here or at another replica of the shard.
    case databaseFull(Int)
    /// A Redis database publishes faster than the memory of its older messages can be freed.
    case tooManyMessages(database: Int)
    /// The write must be durable, but too many of the members' disks have failed.
    case diskFails(shard: Int)
    /// The members' disks have room only for writes that do not grow the records.
    case disksNearlyFull(shard: Int)
    /// Too much memory is taken by writes and answers that wait for other replicas, or by forwarded requests.
    case overloaded
    /// Watchers and lock waiters have reached their memory limit.
    case tooManyWaiters

    /// Whether a replica's refusal may say something about stored values, and so must wait for their commit like a read
    /// (S4). Only those that concern the call's id or the state of the node are known not to.
    package var dependsOnRecords: Bool {
        switch self {
        case .tooOld, .forgotten, .clockAhead, .idReused, .expired: false
        case .notHosted, .notReady, .wrongView, .memoryFull, .replicaFull, .diskFails, .overloaded: false
        case .awaitsMemory, .disksNearlyFull, .databaseFull, .tooManyMessages: false
        // The first reaches no caller, and the second rests on a committed record.
        case .lockIsHeld, .shardedDatabase: false
        case .unconfirmedLayout: false
        default: true
        }
    }

}
