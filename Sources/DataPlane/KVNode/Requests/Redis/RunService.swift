import KVCore
import KVMembership
import KVMetadata
import KVReplica
import KVServerProtocol
import KVWire

/// Answers Run, a batch of Redis commands. A Run is executed like any other write, unless it only reads (rule S6 of
/// docs/internals/replication.md).
final class RunService {
    private let loop: LoopContext
    private let runs: RunExecutor
    private let gate: CommitGate

    init(_ loop: LoopContext, executor: RunExecutor, gate: CommitGate) {
        self.loop = loop
        runs = executor
        self.gate = gate
    }

    @inline(never)
    func run(_ active: ActiveRequest) -> Refusal? {
        let mutation = Mutation.run(RunWrite(executor: .passUnretained(runs)))
        do throws(Refusal) {
            try runs.decode(active.request.pointee.content, from: active.request.pointee.caller)
            try mutation.options.checkID()
        } catch { return error }
        active.request.pointee.hasCallID = mutation.options.hasID
        defer { if runs.end() { auditDenial(active) } }
        guard loop.table.hasReplica(runs.shard) || active.request.pointee.isRouted else {
            return .notHosted(shard: runs.shard)
        }
        defer {
            if runs.isBlocked { loop.withReplica(runs.shard) { runs.removeExpiredBlock(in: &$0, now: active.now) } }
        }
        guard runs.mayWrite else { return read(mutation.options, active) }
        if active.request.pointee.hasExpired { return .expired(shard: runs.shard) }
        return gate.execute(mutation, of: runs.shard, active) { replica, write, writer in
            runs.logStart = replica.start
            return replica.execute(mutation, at: .unknown, as: write, now: active.now, writer: writer)
        }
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
