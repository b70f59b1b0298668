import CKeyValueProto
import KVCore
package import KVShardMap
package import KVWire

/// Checks conditions, and then runs one of two lists of operations, wholly or not at all.
package struct TransactWrite: WriteOperation {
    /// The maximum length of each list of checks or operations, the same as in etcd.
    private static let maxCount = 128

    package let request: TransactRequest.Borrowed

    var steps: Int { request.checks.count + max(request.then.count, request.otherwise.count) }

    /// The transaction's first key, which routes it. It is empty if the transaction has no keys.
    var key: UnsafeRawBufferPointer {
        if let check = request.checks.first { return check.key }
        return switch (request.then.first ?? request.otherwise.first).flatMap(Step.init) {
        case .read(let get): get.key
        case .write(let mutation): mutation.key
        case nil: UnsafeRawBufferPointer(start: nil, count: 0)
        }
    }

    func check(_ rules: RequestRules) throws(Refusal) {
        guard max(request.checks.count, request.then.count, request.otherwise.count) <= Self.maxCount else {
            throw .invalid(.longTransaction)
        }
        if steps == 0 { throw .invalid("the transaction has no check and no operation") }
        for check in request.checks {
            try rules.check(check.key, check.condition)
            if check.condition == nil { throw .invalid(.emptyCondition) }
        }
        for operation in request.then { try check(operation, rules) }
        for operation in request.otherwise { try check(operation, rules) }
    }

    private func check(_ operation: TransactRequest.Operation.Borrowed, _ rules: RequestRules) throws(Refusal) {
        switch Step(operation) {
        case .read(let get): try rules.check(get.key)
        case .write(let mutation):
            try mutation.check(rules)
            if mutation.options.hasID {
                throw .invalid("an operation has an id: set the id on the transaction instead")
            }
        case nil: throw .invalid("an operation of the transaction has no request")
        }
    }

    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        response.version = draft.version
        // Do not stop at the first failed check: the transaction must read every key that it checks.
        for check in request.checks where !draft.find(check.key).meets(check.condition) {
            response.isConditionFailed = true
        }
        if response.isConditionFailed {
            try run(request.otherwise, in: &draft, response)
        } else {
            try run(request.then, in: &draft, response)
        }
    }

    private func run(
        _ operations: some RandomAccessCollection<TransactRequest.Operation.Borrowed>,
        in draft: inout Draft,
        _ response: Draft.Response
    ) throws(Refusal) {
        draft.reserveResults(operations.count, in: response)
        for operation in operations {
            let result = draft.addResult(to: response)
            switch Step(operation) {
            case .read(let get):
                let item = draft.find(get.key)
                _ = try draft.begin(item, if: nil, withValue: !get.metadataOnly, result)
                result.version = item.version
                result.ttlMillisecondsRemaining = draft.ttlMillisecondsRemaining(of: item)
            case .write(let mutation):
                try mutation.run(in: &draft, result)
                guard result.isConditionFailed else { continue }
                if case .increment = mutation { throw .stepRefused(byLimit: true) }
                throw .stepRefused(byLimit: false)
            case nil: break
            }
        }
    }
}

/// What an operation of a transaction does.
private enum Step {
    case read(GetRequest.Borrowed)
    case write(Mutation)

    /// Returns nil if the operation's request is unset, or of a kind unknown to this release.
    init?(_ operation: TransactRequest.Operation.Borrowed) {
        switch operation.request {
        case .get(let request): self = .read(request)
        case .set(let request): self = .write(.set(SetWrite(request: request)))
        case .delete(let request): self = .write(.delete(DeleteWrite(request: request)))
        case .increment(let request): self = .write(.increment(IncrementWrite(request: request)))
        case .touch(let request): self = .write(.touch(TouchWrite(request: request)))
        case nil: return nil
        }
    }
}

extension RefusedStep {
    /// Describes the last step that a transaction has run.
    init(lastOf response: Draft.Response, byLimit: Bool) {
        let index = response.pointer.pointee.n_results - 1
        let result = Draft.Response(pointer: response.pointer.pointee.results[index]!)
        self.init(
            isInOtherwise: response.isConditionFailed,
            index: index,
            counter: byLimit ? result.counter : nil,
            ttlMillisecondsRemaining: result.ttlMillisecondsRemaining
        )
    }
}

extension TransactRequest {
    /// Returns an error message that names two keys in different shards, and explains how to put them in the same
    /// shard.
    package func explainShards(_ routing: KeyRouting) -> String {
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
