import KVCore
import KVSharding
import KVWire

extension TransactRequest: KeyOperation {
    /// Of each list, as in etcd.
    static let maxCount = 128

    func check(_ rules: RequestRules) throws(Refusal) {
        guard max(checks.count, then.count, otherwise.count) <= Self.maxCount else { throw .invalid(.longTransaction) }
        if checks.isEmpty && then.isEmpty && otherwise.isEmpty { throw .invalid(.emptyTransaction) }
        for check in checks { try rules.check(key: check.key, condition: check.condition ?? WriteCondition()) }
        for operation in then + otherwise {
            let step = try operation.step
            try step.check(rules)
            if let write = step as? any MutationRequest, !write.call.isNone || write.durability != .ofServer {
                throw .invalid(.operationWithCall)
            }
        }
        let shard = rules.shard(of: key)
        if keys.contains(where: { rules.shard(of: $0) != shard }) { throw .severalShards }
    }

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        var result = MutationResponse(version: draft.version)
        for check in checks {
            let index = draft.find(check.key)
            if !draft.holds(check.condition, index) { result.isConditionFailed = true }
        }
        for operation in result.isConditionFailed ? otherwise : then {
            result.results.append(try operation.step.run(in: &draft))
        }
        return result
    }

    /// Names two of its keys that are of different shards, and says how to bring them together.
    func explainShards(_ rules: RequestRules) -> String {
        func describe(_ key: [UInt8]) -> String {
            let tag = key.withUnsafeBytes { KeyRouting.tag(of: $0).map { [UInt8]($0) } }
            let reason = tag.map { " by its tag \(quoted($0))" } ?? " and has no tag"
            return "\(quoted(key)) is of shard \(rules.shard(of: key))\(rules.routing.hashTags ? reason : "")"
        }
        func quoted(_ bytes: [UInt8]) -> String { JSONText.quotedShort(String(decoding: bytes, as: UTF8.self)) }
        let other = keys.first { rules.shard(of: $0) != rules.shard(of: key) } ?? key
        let remedy =
            rules.routing.hashTags
            ? "give them the same tag, as in {user:7}:cart and {user:7}:orders"
            : "a {tag} brings keys together only in a cluster that began with \"hashTags\": true in its map"
        return "a transaction's keys must be of one shard, but \(describe(key)), and \(describe(other)): \(remedy)"
    }
}

extension TransactRequest.Operation {
    fileprivate var step: any KeyOperation {
        get throws(Refusal) {
            switch request {
            case .get(let get): return get
            case .set(let set): return set
            case .delete(let delete): return delete
            case .increment(let increment): return increment
            case .touch(let touch): return touch
            case nil: throw .invalid(.emptyOperation)
            }
        }
    }
}
