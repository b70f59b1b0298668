import KVCore
import KVShard
import KVWire

/// Answers the requests for one key that need no entry, on a member with a lease (rule S6 of docs/replication.md).
struct ReadService {
    let gate: CommitGate

    @inline(__always)
    func read(_ get: GetRequest.Borrowed, at target: Target, _ exchange: Exchange) -> Refusal? {
        gate.serveIfCommitted(get, at: target, exchange) ? nil : readUnderLock(get, at: target, exchange)
    }

    @inline(never)
    private func readUnderLock(_ get: GetRequest.Borrowed, at target: Target, _ exchange: Exchange) -> Refusal? {
        let call = CommitGate.Call(shard: target.shard, key: get.key, mayForward: get.view == View.Number.none)
        return gate.serve(call, exchange) { replica, reply in
            replica.read(get, at: target.place, ReplicaContext(now: exchange.now), reply: reply)
        }
    }

    /// Answers a Touch with slack like a read if it can, and otherwise like any write.
    @inline(never)
    func touch(_ touch: TouchWrite, at target: Target, _ exchange: Exchange) -> Refusal? {
        let mutation = Mutation.touch(touch)
        let write = Write(mutation, owner: exchange.request.pointee.callOwner)
        let call = CommitGate.Call(
            shard: target.shard,
            key: mutation.key,
            mayForward: false,
            needsID: write.hasAssignedID
        )
        let refusal = gate.serve(call, exchange) { replica, reply in
            replica.read(touch, at: target.place, as: write, ReplicaContext(now: exchange.now), reply: reply)
        }
        return refusal == nil ? nil : gate.execute(mutation, at: target.place, of: target.shard, exchange)
    }
}
