import KVCore
import KVSharding
import KVWire

/// What a request does at the primary. Only its effect and its result reach the replicas, so they need not know it.
protocol KeyOperation: Sendable {
    /// Refuses what is wrong whatever the keys hold.
    func check(_ rules: RequestRules) throws(Refusal)
    /// Reads and writes keys of one shard. If it throws, nothing happens.
    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse
}

/// A request that the primary executes.
typealias WriteRequest = MutationRequest & KeyOperation

extension Method {
    /// The request of a method that writes; nil = it is another method.
    var writeRequest: (any WriteRequest.Type)? {
        switch self {
        case .set, .passOn: SetRequest.self
        case .delete: DeleteRequest.self
        case .increment: IncrementRequest.self
        case .touch: TouchRequest.self
        case .transact: TransactRequest.self
        case .lock: LockRequest.self
        default: nil
        }
    }
}

/// What a server demands of the parts of a request.
struct RequestRules {
    /// The limits of new values and their keys.
    let limits: Limits
    /// The longest key that may have a value from before a limit was lowered.
    let storedKeyBytes: Int
    let routing: KeyRouting

    /// - Parameter value: what the request stores under the key; nil = it stores no new value.
    func check(key: [UInt8], value: [UInt8]? = nil, ttlMilliseconds: Int64 = 0, condition: WriteCondition? = nil)
        throws(Refusal)
    {
        if key.isEmpty { throw .emptyKey }
        if key.count > (value == nil ? storedKeyBytes : limits.maxKeyBytes) { throw .longKey(bytes: key.count) }
        if let value, value.count > limits.maxValueBytes { throw .longValue(bytes: value.count) }
        if ttlMilliseconds < 0 { throw .negativeTimeToLive(milliseconds: ttlMilliseconds) }
        guard let condition else { return }
        switch condition.test {
        case nil, .absent(false), .present(false), .version(Version.none): throw .invalid(.emptyCondition)
        default: break
        }
    }

    func shard(of key: [UInt8]) -> Int { key.withUnsafeBytes { routing.shard(of: $0) } }
}

extension GetRequest: KeyOperation {
    func check(_ rules: RequestRules) throws(Refusal) { try rules.check(key: key) }

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        let index = draft.find(key)
        var result = MutationResponse(version: draft.items[index].version, wasFound: draft.items[index].hasValue)
        result.ttlMillisecondsRemaining = draft.ttlMillisecondsRemaining(index)
        if !metadataOnly { result.value = try draft.returnedValue(index) }
        return result
    }
}

extension SetRequest: KeyOperation {
    func check(_ rules: RequestRules) throws(Refusal) {
        try rules.check(key: key, value: value, ttlMilliseconds: ttlMilliseconds, condition: condition)
    }

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        let index = draft.find(key)
        var result = try draft.begin(index, if: condition, withValue: withOldValue)
        if !withOldValue { result.wasFound = false }
        if result.isConditionFailed { return result }
        draft.set(index, to: value, ttlMilliseconds: ttlMilliseconds, keepsDeadline: keepTTL)
        if withVersion { result.version = draft.version }
        return result
    }
}

extension DeleteRequest: KeyOperation {
    func check(_ rules: RequestRules) throws(Refusal) { try rules.check(key: key, condition: condition) }

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        let index = draft.find(key)
        let result = try draft.begin(index, if: condition, withValue: withOldValue)
        if !result.isConditionFailed { draft.delete(index) }
        return result
    }
}

extension TouchRequest: KeyOperation {
    func check(_ rules: RequestRules) throws(Refusal) {
        try rules.check(key: key, ttlMilliseconds: ttlMilliseconds, condition: condition)
    }

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        let index = draft.find(key)
        var result = try draft.begin(index, if: condition, withValue: withValue)
        guard result.wasFound, !result.isConditionFailed else { return result }
        try draft.renew(index, ttlMilliseconds: ttlMilliseconds)
        result.version = draft.version
        return result
    }
}

extension IncrementRequest: KeyOperation {
    func check(_ rules: RequestRules) throws(Refusal) {
        try rules.check(key: key, value: [], ttlMilliseconds: ttlMilliseconds)
    }

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        let index = draft.find(key)
        var result = MutationResponse(wasFound: draft.items[index].hasValue)
        if result.wasFound {
            // The least number has 20 characters.
            guard draft.items[index].valueBytes <= 20,
                let number = Int64(String(decoding: draft.value(index), as: UTF8.self))
            else { throw .notACounter }
            result.counter = number
        }
        let (sum, overflows) = result.counter.addingReportingOverflow(amount)
        if let limit, overflows || (amount < 0 ? sum < limit : sum > limit) {
            result.isConditionFailed = true
        } else {
            guard !overflows else { throw .overflow(counter: result.counter) }
            draft.set(index, to: Array(String(sum).utf8), ttlMilliseconds: ttlMilliseconds, keepsDeadline: true)
            result.counter = sum
        }
        result.version = draft.items[index].version
        result.ttlMillisecondsRemaining = draft.ttlMillisecondsRemaining(index)
        return result
    }
}

extension LockRequest: KeyOperation {
    func check(_ rules: RequestRules) throws(Refusal) {
        try rules.check(key: key, value: owner, ttlMilliseconds: ttlMilliseconds)
        if owner.isEmpty || ttlMilliseconds == 0 { throw .invalid(.lockWithoutOwnerOrEnd) }
    }

    func run(in draft: inout Draft) throws(Refusal) -> MutationResponse {
        let index = draft.find(key)
        guard draft.holds(.absent, index) || draft.holds(.value(owner), index) else {
            var result = try draft.begin(index, if: .absent, withValue: true)
            (result.ttlMillisecondsRemaining, result.ticket) = (draft.ttlMillisecondsRemaining(index), ticket)
            return result
        }
        let result = MutationResponse(version: draft.version, wasFound: draft.items[index].hasValue)
        draft.set(index, to: owner, ttlMilliseconds: ttlMilliseconds)
        return result
    }
}

extension Draft {
    /// The result of a write so far: what the key has, and whether the condition holds.
    fileprivate mutating func begin(_ index: Int, if condition: WriteCondition?, withValue: Bool) throws(Refusal)
        -> MutationResponse
    {
        var result = MutationResponse(isConditionFailed: !holds(condition, index), wasFound: items[index].hasValue)
        if result.isConditionFailed { result.version = items[index].version }
        if withValue { result.value = try returnedValue(index) }
        return result
    }
}
