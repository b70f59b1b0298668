import KVCore
import KVRedisKeys
import KVReplica
import KVStorage
import KVWire

/// Serves Get and other reads of a single key. Any in-sync replica that holds a lease can answer them without appending
/// a log entry (rule S6 of docs/internals/replication.md).
struct ReadService {
    let loop: LoopContext
    let gate: CommitGate
    let locator: KeyLocator

    /// Serves a Get. The fast path reads a committed record without taking the shard's lock.
    /// - Returns: a refusal that the caller must send, or nil if the request needs no further handling.
    @inline(__always)
    func read(_ get: GetRequest.Borrowed, at location: KeyLocation, _ active: ActiveRequest) -> Refusal? {
        if gate.serveIfCommitted(get, at: location, active) { return nil }
        return readUnderLock(get, at: location, active)
    }

    /// Serves a Get that `serveIfCommitted` has declined because it may name a Redis key. The shard's lock keeps the
    /// layout of its database from changing meanwhile (M7).
    private func serveInLayout(_ get: GetRequest.Borrowed, at location: KeyLocation, _ active: ActiveRequest) -> Bool {
        guard NamedLayout.mayApply(to: get.key), !get.anyLayout else { return false }
        return loop.withReplica(location.shard) { replica in
            replica.layoutRefusal(of: get.key) == nil
                && gate.serveIfCommitted(get, at: location, isLayoutChecked: true, active)
        }
    }

    @inline(never)
    private func readUnderLock(_ get: GetRequest.Borrowed, at location: KeyLocation, _ active: ActiveRequest)
        -> Refusal?
    {
        if serveInLayout(get, at: location, active) { return nil }
        return read(
            key: get.key,
            mayForward: get.view == View.Number.none,
            returnsValue: !get.metadataOnly,
            inAnyLayout: get.anyLayout,
            active
        ) { record, writer in
            writer.write(record, for: get, now: active.now)
        }
    }

    /// Answers any read of one key.
    /// - Parameters:
    ///   - mayForward: whether a follower that cannot answer forwards the request to the primary. If true,
    ///     `RequestRouter.forward` must support the method. If false, the follower's refusal names the primary.
    ///   - respond: writes the response. The record is nil if the key has no value.
    func read(
        key: UnsafeRawBufferPointer,
        mayForward: Bool = false,
        returnsValue: Bool = false,
        inAnyLayout: Bool = false,
        _ active: ActiveRequest,
        respond: (RecordView?, borrowing ResponseWriter) -> Void
    ) -> Refusal? {
        switch locator.locate(key: key) {
        case .refused(let refusal): return refusal
        case .elsewhere(let shard): return .notHosted(shard: shard)
        case .here(let location):
            let call = CommitGate.Call(shard: location.shard, key: key, mayForward: mayForward)
            return gate.serve(call, active) { replica, writer in
                if !inAnyLayout, let refusal = replica.layoutRefusal(of: key) { return .refuse(refusal) }
                return replica.read(key: key, at: location.hashes, returnsValue: returnsValue, now: active.now) {
                    respond($0, writer)
                }
            }
        }
    }

    /// Serves a Touch with slack as a read if possible, and otherwise executes it as a write.
    @inline(never)
    func touch(_ touch: TouchWrite, at location: KeyLocation, _ active: ActiveRequest) -> Refusal? {
        let mutation = Mutation.touch(touch)
        let write = Write(mutation, owner: active.request.pointee.callOwner)
        let call = CommitGate.Call(
            shard: location.shard,
            key: mutation.key,
            mayForward: false,
            needsID: write.hasAssignedID
        )
        let refusal = gate.serve(call, active) { replica, writer in
            replica.read(touch, at: location.hashes, as: write, now: active.now, writer: writer)
        }
        if refusal == nil { return nil }
        return gate.execute(mutation, at: location.hashes, of: location.shard, active)
    }
}
