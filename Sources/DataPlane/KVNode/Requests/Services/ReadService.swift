import KVCore
import KVReplica
import KVStorage
import KVWire

/// Answers the requests for one key that need no entry, on a member with a lease (rule S6 of docs/replication.md).
struct ReadService {
    let gate: CommitGate
    let locator: KeyLocator

    @inline(__always)
    func read(_ get: GetRequest.Borrowed, at target: KeyLocation, _ exchange: ActiveRequest) -> Refusal? {
        gate.serveIfCommitted(get, at: target, exchange) ? nil : readUnderLock(get, exchange)
    }

    @inline(never)
    private func readUnderLock(_ get: GetRequest.Borrowed, _ exchange: ActiveRequest) -> Refusal? {
        let mayForward = get.view == View.Number.none
        return read(key: get.key, mayForward: mayForward, returnsValue: !get.metadataOnly, exchange) { record, reply in
            reply.write(record, for: get, now: exchange.now)
        }
    }

    /// Answers any read of one key.
    /// - Parameters:
    ///   - mayForward: whether a follower that cannot answer forwards the request, which `RequestRouter.forward` must
    ///     then know. Otherwise it names the primary in its refusal.
    ///   - respond: writes the reply from the key's record, which is nil if it has no value.
    func read(
        key: UnsafeRawBufferPointer,
        mayForward: Bool = false,
        returnsValue: Bool = false,
        _ exchange: ActiveRequest,
        respond: (RecordView?, borrowing ResponseWriter) -> Void
    ) -> Refusal? {
        switch locator.locate(key: key) {
        case .refused(let refusal): return refusal
        case .elsewhere(let shard): return .notHosted(shard: shard)
        case .here(let target):
            return gate.serve(.init(shard: target.shard, key: key, mayForward: mayForward), exchange) {
                replica,
                reply in
                replica.read(key: key, at: target.hashes, returnsValue: returnsValue, now: exchange.now) {
                    respond($0, reply)
                }
            }
        }
    }

    /// Answers a Touch with slack like a read if it can, and otherwise like any write.
    @inline(never)
    func touch(_ touch: TouchWrite, at target: KeyLocation, _ exchange: ActiveRequest) -> Refusal? {
        let mutation = Mutation.touch(touch)
        let write = Write(mutation, owner: exchange.request.pointee.callOwner)
        let call = CommitGate.Call(
            shard: target.shard,
            key: mutation.key,
            mayForward: false,
            needsID: write.hasAssignedID
        )
        let refusal = gate.serve(call, exchange) { replica, reply in
            replica.read(touch, at: target.hashes, as: write, now: exchange.now, reply: reply)
        }
        return refusal == nil ? nil : gate.execute(mutation, at: target.hashes, of: target.shard, exchange)
    }
}
