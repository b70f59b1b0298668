import CKeyValueProto
import KVCore
import KVSharding
import KVWire

/// A decoded write request, and its execution at the primary. The other replicas receive only its effects and its
/// result.
enum Mutation {
    /// A Lock request's position in the lock's queue, which decides when it fails.
    enum Turn {
        /// Nobody waits for the lock. If another owner has it, the call is refused, and then joins the queue.
        case unqueued
        /// The call is first in the queue, and fails only if another owner has the lock.
        case first
        /// The call is behind another waiter, and also fails if the lock is free.
        case behind
    }

    case set(UnsafePointer<Kv__SetRequest>)
    case delete(UnsafePointer<Kv__DeleteRequest>)
    case increment(UnsafePointer<Kv__IncrementRequest>)
    case touch(UnsafePointer<Kv__TouchRequest>)
    case transact(UnsafePointer<Kv__TransactRequest>)
    case lock(UnsafePointer<Kv__LockRequest>, Turn)
    /// A batch of Redis commands: the Run request that this executor decoded last.
    case run(Unmanaged<RunExecutor>)
    /// A read, which occurs here only as an operation of a transaction.
    case get(UnsafePointer<Kv__GetRequest>)

    /// The fields that all writes have.
    struct Options {
        var view: UInt64 = 0
        fileprivate var callField: UnsafeMutablePointer<Kv__CallId>?
        /// The `request_id` field, or nil if it is empty.
        fileprivate var requestID: UnsafePointer<CChar>?

        var hasRequestID: Bool { requestID != nil }
        var hasID: Bool { callField != nil || requestID != nil }

        /// The id that the caller set in `request_id` or `call`, or `.none` if there is no valid one.
        @inline(__always)
        var call: CallID { if let requestID { CallID(requestID: requestID) ?? .none } else { CallID(callField) } }

        /// Rejects a malformed or ambiguous id. Ignoring it would let a retry run twice without notice.
        @inline(__always)
        func checkID() throws(Refusal) {
            if callField != nil, hasRequestID { throw .invalid(.twoIDs) }
            if hasID, call.isNone { throw .invalid(hasRequestID ? .malformedRequestID : .callWithoutClient) }
        }
    }

    /// The request's first key, by which it is routed.
    @inline(__always)
    var key: UnsafeRawBufferPointer {
        switch self {
        case .set(let request): request.pointee.key.view
        case .delete(let request): request.pointee.key.view
        case .increment(let request): request.pointee.key.view
        case .touch(let request): request.pointee.key.view
        case .transact(let request): request.pointee.firstKey
        case .lock(let request, _): request.pointee.key.view
        case .run(let executor): executor.takeUnretainedValue().tag
        case .get(let request): request.pointee.key.view
        }
    }

    @inline(__always)
    var options: Options {
        @inline(__always)
        func options(
            _ view: UInt64,
            _ call: UnsafeMutablePointer<Kv__CallId>?,
            _ id: UnsafeMutablePointer<CChar>?
        ) -> Options {
            let requestID = id?.pointee == 0 ? nil : UnsafePointer(id)
            return Options(view: view, callField: call, requestID: requestID)
        }
        return switch self {
        case .set(let it): options(it.pointee.view, it.pointee.call, it.pointee.request_id)
        case .delete(let it): options(it.pointee.view, it.pointee.call, it.pointee.request_id)
        case .increment(let it): options(it.pointee.view, it.pointee.call, it.pointee.request_id)
        case .touch(let it): options(it.pointee.view, it.pointee.call, it.pointee.request_id)
        case .transact(let it): options(it.pointee.view, it.pointee.call, it.pointee.request_id)
        case .lock(let it, _): options(it.pointee.view, it.pointee.call, it.pointee.request_id)
        case .run(let executor):
            { options($0.pointee.view, $0.pointee.call, $0.pointee.request_id) }(
                executor.takeUnretainedValue().request
            )
        case .get: Options()
        }
    }

