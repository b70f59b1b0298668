import KVCore
import KVMembership
import KVMetadata
import KVRedisKeys
import KVReplica
import KVServerProtocol
import KVWire

/// Answers Run, a batch of Redis commands. A Run is executed like any other write, unless it changes nothing (rule S6
/// of docs/internals/replication.md).
final class RunService {
    private let loop: LoopContext
    private let runs: RunExecutor
    private let gate: CommitGate
    private let sharded: ShardedDatabases

    init(_ loop: LoopContext, executor: RunExecutor, gate: CommitGate) {
        self.loop = loop
        runs = executor
        self.gate = gate
        sharded = loop.settings.shardedDatabases
    }

    @inline(never)
    func run(_ active: ActiveRequest) -> Refusal? {
        let mutation = Mutation.run(RunWrite(executor: .passUnretained(runs)))
        do throws(Refusal) {
            try runs.decode(
                active.request.pointee.content,
                from: active.request.pointee.caller,
                isFromNode: loop.access.isMember(active.request.pointee.connection)
            )
            try mutation.options.checkID()
        } catch { return error }
        active.request.pointee.hasCallID = mutation.options.hasID
        defer { if runs.end() { auditDenial(active) } }
        if runs.namesSlot != sharded.contains(runs.database), let refusal = layoutRefusal(active) { return refusal }
        guard loop.table.hasReplica(runs.shard) || active.request.pointee.isRouted else {
            return .notHosted(shard: runs.shard)
        }
        guard runs.mayWrite else { return read(mutation.options, active) }
        if active.request.pointee.hasExpired { return .expired(shard: runs.shard) }
        return gate.execute(mutation, of: runs.shard, active) { replica, write, writer in
            runs.logStart = replica.start
            return replica.execute(mutation, at: .unknown, as: write, now: active.now, writer: writer)
        }
    }

    /// Answers a Run whose partition contradicts what this node knows of its database (M7).
    ///
    /// Any node refuses a read of the former layout, so that a client learns the layout although the shard of its
    /// record is down. A write must reach that shard, which may have executed an earlier attempt.
    @inline(never)
    private func layoutRefusal(_ active: ActiveRequest) -> Refusal? {
        guard runs.namesSlot else { return runs.mayWrite ? nil : .shardedDatabase }
        // The node that has forwarded a Run has checked it.
        let isChecked = loop.access.isMember(active.request.pointee.connection) || !loop.table.settings.enforcesLayouts
        return isChecked ? nil : .unconfirmedLayout(database: runs.database)
    }

    private func read(_ options: WriteOptions, _ active: ActiveRequest) -> Refusal? {
        let mayForward = options.view == View.Number.none || active.request.pointee.isRouted
        let call = CommitGate.Call(shard: runs.shard, key: runs.tag, mayForward: mayForward, needsID: !options.hasID)
        return gate.serve(call, active) { replica, writer in
            replica.read(runs, now: active.now, writer: writer)
        }
    }

    @inline(never)
    private func auditDenial(_ active: ActiveRequest) {
        let request = active.request.pointee
        let text = "\(request.caller.name.debugDescription) may not use a key or a channel of database \(runs.database)"
        loop.access.audit(.denied, request, text)
    }
}
