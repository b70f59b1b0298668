import KVMetadata
import KVRedisKeys
import KVReplica
import KVWire

/// Authorizes and audits the native writes that name a record of a Redis database's layout, or ignore the layout. A Run
/// can do neither.
struct RedisLayoutGuard {
    static var refusal: RPCError {
        RPCError(
            .permissionDenied,
            "changing or ignoring the layout of a Redis database needs the permission administer"
        )
    }

    let access: AccessControl

    /// Returns false if the write needs a permission that its caller lacks.
    @inline(__always)
    func admit(_ mutation: Mutation, _ request: NodeRequest) -> Bool {
        mutation.allKeys { $0.first != UInt8(ascii: "{") || isOrdinary($0, in: mutation) }
            || admitChange(mutation, request)
    }

    @inline(__always)
    private func isOrdinary(_ key: UnsafeRawBufferPointer, in mutation: Mutation) -> Bool {
        if case .transact(let transaction) = mutation, transaction.request.anyLayout { return false }
        return DatabaseLayout.database(controlledBy: key) == nil
    }

    @inline(never)
    private func admitChange(_ mutation: Mutation, _ request: NodeRequest) -> Bool {
        guard access.mayAdminister(request.connection) else { return false }
        // The node that has forwarded a write has logged it too.
        guard !access.isMember(request.connection), request.method != .replicate else { return true }
        guard request.method == .transact else {
            audit(Array(mutation.key), set: nil, request)
            return true
        }
        // Guards are in slots. Their transactions carry the whole copy, so they are not decoded again.
        let hasOnlySlots = mutation.allKeys { DatabaseTag(of: $0)?.slot != nil }
        guard !hasOnlySlots, let transaction = try? TransactRequest(decoding: request.payload) else { return true }
        for operation in transaction.then + transaction.otherwise {
            switch operation.request {
            case .set(let set): audit(set.key, set: set, request)
            case .delete(let delete): audit(delete.key, set: nil, request)
            case .increment(let increment): audit(increment.key, set: nil, request)
            case .touch(let touch): audit(touch.key, set: nil, request)
            case .get, nil: break
            }
        }
        return true
    }

    /// Logs a write of the layout record. Its outcome is not known yet.
    private func audit(_ key: [UInt8], set: SetRequest?, _ request: NodeRequest) {
        guard let database = RedisPartition(ofRecord: key)?.database, key == DatabaseLayout.key(of: database) else {
            return
        }
        switch set.flatMap({ DatabaseLayout(rawValue: String(decoding: $0.value, as: UTF8.self)) }) {
        case .sharded: access.audit(.change, request, "asked to shard database \(database)")
        case .changing: access.audit(.change, request, "asked to pause database \(database) for its sharding")
        case nil: access.audit(.change, request, "asked to change the layout record of database \(database)")
        }
    }
}