    /// The maximum number of checks and operations that the request runs.
    var steps: Int { if case .transact(let request) = self { request.pointee.steps } else { 1 } }

    /// Whether this is a Touch with slack, which usually makes no entry.
    var hasSlack: Bool { if case .touch(let request) = self { request.pointee.slack_ms > 0 } else { false } }

    /// Whether every key in the request passes `test`, including those in the branch of a transaction that will not
    /// run.
    func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        if case .transact(let request) = self { request.pointee.allKeys(satisfy: test) } else { test(key) }
    }

    /// Validates the request, without looking at stored data.
    func check(_ rules: RequestRules) throws(Refusal) {
        switch self {
        case .set(let it):
            try rules.check(key, value: it.pointee.value.len, ttlMilliseconds: it.pointee.ttl_ms, it.pointee.condition)
        case .delete(let it): try rules.check(key, it.pointee.condition)
        case .increment(let it):
            try rules.check(key, value: 0, ttlMilliseconds: it.pointee.ttl_ms)
            if it.pointee.amount == 0, it.pointee.zero_allowed == 0 { throw .invalid(.incrementWithoutAmount) }
        case .touch(let it):
            try rules.check(key, ttlMilliseconds: it.pointee.ttl_ms, it.pointee.condition)
            if (it.pointee.ttl_ms == 0) == (it.pointee.persist == 0) { throw .invalid(.touchWithoutTimeToLive) }
            if it.pointee.slack_ms < 0 || it.pointee.slack_ms > 0 && it.pointee.persist != 0 {
                throw .invalid(.slackWithoutTimeToLive)
            }
        case .transact(let it): try it.pointee.check(rules)
        case .lock(let it, _):
            try rules.check(key, value: it.pointee.owner.len, ttlMilliseconds: it.pointee.ttl_ms)
            if it.pointee.owner.len == 0 || it.pointee.ttl_ms == 0 { throw .invalid(.lockWithoutOwnerOrEnd) }
        case .get, .run: try rules.check(key)
        }
    }

    /// Executes the request against `draft`, and fills in the response. If it throws, the draft must be discarded.
    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal) {
        kv__write_response__init(response)
        switch self {
        case .set(let request): try draft.set(request.pointee, response)
        case .delete(let request): try draft.delete(request.pointee, response)
        case .increment(let request): try draft.increment(request.pointee, response)
        case .touch(let request): try draft.touch(request.pointee, response)
        case .transact(let request): try request.pointee.run(in: &draft, response)
        case .lock(let request, let turn): try draft.lock(request.pointee, turn, response)
        case .run(let executor): try executor.takeUnretainedValue().run(in: &draft, response)
        case .get(let request): try draft.get(request.pointee, response)
        }
    }
}

extension Method {
    /// The request type of a write method, or nil for any other method.
    var writeRequest: (any MutationRequest.Type)? {
        switch self {
        case .set: SetRequest.self
        case .delete: DeleteRequest.self
        case .increment: IncrementRequest.self
        case .touch: TouchRequest.self
        case .transact: TransactRequest.self
        case .lock: LockRequest.self
        case .run: RunRequest.self
        default: nil
        }
    }
}

/// The limits against which a server validates requests.
struct RequestRules {
    /// The limits of new values and their keys.
    let limits: Limits
    /// The key length limit for operations that store no new value. It may exceed the one in `limits`, so that keys
    /// stay accessible after that limit is lowered.
    let storedKeyBytes: Int
    let routing: KeyRouting

    /// Validates one operation.
    /// - Parameter value: the size of the value to store, or nil if the operation stores no new value.
    @inline(__always)
    func check(
        _ key: UnsafeRawBufferPointer,
        value: Int? = nil,
        ttlMilliseconds: Int64 = 0,
        _ condition: UnsafePointer<Kv__Condition>? = nil
    ) throws(Refusal) {
        if let value, value > limits.maxValueBytes { throw .longValue(bytes: value) }
        if key.isEmpty { throw .emptyKey }
        if key.count > (value == nil ? storedKeyBytes : limits.maxKeyBytes) { throw .longKey(bytes: key.count) }
        if ttlMilliseconds < 0 { throw .negativeTimeToLive(milliseconds: ttlMilliseconds) }
        if condition?.pointee.isEmpty == true { throw .invalid(.emptyCondition) }
    }
}

