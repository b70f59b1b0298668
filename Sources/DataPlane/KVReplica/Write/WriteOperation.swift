import CKeyValueProto
package import KVCore
import KVShardMap
import KVWire

/// The meaning of a write: its checks and its effect. The primary executes it, and the other replicas receive only its
/// effects and its result.
///
/// For an rpc `Name` that is annotated with `writes`, the generated `Mutation` expects a struct `NameWrite` with the
/// property `request: NameRequest.Borrowed`. If the request has no field `key`, the struct also supplies the `key` that
/// routes it, and `steps`, the most keys that one execution looks up.
protocol WriteOperation {
    /// Validates the request, without looking at stored data.
    func check(_ rules: RequestRules) throws(Refusal)

    /// Executes the request against `draft`, and fills in the response. If it throws, the draft must be discarded.
    func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal)

    /// Does what remains after the replica has applied the draft's entry.
    func finish(_ draft: borrowing Draft, in replica: inout ShardReplica)

    /// Learns that the draft was discarded.
    func note(_ refusal: Refusal)
}

extension WriteOperation {
    func finish(_ draft: borrowing Draft, in replica: inout ShardReplica) {}
    func note(_ refusal: Refusal) {}
}

/// The fields that all writes have.
package struct WriteOptions {
    package let view: UInt64
    private let callField: UnsafeMutablePointer<Kv__CallId>?
    /// The `request_id` field, or nil if it is empty.
    private let requestID: UnsafePointer<CChar>?

    @inline(__always)
    init(view: UInt64, call: UnsafeMutablePointer<Kv__CallId>?, requestID: UnsafePointer<CChar>?) {
        self.view = view
        callField = call
        self.requestID = requestID?.pointee == 0 ? nil : requestID
    }

    var hasRequestID: Bool { requestID != nil }
    package var hasID: Bool { callField != nil || requestID != nil }

    /// The id that the caller set in `request_id` or `call`, or `.none` if there is no valid one.
    @inline(__always)
    var call: CallID { if let requestID { CallID(requestID: requestID) ?? .none } else { CallID(callField) } }

    /// Rejects a malformed or ambiguous id. Ignoring it would let a retry run twice without notice.
    /// - Returns: `call`.
    @inline(__always) @discardableResult
    package func checkID() throws(Refusal) -> CallID {
        if callField != nil, hasRequestID { throw .invalid("the write has both request_id and call: omit call") }
        let call = call
        guard hasID, call.isNone else { return call }
        guard hasRequestID else {
            throw .invalid("the field call has no client: omit the field, and set request_id to a new UUIDv7")
        }
        throw .invalid(
            "request_id must be a UUIDv7, or 32 hexadecimal digits that begin with the time in milliseconds as 12 digits"
        )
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
        _ condition: WriteCondition.Borrowed? = nil
    ) throws(Refusal) {
        if let value, value > limits.maxValueBytes { throw .longValue(bytes: value) }
        if key.isEmpty { throw .emptyKey }
        if key.count > (value == nil ? storedKeyBytes : limits.maxKeyBytes) { throw .longKey(bytes: key.count) }
        if ttlMilliseconds < 0 { throw .negativeTimeToLive(milliseconds: ttlMilliseconds) }
        if condition?.isEmpty == true { throw .invalid(.emptyCondition) }
    }

    /// Rejects a write whose keys are in different shards. `Mutation` calls it for each write with several keys.
    @inline(never)
    func checkOneShard(_ mutation: Mutation) throws(Refusal) {
        let shard = routing.shard(of: mutation.key)
        guard mutation.allKeys(satisfy: { routing.shard(of: $0) == shard }) else { throw .severalShards }
    }
}

extension WriteCondition.Borrowed {
    fileprivate var isEmpty: Bool {
        switch test {
        case .absent(let isSet), .present(let isSet): !isSet
        case .version(let version): version.isNone
        case .value: false
        case nil: true
        }
    }
}

extension Draft.Item {
    /// Whether the key satisfies a condition. A nil condition always holds.
    @inline(__always)
    func meets(_ condition: WriteCondition.Borrowed?) -> Bool {
        guard let condition else { return true }
        return switch condition.test {
        case .absent: !hasValue
        case .present: hasValue
        case .version(let wanted): version == wanted
        case .value(let wanted): hasValue && value.hasSameBytes(as: wanted)
        case nil: false
        }
    }
}

extension Draft {
    /// Records in the response whether the key has a value, and the value itself if requested.
    /// - Returns: whether the condition holds.
    @inline(__always)
    mutating func begin(_ item: Item, if condition: WriteCondition.Borrowed?, withValue: Bool, _ response: Response)
        throws(Refusal) -> Bool
    {
        response.wasFound = item.hasValue
        if withValue { try returnValue(of: item, in: response) }
        if item.meets(condition) { return true }
        response.isConditionFailed = true
        response.version = item.version
        return false
    }
}
