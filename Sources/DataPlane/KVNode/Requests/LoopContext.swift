import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire

/// One event loop's access to the node's shards, and the objects that all parts of its `NodeHandler` share. Only that
/// loop's thread may use it.
///
/// It also lists the shards that the loop must visit before its pass (iteration) ends, to replicate new writes or to
/// send the answers that were held until a commit.
final class LoopContext {
    /// The limit on the estimated time of one step of an `IncrementalResponse`, in nanoseconds. Other requests wait
    /// during a step.
    static let stepBudget = 4000

    let node: Node
    /// The loop's number, from 0.
    let index: Int
    /// This loop's bit in the masks that record which loops to notify about a shard (`LoopSignals`).
    let loopBit: UInt64
    /// Makes the loop run a pass. Any thread may call it.
    let wake: @Sendable () -> Void
    let responder: Responder
    let access: AccessControl
    /// Whether the server has an ACL.
    let needsTokens: Bool

    // Copied from the node, to save each request an indirection.
    let table: ShardTable
    let pool: MemoryPool
    let settings: NodeSettings
    let routing: KeyRouting

    private let sink: any DeferredResponseSink
    private let readSection: EpochReclamation.ReadSection
    /// The shards that other threads want this loop to visit.
    private let inbox: LoopInboxes.Inbox
    private var dueShards: [Int] = []

    init(_ node: Node, channel: ReplyChannel, counts: RequestCounts, rules: AccessRules?) {
        self.node = node
        table = node.table
        pool = node.pool
        settings = node.settings
        routing = node.cluster.routing
        (index, inbox) = node.replicas.inboxes.add(channel.sink)
        loopBit = LoopSignals.bit(ofLoop: index)
        responder = Responder(node, channel: channel)
        sink = channel.sink
        wake = { [sink = channel.sink] in sink.wake() }
        let trustsNonMembers = node.ablations.contains(.membership)
        access = AccessControl(
            rules: rules,
            auditLog: node.audit,
            callers: node.context.callers,
            node: node.name,
            counts: counts,
            trustsNonMembers: trustsNonMembers
        )
        needsTokens = rules != nil
        readSection = node.replicas.reclamation.makeReadSection()
    }

    /// Traps in a debug build unless the caller runs on this loop. A completion calls it before it uses a loop's state.
    @inline(__always)
    func assertIsCurrent(file: StaticString = #fileID, line: UInt = #line) {
        assert(sink.isCurrent, "another thread uses the state of loop \(index)", file: file, line: line)
    }

    // MARK: Shards

    /// Runs `body` under the shard's lock, and then notifies the event loops that wait for its changes.
    @inline(__always)
    func withReplica<Result>(_ shard: Int, _ body: (inout ShardReplica) -> Result) -> Result {
        assertIsCurrent()
        let (result, loops) = table.withReplica(shard, body)
        if loops & loopBit != 0 { look(at: shard) }
        // With more than 64 loops, another loop may have the same bit as this one.
        if loops & ~loopBit != 0 || loops != 0 && node.replicas.inboxes.hasSharedBits {
            node.replicas.inboxes.tell(loops, of: shard, except: index)
        }
        return result
    }

    /// Runs `body`. No store that it finds in `table` is freed before it returns. Calls may be nested.
    func withStores<Result>(_ body: () -> Result) -> Result {
        assertIsCurrent()
        if readSection.isInside { return body() }
        readSection.begin()
        defer { readSection.end() }
        return body()
    }

    /// Protects the stores as `withStores` does, until `endBatch`. Batches must not be nested.
    @inline(__always)
    func beginBatch() {
        assertIsCurrent()
        readSection.begin()
    }

    @inline(__always)
    func endBatch() { readSection.end() }

    /// Validates a key or a prefix, and returns the shards that can contain matching keys.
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

    // MARK: Visits at the end of a pass

    var hasDueShards: Bool { !dueShards.isEmpty }

    /// Schedules a visit to the shard before the loop's pass ends.
    func look(at shard: Int) {
        assertIsCurrent()
        dueShards.append(shard)
    }

    /// Schedules visits to these shards, ahead of the visits that are already scheduled.
    func lookFirst(at shards: some Collection<Int>) { dueShards.insert(contentsOf: shards, at: 0) }

    /// Calls `visit` for each scheduled shard, including those that a visit schedules.
    @inline(__always)
    func visitDueShards(_ visit: (Int) -> Void) {
        assertIsCurrent()
        inbox.take(into: &dueShards)
        var next = 0
        while next < dueShards.count {
            visit(dueShards[next])
            next += 1
        }
        dueShards.removeAll(keepingCapacity: true)
    }

}
