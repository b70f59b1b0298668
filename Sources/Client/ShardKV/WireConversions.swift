internal import KVCore
package import KVWire

// Conversions between the library's public types and the messages of kv.proto.

extension Duration? {
    /// The time to live in milliseconds, where 0 means that the value never expires.
    var onWire: Int64 { self?.signedMilliseconds ?? 0 }

    fileprivate init(onWire milliseconds: Int64) { self = milliseconds == 0 ? nil : .milliseconds(milliseconds) }
}

extension WriteCondition {
    fileprivate init?(_ condition: WriteOptions.Condition) {
        switch condition {
        case .none: return nil
        case .absent: self = .absent
        case .present: self = .present
        case .version(let version): self = .version(Version(rawValue: version))
        case .value(let value): self = .value(value)
        }
    }
}

extension GetRequest {
    package init(_ key: [UInt8], _ options: ReadOptions, withMetadata: Bool = false) {
        self.init(
            key: key,
            withMetadata: withMetadata,
            metadataOnly: options.omitsValue,
            staleAllowed: options.staleAllowed
        )
    }
}

extension Entry {
    package init?(_ response: GetResponse) {
        guard response.wasFound else { return nil }
        self.init(response.value, response.ttlMillisecondsRemaining, response.version)
    }

    fileprivate init(_ value: [UInt8], _ ttlMilliseconds: Int64, _ version: KVCore.Version) {
        self.init(value: value, ttl: Duration?(onWire: ttlMilliseconds), version: version.rawValue)
    }
}

extension KeyOperation {
    /// Returns the request that performs this operation outside a transaction.
    package func mutation() throws(ShardKVError) -> any MutationRequest {
        try check()
        return switch request {
        case .set(let set): set
        case .delete(let delete): delete
        case .increment(let increment): increment
        case .touch(let touch): touch
        case .get: preconditionFailure("`check` refuses a get")
        }
    }

    fileprivate var request: TransactRequest.Operation.Request {
        let condition = WriteCondition(condition)
        switch action {
        case .get: return .get(GetRequest(key: key, withMetadata: true, metadataOnly: !returnsValue))
        case .set(let value, let ttl, let keepsTTL):
            var set = SetRequest(key: key, value: value, ttlMilliseconds: ttl.onWire, condition: condition)
            set.withVersion = returnsVersion
            set.withOldValue = returnsValue
            set.keepTTL = keepsTTL
            return .set(set)
        case .delete: return .delete(DeleteRequest(key: key, condition: condition, withOldValue: returnsValue))
        case .increment(let amount, let limit, let ttl):
            var increment = IncrementRequest(key: key, amount: amount, ttlMilliseconds: ttl.onWire, limit: limit)
            increment.zeroAllowed = amount == 0
            return .increment(increment)
        case .touch(let ttl, let slack):
            var touch = TouchRequest(key: key, ttlMilliseconds: ttl.onWire, condition: condition)
            touch.withValue = returnsValue
            touch.persist = ttl.onWire == 0
            touch.slackMilliseconds = slack.signedMilliseconds
            return .touch(touch)
        }
    }
}

extension KeyOperation.Outcome {
    package init(_ response: MutationResponse, of operation: KeyOperation) {
        self.init(
            isRefused: response.isConditionFailed,
            wasFound: response.wasFound,
            value: operation.returnsValue && response.wasFound ? response.value : nil,
            version: response.version.isNone ? nil : response.version.rawValue,
            counter: response.counter,
            ttl: Duration?(onWire: response.ttlMillisecondsRemaining)
        )
    }
}

extension TransactRequest {
    package init(_ transaction: Transaction) throws(ShardKVError) {
        try transaction.check()
        self.init(
            checks: transaction.checks.map { Check(key: $0.key, condition: WriteCondition($0.condition)) },
            then: transaction.then.map { Operation(request: $0.request) },
            otherwise: transaction.otherwise.map { Operation(request: $0.request) }
        )
    }
}

extension Transaction.Outcome {
    package init(_ response: MutationResponse, of transaction: Transaction) throws(ShardKVError) {
        let operations = response.isConditionFailed ? transaction.otherwise : transaction.then
        guard response.results.count == operations.count else {
            let message = "the server returned \(response.results.count) results for \(operations.count) operations"
            throw ShardKVError(.internal, message, isIndeterminate: true)
        }
        let results = zip(response.results, operations).map { KeyOperation.Outcome($0, of: $1) }
        self.init(succeeded: !response.isConditionFailed, results: results)
    }
}

extension Transaction.RefusedStep {
    init(_ step: RefusedStep) {
        let ttl = Duration?(onWire: step.ttlMillisecondsRemaining)
        self.init(isInOtherwise: step.isInOtherwise, index: step.index, counter: step.counter, ttl: ttl)
    }
}

extension RefusedStep {
    init(_ step: Transaction.RefusedStep) {
        self.init(isInOtherwise: step.isInOtherwise, index: step.index, counter: step.counter)
        ttlMillisecondsRemaining = step.ttl.onWire
    }
}

extension LockRequest {
    package init(_ claim: LockClaim) {
        self.init(
            key: claim.key,
            owner: claim.owner,
            ttlMilliseconds: claim.ttl.signedMilliseconds,
            waitMilliseconds: Int(clamping: claim.wait.milliseconds),
            ticket: claim.ticket
        )
    }
}

extension LockClaim.Outcome {
    package init(_ response: MutationResponse) {
        self =
            response.isConditionFailed
            ? .refused(owner: response.value, ticket: response.ticket) : .granted(token: response.version.rawValue)
    }
}

extension ScanRequest {
    package init(_ position: Scan.Position) {
        self.init(prefix: position.prefix, pageToken: position.token, keysOnly: !position.withValues)
        namePrefix = position.namePrefix
    }
}

extension Scan.Page {
    package init(_ response: ScanResponse, of position: Scan.Position) {
        var next = position
        next.token = response.nextPageToken
        next.shard = response.nextShard
        let items = response.items.map { item in
            let entry = Entry(item.value, item.ttlMillisecondsRemaining, item.version)
            return Scan.Item(key: item.key, entry: entry, valueBytes: max(item.valueBytes, item.value.count))
        }
        self.init(items: items, next: next.token.isEmpty ? nil : next)
    }
}

extension WatchRequest {
    init(_ position: Watch.Position) {
        self.init(key: position.key, isPrefix: position.isPrefix, cursor: position.cursor, waitMilliseconds: 20_000)
        namePrefix = position.namePrefix
        guard cursor.isEmpty else { return }
        withExisting = position.start == .existing
        if case .after(let version) = position.start { after = Version(rawValue: version) }
    }
}

extension Watch.Batch {
    init(_ response: WatchResponse) {
        let events = response.changes.map { change -> Watch.Event in
            if change.deleted { return .deleted(key: change.key, version: change.version.rawValue) }
            return .set(key: change.key, Entry(change.value, change.ttlMillisecondsRemaining, change.version))
        }
        self.init(
            events: response.beginAgain ? [.reset] : events,
            cursor: response.cursor,
            isExistingComplete: response.isExistingComplete
        )
    }
}