extension Kv__Condition {
    fileprivate var isEmpty: Bool {
        switch test_case {
        case KV__CONDITION__TEST_ABSENT: absent == 0
        case KV__CONDITION__TEST_PRESENT: present == 0
        case KV__CONDITION__TEST_VERSION: version == 0
        default: test_case != KV__CONDITION__TEST_VALUE
        }
    }
}

// MARK: What each write does

extension Draft {
    fileprivate mutating func get(_ request: Kv__GetRequest, _ response: Response) throws(Refusal) {
        let item = find(request.key.view)
        _ = try begin(item, if: nil, withValue: request.metadata_only == 0, response)
        response.pointee.version = item.pointee.version.rawValue
        response.pointee.ttl_ms_remaining = ttlMillisecondsRemaining(of: item)
    }

    fileprivate mutating func set(_ request: Kv__SetRequest, _ response: Response) throws(Refusal) {
        let item = find(request.key.view)
        let holds = try begin(item, if: request.condition, withValue: request.with_old_value != 0, response)
        if request.with_old_value == 0 { response.pointee.was_found = 0 }
        guard holds else { return }
        set(item, to: request.value.view, ttlMilliseconds: request.ttl_ms, keepsDeadline: request.keep_ttl != 0)
        if request.with_version != 0 { response.pointee.version = version.rawValue }
    }

    fileprivate mutating func delete(_ request: Kv__DeleteRequest, _ response: Response) throws(Refusal) {
        let item = find(request.key.view)
        if try begin(item, if: request.condition, withValue: request.with_old_value != 0, response) { delete(item) }
    }

    fileprivate mutating func touch(_ request: Kv__TouchRequest, _ response: Response) throws(Refusal) {
        let item = find(request.key.view)
        guard try begin(item, if: request.condition, withValue: request.with_value != 0, response),
            item.pointee.hasValue
        else { return }
        if request.slack_ms > 0 {
            let (sum, overflows) = request.ttl_ms.addingReportingOverflow(request.slack_ms)
            extend(item, toAtLeast: overflows ? .max : sum)
        } else {
            renew(item, ttlMilliseconds: request.ttl_ms)
        }
        response.pointee.version = version.rawValue
    }

    /// Answers a Touch with slack like a read, if it has nothing to write.
    /// - Parameter view: the view of which this replica is the primary, or nil to trust the deadlines of any view.
    /// - Returns: the version of the record that the answer shows, or nil if the Touch must be executed as a write.
    mutating func read(_ request: Kv__TouchRequest, at place: KeyPlace, view: UInt64?, _ response: Response) -> Version?
    {
        kv__write_response__init(response)
        let (item, recordVersion) = add(request.key.view, at: place)
        guard !item.pointee.isWritten,
            let holds = try? begin(item, if: request.condition, withValue: request.with_value != 0, response)
        else { return nil }
        response.pointee.version = item.pointee.version.rawValue
        guard holds, item.pointee.hasValue, item.pointee.deadline != 0 else { return recordVersion }
        // No replica's deadline is earlier than that of the primary which set it (S1). A deadline that has come from an
        // earlier primary may be later here than elsewhere, so a failover could cut it short.
        let isOwn = view == nil || recordVersion.view == view
        return isOwn && ttlMillisecondsRemaining(of: item) >= request.ttl_ms ? recordVersion : nil
    }

