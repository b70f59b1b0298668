import KVCore
import KVMembership
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVShardMap
import KVWire

/// Refuses the requests that name a layout which their Redis database does not have, where the request's own shard
/// cannot decide that (rule M7 of docs/internals/change-capture.md).
struct LayoutService {
    /// The estimated memory of a request that waits for the shard of a layout record.
    private static let waitingBytes = 2048

    private let loop: LoopContext
    private var node: Node { loop.node }

    init(_ loop: LoopContext) { self.loop = loop }

    /// Checks a Scan or a Watch by what this node knows. The replica that reads an unsharded database checks again.
    /// - Returns: false if this service answers the request later.
    func admit(_ named: NamedLayout, _ frame: NodeRequest) throws(RPCError) -> Bool {
        if named.hasWrongSlot { throw Refusal.invalid(.wrongSlot).error(method: frame.method, node: node) }
        let isKnownSharded = loop.settings.shardedDatabases.contains(named.database)
        if named.isSharded == isKnownSharded { return true }
        if isKnownSharded { throw Refusal.shardedDatabase.error(method: frame.method, node: node) }
        answerAfterAsking(about: named.database, frame)
        return false
    }

    /// Answers a request for a hash slot of a database that this node does not know to be sharded. If the shard of the
    /// layout record says that it is sharded, the caller is told to retry, and the node then knows it.
    func answerAfterAsking(about database: Int, _ frame: NodeRequest) {
        let reply = loop.responder.deferReply(to: frame)
        let retry = Refusal.unconfirmedLayout(database: database).error(method: frame.method, node: node)
        let unsharded = RPCError(
            .failedPrecondition,
            "database \(database) is not sharded, so its keys begin with {db\(database)}: select the database in the "
                + "client, or with --database",
            reason: .unshardedDatabase
        )
        let shard = DatabaseLayout.key(of: database).withUnsafeBytes(loop.routing.shard(of:))
        if node.directory.isUnassigned(shard) { return reply.send(unsharded) }
        guard let primary = node.directory.route(of: shard).primary else { return reply.send(retry) }
        guard node.forwarder.hasRoom(for: Self.waitingBytes, of: frame.caller) else {
            return reply.send(Overload.error)
        }
        node.forwarder.charge(Self.waitingBytes, to: frame.caller)
        let question = RunRequest(database: database, readOnly: true)
        node.environment.send(question, to: primary, timeoutMilliseconds: UInt32(node.times.silence)) {
            [forwarder = node.forwarder, known = loop.settings.shardedDatabases, caller = frame.caller] result in
            forwarder.charge(-Self.waitingBytes, to: caller)
            guard case .failure(let error) = result else { return reply.send(unsharded) }
            if error.reason == .shardedDatabase { known.insert(database) }
            reply.send(retry)
        }
    }
}
