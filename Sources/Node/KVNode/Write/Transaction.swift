import CKeyValueProto
import KVCore
import KVSharding
import KVWire

extension Kv__TransactRequest {
    /// The maximum length of each list of checks or operations, the same as in etcd.
    private static let maxCount = 128

    private typealias Operations = UnsafeBufferPointer<UnsafeMutablePointer<Kv__TransactRequest__Operation>?>

    private var allChecks: UnsafeBufferPointer<UnsafeMutablePointer<Kv__TransactRequest__Check>?> {
        UnsafeBufferPointer(start: checks, count: n_checks)
    }

    private func operations(isThen: Bool) -> Operations {
        isThen ? Operations(start: then, count: n_then) : Operations(start: otherwise, count: n_otherwise)
    }

    var steps: Int { n_checks + max(n_then, n_otherwise) }

    /// The transaction's first key, which routes it. It is empty if the transaction has no keys.
    var firstKey: UnsafeRawBufferPointer {
        if n_checks > 0 { return allChecks[0]!.pointee.key.view }
        return operations(isThen: n_then > 0).first??.pointee.mutation?.key ?? .init(start: nil, count: 0)
    }

    func check(_ rules: RequestRules) throws(Refusal) {
        guard max(n_checks, n_then, n_otherwise) <= Self.maxCount else { throw .invalid(.longTransaction) }
        if steps == 0 { throw .invalid(.emptyTransaction) }
        var shards: (first: Int?, differ: Bool) = (nil, false)
        func note(_ key: UnsafeRawBufferPointer) {
            let shard = rules.routing.shard(of: key)
            shards = (shards.first ?? shard, shards.differ || shards.first ?? shard != shard)
        }
        for case let check? in allChecks {
            try rules.check(check.pointee.key.view, check.pointee.condition)
            if check.pointee.condition == nil { throw .invalid(.emptyCondition) }
            note(check.pointee.key.view)
        }
        for case let operation? in [operations(isThen: true), operations(isThen: false)].joined() {
            guard let mutation = operation.pointee.mutation else { throw .invalid(.emptyOperation) }
            try mutation.check(rules)
            let options = mutation.options
            if options.hasID { throw .invalid(.operationWithCall) }
            note(mutation.key)
        }
        if shards.differ { throw .severalShards }
    }

    func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        allChecks.allSatisfy { test($0!.pointee.key.view) }
            && [operations(isThen: true), operations(isThen: false)].joined().allSatisfy {
                $0?.pointee.mutation?.allKeys(satisfy: test) ?? true
            }
    }

    func add(to digest: inout RequestDigest) {
        digest.add(n_checks << 16 | n_then)
        for case let check? in allChecks {
            digest.add(check.pointee.key)
            digest.add(check.pointee.condition)
        }
        for case let operation? in [operations(isThen: true), operations(isThen: false)].joined() {
            if let mutation = operation.pointee.mutation { digest.add(mutation) }
        }
    }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        response.pointee.version = draft.version.rawValue
        // Do not stop at the first failed check: the transaction must read every key that it checks.
        var isThen = true
        for case let check? in allChecks
        where !draft.find(check.pointee.key.view).pointee.meets(check.pointee.condition) {
            (isThen, response.pointee.condition_failed) = (false, 1)
        }
        let operations = operations(isThen: isThen)
        let results = draft.allocate(Draft.Response?.self, count: operations.count)
        (response.pointee.results, response.pointee.n_results) = (results, operations.count)
        for (index, operation) in operations.enumerated() {
            let result = draft.allocate(Kv__WriteResponse.self, count: 1)
            (results[index], draft.resultPlace) = (result, index + 1)
            try operation?.pointee.mutation?.run(in: &draft, result)
        }
    }
}

extension Kv__TransactRequest__Operation {
    /// The operation's request, or nil if it is unset or of a kind unknown to this release.
    fileprivate var mutation: Mutation? {
        switch request_case {
        case KV__TRANSACT_REQUEST__OPERATION__REQUEST_GET: .get(get)
        case KV__TRANSACT_REQUEST__OPERATION__REQUEST_SET: .set(set)
        case KV__TRANSACT_REQUEST__OPERATION__REQUEST_DELETE: .delete(delete_)
        case KV__TRANSACT_REQUEST__OPERATION__REQUEST_INCREMENT: .increment(increment)
        case KV__TRANSACT_REQUEST__OPERATION__REQUEST_TOUCH: .touch(touch)
        default: nil
        }
    }
}

extension TransactRequest {
    /// Returns an error message that names two keys in different shards, and explains how to put them in the same
    /// shard.
    func explainShards(_ routing: KeyRouting) -> String {
        func shard(of key: [UInt8]) -> Int { key.withUnsafeBytes(routing.shard(of:)) }
        func describe(_ key: [UInt8]) -> String {
            let tag = key.withUnsafeBytes { KeyRouting.tag(of: $0).map { [UInt8]($0) } }
            let reason = tag.map { " by its tag \(quoted($0))" } ?? " and has no tag"
            return "\(quoted(key)) is in shard \(shard(of: key))\(routing.hashTags ? reason : "")"
        }
        func quoted(_ bytes: [UInt8]) -> String { JSONText.quotedShort(String(decoding: bytes, as: UTF8.self)) }
        let other = keys.first { shard(of: $0) != shard(of: key) } ?? key
        let remedy =
            routing.hashTags
            ? "give them the same tag, as in {user:7}:cart and {user:7}:orders"
            : "a {tag} brings keys together only in a cluster bootstrapped with \"hashTags\": true in its map"
        return "a transaction's keys must be in one shard, but \(describe(key)), and \(describe(other)): \(remedy)"
    }
}