    fileprivate mutating func increment(_ request: Kv__IncrementRequest, _ response: Response) throws(Refusal) {
        let item = find(request.key.view)
        guard let counter = item.pointee.hasValue ? Int64(digits: item.pointee.value) : 0 else { throw .notACounter }
        (response.pointee.was_found, response.pointee.counter) = (item.pointee.hasValue ? 1 : 0, counter)
        let (sum, overflows) = counter.addingReportingOverflow(request.amount)
        if request.bound_case == KV__INCREMENT_REQUEST__BOUND_LIMIT,
            overflows || (request.amount < 0 ? sum < request.limit : sum > request.limit)
        {
            response.pointee.condition_failed = 1
        } else {
            guard !overflows else { throw .overflow(counter: counter) }
            let digits = sum.digits(in: allocate(UInt8.self, count: Self.maxDigits))
            set(item, to: digits, ttlMilliseconds: request.ttl_ms, keepsDeadline: true)
            response.pointee.counter = sum
        }
        response.pointee.version = item.pointee.version.rawValue
        response.pointee.ttl_ms_remaining = ttlMillisecondsRemaining(of: item)
    }

    fileprivate mutating func lock(_ request: Kv__LockRequest, _ turn: Mutation.Turn, _ response: Response)
        throws(Refusal)
    {
        let item = find(request.key.view)
        response.pointee.was_found = item.pointee.hasValue ? 1 : 0
        if item.pointee.hasValue ? item.pointee.value.hasSameBytes(as: request.owner.view) : turn != .behind {
            set(item, to: request.owner.view, ttlMilliseconds: request.ttl_ms)
            return response.pointee.version = version.rawValue
        }
        if turn == .unqueued { throw .lockIsHeld }
        try returnValue(of: item, in: response)
        (response.pointee.condition_failed, response.pointee.ticket) = (1, request.ticket)
        response.pointee.version = item.pointee.version.rawValue
        response.pointee.ttl_ms_remaining = ttlMillisecondsRemaining(of: item)
    }

    /// Records in the response whether the key has a value, and the value itself if requested.
    /// - Returns: whether the condition holds.
    @inline(__always)
    private mutating func begin(
        _ item: UnsafePointer<Item>,
        if condition: UnsafePointer<Kv__Condition>?,
        withValue: Bool,
        _ response: Response
    ) throws(Refusal) -> Bool {
        response.pointee.was_found = item.pointee.hasValue ? 1 : 0
        if withValue { try returnValue(of: item, in: response) }
        if item.pointee.meets(condition) { return true }
        (response.pointee.condition_failed, response.pointee.version) = (1, item.pointee.version.rawValue)
        return false
    }
}

extension Int64 {
    /// Parses decimal digits with an optional sign. Returns nil if they are malformed or overflow.
    fileprivate init?(digits: UnsafeRawBufferPointer) {
        let isNegative = digits.first == UInt8(ascii: "-")
        let first = isNegative || digits.first == UInt8(ascii: "+") ? 1 : 0
        guard digits.count > first, digits.count <= Draft.maxDigits else { return nil }
        self = 0
        for index in first..<digits.count {
            let digit = Int64(digits[index] &- UInt8(ascii: "0"))
            let (tens, isTooLong) = multipliedReportingOverflow(by: 10)
            let (sum, overflows) = tens.addingReportingOverflow(isNegative ? -digit : digit)
            guard digit <= 9, !isTooLong, !overflows else { return nil }
            self = sum
        }
    }

    /// Writes the number in decimal, right-aligned in the `Draft.maxDigits` bytes at `memory`, and returns the bytes
    /// written.
    fileprivate func digits(in memory: UnsafeMutablePointer<UInt8>) -> UnsafeRawBufferPointer {
        var (rest, first) = (magnitude, Draft.maxDigits)
        repeat {
            first -= 1
            memory[first] = UInt8(ascii: "0") + UInt8(rest % 10)
            rest /= 10
        } while rest > 0
        if self < 0 {
            first -= 1
            memory[first] = UInt8(ascii: "-")
        }
        return UnsafeRawBufferPointer(start: memory + first, count: Draft.maxDigits - first)
    }
}
