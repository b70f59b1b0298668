// Generated from proto/ by scripts/generate.sh. Do not edit.
// swift-format-ignore-file

package import CKeyValueProto
package import CProtobufC
package import KVCore

/// Reads a key from any replica of its shard. The result is the newest value that was acknowledged before the request
/// was sent, or a newer one.
package struct GetRequest: GeneratedMessage, Hashable {
    package var key: [UInt8]
    /// Also return the remaining time to live and the version.
    package var withMetadata: Bool
    /// Return only the time to live and the version, without the value.
    package var metadataOnly: Bool
    /// Allow the node to answer from its own copy, even if that copy may be stale.
    package var staleAllowed: Bool
    /// The number of the shard's view (its replica list) that the client knows. If it is 0, a replica that cannot answer
    /// forwards the read to the primary. Otherwise that replica returns an error with the current view.
    package var view: UInt64
    /// As in TransactRequest.
    package var anyLayout: Bool

    package init(
        key: [UInt8] = [],
        withMetadata: Bool = false,
        metadataOnly: Bool = false,
        staleAllowed: Bool = false,
        view: UInt64 = 0,
        anyLayout: Bool = false
    ) {
        self.key = key
        self.withMetadata = withMetadata
        self.metadataOnly = metadataOnly
        self.staleAllowed = staleAllowed
        self.view = view
        self.anyLayout = anyLayout
    }

    package init(_ message: Kv__GetRequest) {
        self.key = [UInt8](message.key.view)
        self.withMetadata = message.with_metadata != 0
        self.metadataOnly = message.metadata_only != 0
        self.staleAllowed = message.stale_allowed != 0
        self.view = message.view
        self.anyLayout = message.any_layout != 0
    }

    package var maxEncodedBytes: Int {
        var count = 29
        count += self.key.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GetRequest {
        var message = Kv__GetRequest()
        kv__get_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetRequest {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.with_metadata = self.withMetadata ? 1 : 0
        message.metadata_only = self.metadataOnly ? 1 : 0
        message.stale_allowed = self.staleAllowed ? 1 : 0
        message.view = self.view
        message.any_layout = self.anyLayout ? 1 : 0
        return message
    }
}

package struct GetResponse: GeneratedMessage, Hashable {
    package var value: [UInt8]
    package var wasFound: Bool
    /// This field and the next are set if the key has a value and the request asks for metadata. The time is rounded up; 0
    /// means that the key never expires.
    package var ttlMillisecondsRemaining: Int64
    /// Grows with each write of the key, so it is a fencing token.
    package var version: Version

    package init(
        value: [UInt8] = [],
        wasFound: Bool = false,
        ttlMillisecondsRemaining: Int64 = 0,
        version: Version = .none
    ) {
        self.value = value
        self.wasFound = wasFound
        self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
        self.version = version
    }

    package init(_ message: Kv__GetResponse) {
        self.value = [UInt8](message.value.view)
        self.wasFound = message.was_found != 0
        self.ttlMillisecondsRemaining = message.ttl_ms_remaining
        self.version = Version(rawValue: message.version)
    }

    package var maxEncodedBytes: Int {
        var count = 32
        count += self.value.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GetResponse {
        var message = Kv__GetResponse()
        kv__get_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { value }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetResponse {
        var message = Self.blank
        message.value = bulk
        message.was_found = self.wasFound ? 1 : 0
        message.ttl_ms_remaining = self.ttlMillisecondsRemaining
        message.version = self.version.rawValue
        return message
    }
}

/// A precondition on a key. A condition with no test, with false, or with version 0 fails with INVALID_ARGUMENT.
package struct WriteCondition: GeneratedMessage, Hashable {
    package enum Test: Sendable, Hashable {
        /// The key has no value.
        case absent(Bool)
        /// The key has a value.
        case present(Bool)
        /// The key has a value of this version.
        case version(Version)
        /// The key has this value.
        case value([UInt8])
    }

    package var test: Test?

    package init(
        test: Test? = nil
    ) {
        self.test = test
    }

    package init(_ message: Kv__Condition) {
        switch message.test_case.rawValue {
        case 1: self.test = .absent(message.absent != 0)
        case 2: self.test = .present(message.present != 0)
        case 3: self.test = .version(Version(rawValue: message.version))
        case 4: self.test = .value([UInt8](message.value.view))
        default: self.test = nil
        }
    }

    package var maxEncodedBytes: Int {
        var count = 10
        if case .value(let value) = self.test { count += value.count }
        return count
    }

    @inline(__always)
    static var blank: Kv__Condition {
        var message = Kv__Condition()
        kv__condition__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__Condition {
        var message = Self.blank
        if case .absent(let value) = self.test {
            message.test_case = .init(1)
            message.absent = value ? 1 : 0
        }
        if case .present(let value) = self.test {
            message.test_case = .init(2)
            message.present = value ? 1 : 0
        }
        if case .version(let value) = self.test {
            message.test_case = .init(3)
            message.version = value.rawValue
        }
        if case .value(let value) = self.test {
            message.test_case = .init(4)
            message.value = arena.bytes(value)
        }
        return message
    }
}

/// Stores a value. The response is sent once all replicas of the shard have the write.
package struct SetRequest: GeneratedMessage, Hashable {
    package var key: [UInt8]
    package var value: [UInt8]
    /// The time to live, from the moment at which the primary executes the write. With 0 the key never expires. A negative
    /// time fails with INVALID_ARGUMENT.
    package var ttlMilliseconds: Int64
    /// The number of the shard's view (its replica list) that the client knows, or 1 if it knows none. A node that is not
    /// the primary then returns an error with the current view. With 0, any replica forwards the request to the primary.
    package var view: UInt64
    /// For client libraries that route by shard. Applications set request_id instead.
    package var call: CallID
    /// Without a condition, the write always happens.
    package var condition: WriteCondition?
    /// Return the version of the record.
    package var withVersion: Bool
    /// Return was_found, and the value that the key had, also if the condition fails.
    package var withOldValue: Bool
    /// A key that has a value keeps its time to live. ttl_ms counts only for a key without one.
    package var keepTTL: Bool
    /// Makes the write safe to retry: draw a new id for each write, and send the same id with every attempt. It is a
    /// UUIDv7, or any 32 hexadecimal digits whose first 12 are the time in milliseconds since 1970 and whose others are
    /// random. A retry gets the first result, for about a minute. After that, or after a restart of all replicas, it is
    /// UNKNOWN and does not run. A different request with a remembered id is INVALID_ARGUMENT. Without an id, each request
    /// is a new write, so never retry it.
    package var requestID: String

    package init(
        key: [UInt8] = [],
        value: [UInt8] = [],
        ttlMilliseconds: Int64 = 0,
        view: UInt64 = 0,
        call: CallID = .none,
        condition: WriteCondition? = nil,
        withVersion: Bool = false,
        withOldValue: Bool = false,
        keepTTL: Bool = false,
        requestID: String = ""
    ) {
        self.key = key
        self.value = value
        self.ttlMilliseconds = ttlMilliseconds
        self.view = view
        self.call = call
        self.condition = condition
        self.withVersion = withVersion
        self.withOldValue = withOldValue
        self.keepTTL = keepTTL
        self.requestID = requestID
    }

    package init(_ message: Kv__SetRequest) {
        self.key = [UInt8](message.key.view)
        self.value = [UInt8](message.value.view)
        self.ttlMilliseconds = message.ttl_ms
        self.view = message.view
        self.call = CallID(message.call)
        self.condition = message.condition == nil ? nil : WriteCondition(message.condition!.pointee)
        self.withVersion = message.with_version != 0
        self.withOldValue = message.with_old_value != 0
        self.keepTTL = message.keep_ttl != 0
        self.requestID = String(cString: message.request_id!)
    }

    package var maxEncodedBytes: Int {
        var count = 66
        count += self.key.count
        count += self.value.count
        count += self.call.maxEncodedBytes
        count += self.condition?.maxEncodedBytes ?? 0
        count += self.requestID.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__SetRequest {
        var message = Kv__SetRequest()
        kv__set_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { value }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__SetRequest {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.value = bulk
        message.ttl_ms = self.ttlMilliseconds
        message.view = self.view
        message.call = self.call.stored(in: &arena)
        message.condition = self.condition?.stored(in: &arena)
        message.with_version = self.withVersion ? 1 : 0
        message.with_old_value = self.withOldValue ? 1 : 0
        message.keep_ttl = self.keepTTL ? 1 : 0
        message.request_id = arena.text(self.requestID)
        return message
    }
}

/// The result of a write. A retried call gets the same result, so all replicas keep it for a while. The values in one
/// result may have 1 MiB in all; a write that would return more is RESOURCE_EXHAUSTED, and does not happen.
package struct MutationResponse: GeneratedMessage, Hashable {
    /// Nothing was written: the condition failed, the counter's limit refused, or the lock has another owner. For a
    /// transaction: the operations of `otherwise` ran.
    package var isConditionFailed: Bool
    /// If nothing was written: the version of the key's value, or 0 if it has none. Otherwise the version of the new
    /// record; a Set gives it only on request, and a Delete never. For a transaction: the version of all that it wrote.
    package var version: Version
    /// The key had a value before the call. A Set says so only with with_old_value.
    package var wasFound: Bool
    /// The value that the key had before the call, where the request asks for it. For Lock: the other owner.
    package var value: [UInt8]
    /// Increment: the counter after the call.
    package var counter: Int64
    /// For Increment, a transaction's Get, and a Lock that has another owner: the key's time to live after the call,
    /// rounded up. 0 means that the key never expires.
    package var ttlMillisecondsRemaining: Int64
    /// Transact: one for each operation that ran, in order.
    package var results: [MutationResponse]
    /// A Lock that has another owner: the caller's place in the queue, for its next request.
    package var ticket: UInt64

    package init(
        isConditionFailed: Bool = false,
        version: Version = .none,
        wasFound: Bool = false,
        value: [UInt8] = [],
        counter: Int64 = 0,
        ttlMillisecondsRemaining: Int64 = 0,
        results: [MutationResponse] = [],
        ticket: UInt64 = 0
    ) {
        self.isConditionFailed = isConditionFailed
        self.version = version
        self.wasFound = wasFound
        self.value = value
        self.counter = counter
        self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
        self.results = results
        self.ticket = ticket
    }

    package init(_ message: Kv__WriteResponse) {
        self.isConditionFailed = message.condition_failed != 0
        self.version = Version(rawValue: message.version)
        self.wasFound = message.was_found != 0
        self.value = [UInt8](message.value.view)
        self.counter = message.counter
        self.ttlMillisecondsRemaining = message.ttl_ms_remaining
        self.results = UnsafeBufferPointer(start: message.results, count: message.n_results).map { MutationResponse($0!.pointee) }
        self.ticket = message.ticket
    }

    package var maxEncodedBytes: Int {
        var count = 64
        count += self.value.count
        count += 7 * self.results.count
        for element in self.results { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__WriteResponse {
        var message = Kv__WriteResponse()
        kv__write_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { value }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__WriteResponse {
        var message = Self.blank
        message.condition_failed = self.isConditionFailed ? 1 : 0
        message.version = self.version.rawValue
        message.was_found = self.wasFound ? 1 : 0
        message.value = bulk
        message.counter = self.counter
        message.ttl_ms_remaining = self.ttlMillisecondsRemaining
        message.n_results = self.results.count
        message.results = arena.list(self.results) { element, arena in element.stored(in: &arena) }
        message.ticket = self.ticket
        return message
    }
}

/// A copy of a write, which the replicating client sends to the shard's other members while the write itself goes to the
/// primary. A member neither executes nor forwards the copy. It answers when the primary has replicated the write to it.
package struct ReplicateRequest: GeneratedMessage, Hashable {
    /// The shard to which the write's `view` belongs.
    package var shard: Int
    /// The write's method number: that of Set, Delete, Increment, Touch, Transact or Lock.
    package var writeMethod: Int
    /// The encoded request, as the primary gets it. It must have an id.
    package var write: [UInt8]

    package init(
        shard: Int = 0,
        writeMethod: Int = 0,
        write: [UInt8] = []
    ) {
        self.shard = shard
        self.writeMethod = writeMethod
        self.write = write
    }

    package init(_ message: Kv__ReplicateRequest) {
        self.shard = Int(clamping: message.shard)
        self.writeMethod = Int(clamping: message.write_method)
        self.write = [UInt8](message.write.view)
    }

    package var maxEncodedBytes: Int {
        var count = 26
        count += self.write.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ReplicateRequest {
        var message = Kv__ReplicateRequest()
        kv__replicate_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { write }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ReplicateRequest {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.write_method = UInt32(clamping: self.writeMethod)
        message.write = bulk
        return message
    }
}

/// A write is done when all members of one view, except its primary, have sent equal receipts with a version.
package struct Receipt: GeneratedMessage, Hashable {
    /// The number of the member's view.
    package var view: UInt64
    /// The write's place in the shard's history. It is 0 if the member declines, which says nothing about the write.
    package var version: Version
    /// The encoded response, as the primary sends it.
    package var response: [UInt8]

    package init(
        view: UInt64 = 0,
        version: Version = .none,
        response: [UInt8] = []
    ) {
        self.view = view
        self.version = version
        self.response = response
    }

    package init(_ message: Kv__Receipt) {
        self.view = message.view
        self.version = Version(rawValue: message.version)
        self.response = [UInt8](message.response.view)
    }

    package var maxEncodedBytes: Int {
        var count = 27
        count += self.response.count
        return count
    }

    @inline(__always)
    static var blank: Kv__Receipt {
        var message = Kv__Receipt()
        kv__receipt__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { response }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__Receipt {
        var message = Self.blank
        message.view = self.view
        message.version = self.version.rawValue
        message.response = bulk
        return message
    }
}

/// The fields are those of SetRequest.
package struct DeleteRequest: GeneratedMessage, Hashable {
    package var key: [UInt8]
    package var view: UInt64
    package var call: CallID
    package var condition: WriteCondition?
    package var withOldValue: Bool
    package var requestID: String

    package init(
        key: [UInt8] = [],
        view: UInt64 = 0,
        call: CallID = .none,
        condition: WriteCondition? = nil,
        withOldValue: Bool = false,
        requestID: String = ""
    ) {
        self.key = key
        self.view = view
        self.call = call
        self.condition = condition
        self.withOldValue = withOldValue
        self.requestID = requestID
    }

    package init(_ message: Kv__DeleteRequest) {
        self.key = [UInt8](message.key.view)
        self.view = message.view
        self.call = CallID(message.call)
        self.condition = message.condition == nil ? nil : WriteCondition(message.condition!.pointee)
        self.withOldValue = message.with_old_value != 0
        self.requestID = String(cString: message.request_id!)
    }

    package var maxEncodedBytes: Int {
        var count = 41
        count += self.key.count
        count += self.call.maxEncodedBytes
        count += self.condition?.maxEncodedBytes ?? 0
        count += self.requestID.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__DeleteRequest {
        var message = Kv__DeleteRequest()
        kv__delete_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__DeleteRequest {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.view = self.view
        message.call = self.call.stored(in: &arena)
        message.condition = self.condition?.stored(in: &arena)
        message.with_old_value = self.withOldValue ? 1 : 0
        message.request_id = arena.text(self.requestID)
        return message
    }
}

/// Adds to a counter: a value that is a signed 64-bit integer in decimal digits. A key without a value counts as 0.
/// Another value is FAILED_PRECONDITION, and a sum beyond 64 bits is OUT_OF_RANGE; then nothing is written.
package struct IncrementRequest: GeneratedMessage, Hashable {
    package var key: [UInt8]
    /// Negative subtracts. 0 is INVALID_ARGUMENT without zero_allowed, so a forgotten amount cannot disable a quota.
    package var amount: Int64
    /// The time to live of a new counter, or 0 for no expiry. An existing counter keeps its time to live.
    package var ttlMilliseconds: Int64
    /// The next two fields are those of SetRequest.
    package var view: UInt64
    package var call: CallID
    /// The counter stays as it is if the sum would be above this; with a negative amount, below it.
    package var limit: Int64?
    /// As in SetRequest.
    package var requestID: String
    /// The amount may be 0.
    package var zeroAllowed: Bool

    package init(
        key: [UInt8] = [],
        amount: Int64 = 0,
        ttlMilliseconds: Int64 = 0,
        view: UInt64 = 0,
        call: CallID = .none,
        limit: Int64? = nil,
        requestID: String = "",
        zeroAllowed: Bool = false
    ) {
        self.key = key
        self.amount = amount
        self.ttlMilliseconds = ttlMilliseconds
        self.view = view
        self.call = call
        self.limit = limit
        self.requestID = requestID
        self.zeroAllowed = zeroAllowed
    }

    package init(_ message: Kv__IncrementRequest) {
        self.key = [UInt8](message.key.view)
        self.amount = message.amount
        self.ttlMilliseconds = message.ttl_ms
        self.view = message.view
        self.call = CallID(message.call)
        switch message.bound_case.rawValue {
        case 7: self.limit = .some(message.limit)
        default: self.limit = nil
        }
        self.requestID = String(cString: message.request_id!)
        self.zeroAllowed = message.zero_allowed != 0
    }

    package var maxEncodedBytes: Int {
        var count = 70
        count += self.key.count
        count += self.call.maxEncodedBytes
        count += self.requestID.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__IncrementRequest {
        var message = Kv__IncrementRequest()
        kv__increment_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__IncrementRequest {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.amount = self.amount
        message.ttl_ms = self.ttlMilliseconds
        message.view = self.view
        message.call = self.call.stored(in: &arena)
        if case .some(let value) = self.limit {
            message.bound_case = .init(7)
            message.limit = value
        }
        message.request_id = arena.text(self.requestID)
        message.zero_allowed = self.zeroAllowed ? 1 : 0
        return message
    }
}

/// Gives a key a new time to live, and so a new version. A key without a value stays without one: was_found is false.
package struct TouchRequest: GeneratedMessage, Hashable {
    package var key: [UInt8]
    /// Also return the key's value.
    package var withValue: Bool
    /// The new time to live. It must be above 0 unless `persist` is set, so that a forgotten field cannot make a lock or a
    /// session permanent.
    package var ttlMilliseconds: Int64
    /// The next four fields are those of SetRequest.
    package var view: UInt64
    package var call: CallID
    package var condition: WriteCondition?
    package var requestID: String
    /// The key never expires. ttl_ms must be 0.
    package var persist: Bool
    /// For sessions: if above 0, the key lives for at least ttl_ms, and its life is never shortened. While that much
    /// remains, the call is a read: it waits for no disk, and the key keeps its version. Otherwise the key gets
    /// ttl_ms + slack_ms. A transaction always writes, and so does a key's first Touch after its shard's view has changed.
    /// Do not use it for locks: a dead owner's lock would last longer.
    package var slackMilliseconds: Int64

    package init(
        key: [UInt8] = [],
        withValue: Bool = false,
        ttlMilliseconds: Int64 = 0,
        view: UInt64 = 0,
        call: CallID = .none,
        condition: WriteCondition? = nil,
        requestID: String = "",
        persist: Bool = false,
        slackMilliseconds: Int64 = 0
    ) {
        self.key = key
        self.withValue = withValue
        self.ttlMilliseconds = ttlMilliseconds
        self.view = view
        self.call = call
        self.condition = condition
        self.requestID = requestID
        self.persist = persist
        self.slackMilliseconds = slackMilliseconds
    }

    package init(_ message: Kv__TouchRequest) {
        self.key = [UInt8](message.key.view)
        self.withValue = message.with_value != 0
        self.ttlMilliseconds = message.ttl_ms
        self.view = message.view
        self.call = CallID(message.call)
        self.condition = message.condition == nil ? nil : WriteCondition(message.condition!.pointee)
        self.requestID = String(cString: message.request_id!)
        self.persist = message.persist != 0
        self.slackMilliseconds = message.slack_ms
    }

    package var maxEncodedBytes: Int {
        var count = 68
        count += self.key.count
        count += self.call.maxEncodedBytes
        count += self.condition?.maxEncodedBytes ?? 0
        count += self.requestID.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__TouchRequest {
        var message = Kv__TouchRequest()
        kv__touch_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__TouchRequest {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.with_value = self.withValue ? 1 : 0
        message.ttl_ms = self.ttlMilliseconds
        message.view = self.view
        message.call = self.call.stored(in: &arena)
        message.condition = self.condition?.stored(in: &arena)
        message.request_id = arena.text(self.requestID)
        message.persist = self.persist ? 1 : 0
        message.slack_ms = self.slackMilliseconds
        return message
    }
}

/// Checks conditions, and then runs operations, all as one step. All keys must be of one shard: in a map with hashTags,
/// give them the same {tag}. Each list has at most 128 items.
///
/// A transaction is all or nothing. If an operation is an error, nothing is written. The same holds if its own condition
/// or limit refuses an operation: the call and its retries then fail with FAILED_PRECONDITION and a RefusedStep.
package struct TransactRequest: GeneratedMessage, Hashable {
    package var checks: [TransactRequest.Check]
    /// The operations to run if all checks hold.
    package var then: [TransactRequest.Operation]
    /// The operations to run if a check fails.
    package var otherwise: [TransactRequest.Operation]
    /// The fields below are those of SetRequest.
    package var view: UInt64
    package var call: CallID
    package var requestID: String
    /// For sharding, restores and stranded keys: use the records as they are named, even if their Redis database has the
    /// other layout, in which no other caller sees them. It needs the permission administer.
    package var anyLayout: Bool

    package init(
        checks: [TransactRequest.Check] = [],
        then: [TransactRequest.Operation] = [],
        otherwise: [TransactRequest.Operation] = [],
        view: UInt64 = 0,
        call: CallID = .none,
        requestID: String = "",
        anyLayout: Bool = false
    ) {
        self.checks = checks
        self.then = then
        self.otherwise = otherwise
        self.view = view
        self.call = call
        self.requestID = requestID
        self.anyLayout = anyLayout
    }

    package init(_ message: Kv__TransactRequest) {
        self.checks = UnsafeBufferPointer(start: message.checks, count: message.n_checks).map { TransactRequest.Check($0!.pointee) }
        self.then = UnsafeBufferPointer(start: message.then, count: message.n_then).map { TransactRequest.Operation($0!.pointee) }
        self.otherwise = UnsafeBufferPointer(start: message.otherwise, count: message.n_otherwise).map { TransactRequest.Operation($0!.pointee) }
        self.view = message.view
        self.call = CallID(message.call)
        self.requestID = String(cString: message.request_id!)
        self.anyLayout = message.any_layout != 0
    }

    package var maxEncodedBytes: Int {
        var count = 48
        count += 7 * self.checks.count
        for element in self.checks { count += element.maxEncodedBytes }
        count += 7 * self.then.count
        for element in self.then { count += element.maxEncodedBytes }
        count += 7 * self.otherwise.count
        for element in self.otherwise { count += element.maxEncodedBytes }
        count += self.call.maxEncodedBytes
        count += self.requestID.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__TransactRequest {
        var message = Kv__TransactRequest()
        kv__transact_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__TransactRequest {
        var message = Self.blank
        message.n_checks = self.checks.count
        message.checks = arena.list(self.checks) { element, arena in element.stored(in: &arena) }
        message.n_then = self.then.count
        message.then = arena.list(self.then) { element, arena in element.stored(in: &arena) }
        message.n_otherwise = self.otherwise.count
        message.otherwise = arena.list(self.otherwise) { element, arena in element.stored(in: &arena) }
        message.view = self.view
        message.call = self.call.stored(in: &arena)
        message.request_id = arena.text(self.requestID)
        message.any_layout = self.anyLayout ? 1 : 0
        return message
    }
}

extension TransactRequest {
    package struct Check: GeneratedMessage, Hashable {
        package var key: [UInt8]
        package var condition: WriteCondition?

        package init(
            key: [UInt8] = [],
            condition: WriteCondition? = nil
        ) {
            self.key = key
            self.condition = condition
        }

        package init(_ message: Kv__TransactRequest__Check) {
            self.key = [UInt8](message.key.view)
            self.condition = message.condition == nil ? nil : WriteCondition(message.condition!.pointee)
        }

        package var maxEncodedBytes: Int {
            var count = 14
            count += self.key.count
            count += self.condition?.maxEncodedBytes ?? 0
            return count
        }

        @inline(__always)
        static var blank: Kv__TransactRequest__Check {
            var message = Kv__TransactRequest__Check()
            kv__transact_request__check__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__TransactRequest__Check {
            var message = Self.blank
            message.key = arena.bytes(self.key)
            message.condition = self.condition?.stored(in: &arena)
            return message
        }
    }
}

extension TransactRequest {
    /// An operation sees what those before it wrote. It has no view or id of its own. The result of a Get
    /// has was_found, value, version and ttl_ms_remaining.
    package struct Operation: GeneratedMessage, Hashable {
        package enum Request: Sendable, Hashable {
            case get(GetRequest)
            case set(SetRequest)
            case delete(DeleteRequest)
            case increment(IncrementRequest)
            case touch(TouchRequest)
        }

        package var request: Request?

        package init(
            request: Request? = nil
        ) {
            self.request = request
        }

        package init(_ message: Kv__TransactRequest__Operation) {
            switch message.request_case.rawValue {
            case 1: self.request = .get(GetRequest(message.get!.pointee))
            case 2: self.request = .set(SetRequest(message.set!.pointee))
            case 3: self.request = .delete(DeleteRequest(message.delete_!.pointee))
            case 4: self.request = .increment(IncrementRequest(message.increment!.pointee))
            case 5: self.request = .touch(TouchRequest(message.touch!.pointee))
            default: self.request = nil
            }
        }

        package var maxEncodedBytes: Int {
            var count = 7
            if case .get(let value) = self.request { count += value.maxEncodedBytes }
            if case .set(let value) = self.request { count += value.maxEncodedBytes }
            if case .delete(let value) = self.request { count += value.maxEncodedBytes }
            if case .increment(let value) = self.request { count += value.maxEncodedBytes }
            if case .touch(let value) = self.request { count += value.maxEncodedBytes }
            return count
        }

        @inline(__always)
        static var blank: Kv__TransactRequest__Operation {
            var message = Kv__TransactRequest__Operation()
            kv__transact_request__operation__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__TransactRequest__Operation {
            var message = Self.blank
            if case .get(let value) = self.request {
                message.request_case = .init(1)
                message.get = value.stored(in: &arena)
            }
            if case .set(let value) = self.request {
                message.request_case = .init(2)
                message.set = value.stored(in: &arena)
            }
            if case .delete(let value) = self.request {
                message.request_case = .init(3)
                message.delete_ = value.stored(in: &arena)
            }
            if case .increment(let value) = self.request {
                message.request_case = .init(4)
                message.increment = value.stored(in: &arena)
            }
            if case .touch(let value) = self.request {
                message.request_case = .init(5)
                message.touch = value.stored(in: &arena)
            }
            return message
        }
    }
}

/// The operation that has stopped a transaction. The native port sends it in Error, with the reason stepRefused. The
/// gRPC port sends it among the details of google.rpc.Status.
package struct RefusedStep: GeneratedMessage, Hashable {
    /// The operation is one of `otherwise`, not of `then`.
    package var isInOtherwise: Bool
    /// Its position in that list, from 0.
    package var index: Int
    /// Set only if a limit has refused an Increment: the counter as it found it, after the operations before it.
    package var counter: Int64?
    /// That counter's time to live, rounded up. 0 means that it never expires.
    package var ttlMillisecondsRemaining: Int64

    package init(
        isInOtherwise: Bool = false,
        index: Int = 0,
        counter: Int64? = nil,
        ttlMillisecondsRemaining: Int64 = 0
    ) {
        self.isInOtherwise = isInOtherwise
        self.index = index
        self.counter = counter
        self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
    }

    package init(_ message: Kv__RefusedStep) {
        self.isInOtherwise = message.in_otherwise != 0
        self.index = Int(clamping: message.index)
        switch message.by_limit_case.rawValue {
        case 3: self.counter = .some(message.counter)
        default: self.counter = nil
        }
        self.ttlMillisecondsRemaining = message.ttl_ms_remaining
    }

    package var maxEncodedBytes: Int {
        34
    }

    @inline(__always)
    static var blank: Kv__RefusedStep {
        var message = Kv__RefusedStep()
        kv__refused_step__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RefusedStep {
        var message = Self.blank
        message.in_otherwise = self.isInOtherwise ? 1 : 0
        message.index = UInt32(clamping: self.index)
        if case .some(let value) = self.counter {
            message.by_limit_case = .init(3)
            message.counter = value
        }
        message.ttl_ms_remaining = self.ttlMillisecondsRemaining
        return message
    }
}

/// Takes a lock: a key whose value names its owner. If the key has no value, or has this owner already, the owner
/// becomes its value, and the new version is the fencing token. Otherwise the request waits for its turn. To renew the
/// lock, send Touch, and to release it, Delete, each with the condition that the value is the owner. A transaction
/// with that check writes only while the lock is held. A check of the token would fail after the first renewal.
package struct LockRequest: GeneratedMessage, Hashable {
    package var key: [UInt8]
    /// Identifies the caller. It must not be empty, and must differ between callers that compete for the lock.
    package var owner: [UInt8]
    /// The lock's time to live, above 0. It starts when the caller gets the lock, which may be long after it asked.
    package var ttlMilliseconds: Int64
    /// The next two fields are those of SetRequest.
    package var view: UInt64
    package var call: CallID
    /// How long to wait before the answer is condition_failed; more than 10,000 counts as 10,000. To wait longer, send a
    /// new call with the answer's ticket.
    package var waitMilliseconds: Int
    /// The caller's place in the queue, from an earlier answer. With 0, or a ticket that was issued to another caller or
    /// for another lock, the request joins the end of the queue.
    package var ticket: UInt64
    /// As in SetRequest.
    package var requestID: String
    /// Only between nodes: the time since a node received this call.
    package var ageMilliseconds: Int

    package init(
        key: [UInt8] = [],
        owner: [UInt8] = [],
        ttlMilliseconds: Int64 = 0,
        view: UInt64 = 0,
        call: CallID = .none,
        waitMilliseconds: Int = 0,
        ticket: UInt64 = 0,
        requestID: String = "",
        ageMilliseconds: Int = 0
    ) {
        self.key = key
        self.owner = owner
        self.ttlMilliseconds = ttlMilliseconds
        self.view = view
        self.call = call
        self.waitMilliseconds = waitMilliseconds
        self.ticket = ticket
        self.requestID = requestID
        self.ageMilliseconds = ageMilliseconds
    }

    package init(_ message: Kv__LockRequest) {
        self.key = [UInt8](message.key.view)
        self.owner = [UInt8](message.owner.view)
        self.ttlMilliseconds = message.ttl_ms
        self.view = message.view
        self.call = CallID(message.call)
        self.waitMilliseconds = Int(clamping: message.wait_ms)
        self.ticket = message.ticket
        self.requestID = String(cString: message.request_id!)
        self.ageMilliseconds = Int(clamping: message.age_ms)
    }

    package var maxEncodedBytes: Int {
        var count = 74
        count += self.key.count
        count += self.owner.count
        count += self.call.maxEncodedBytes
        count += self.requestID.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__LockRequest {
        var message = Kv__LockRequest()
        kv__lock_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__LockRequest {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.owner = arena.bytes(self.owner)
        message.ttl_ms = self.ttlMilliseconds
        message.view = self.view
        message.call = self.call.stored(in: &arena)
        message.wait_ms = UInt32(clamping: self.waitMilliseconds)
        message.ticket = self.ticket
        message.request_id = arena.text(self.requestID)
        message.age_ms = UInt32(clamping: self.ageMilliseconds)
        return message
    }
}

/// Executes Redis commands on one shard, in order. All that they write becomes visible at once. A command's error is its
/// reply, and the next commands still run. docs/reference/redis.md lists the commands. In the response:
/// - `value` has the replies in RESP, one for each command that ran;
/// - `counter` is the number of commands at the end that did not run, because the Run grew too large: send them again;
/// - `condition_failed` says that a watched key has changed, and that no command ran;
/// - `version`, on request, is a point in the shard's history that a Watch can start `after` without missing a change.
package struct RunRequest: GeneratedMessage, Hashable {
    /// The number of the Redis database, from 0 to 15.
    package var database: Int
    /// RESP arrays of bulk strings, one after the other.
    package var commands: [UInt8]
    /// For a sharded database: 1 + the hash slot of all keys, or 16,385 if the commands have none. Otherwise 0. A database
    /// with the other layout refuses the Run with the reason shardedDatabase or unshardedDatabase.
    package var partition: Int
    /// The next three fields are those of SetRequest.
    package var view: UInt64
    package var call: CallID
    package var requestID: String
    /// Reply in RESP3 instead of RESP2.
    package var resp3: Bool
    /// Run all commands or none, as EXEC does.
    package var atomic: Bool
    /// No command may write. Any member of the shard can then answer, and the shard does not keep the result.
    package var readOnly: Bool
    package var withVersion: Bool
    package var watched: [RunRequest.WatchedKey]
    /// Divides an atomic Run into transactions, by their numbers of commands. A Run that has grown large may then end
    /// between two of them. A refusal still undoes them all.
    package var transactionSizes: [Int]
    /// Only between nodes: the address of the client whose Run is forwarded, for the slow log.
    package var clientHost: String
    /// The `version` in the response to the first WATCH, or 0. If the shard has been recovered since, the watched keys
    /// count as changed, because the recovery may have undone a change.
    package var watchVersion: Version
    /// Only between nodes: which attempt of a forwarded Run this is.
    package var attempt: RunRequest.Attempt

    package init(
        database: Int = 0,
        commands: [UInt8] = [],
        partition: Int = 0,
        view: UInt64 = 0,
        call: CallID = .none,
        requestID: String = "",
        resp3: Bool = false,
        atomic: Bool = false,
        readOnly: Bool = false,
        withVersion: Bool = false,
        watched: [RunRequest.WatchedKey] = [],
        transactionSizes: [Int] = [],
        clientHost: String = "",
        watchVersion: Version = .none,
        attempt: RunRequest.Attempt = .unspecified
    ) {
        self.database = database
        self.commands = commands
        self.partition = partition
        self.view = view
        self.call = call
        self.requestID = requestID
        self.resp3 = resp3
        self.atomic = atomic
        self.readOnly = readOnly
        self.withVersion = withVersion
        self.watched = watched
        self.transactionSizes = transactionSizes
        self.clientHost = clientHost
        self.watchVersion = watchVersion
        self.attempt = attempt
    }

    package init(_ message: Kv__RunRequest) {
        self.database = Int(clamping: message.database)
        self.commands = [UInt8](message.commands.view)
        self.partition = Int(clamping: message.partition)
        self.view = message.view
        self.call = CallID(message.call)
        self.requestID = String(cString: message.request_id!)
        self.resp3 = message.resp3 != 0
        self.atomic = message.atomic != 0
        self.readOnly = message.read_only != 0
        self.withVersion = message.with_version != 0
        self.watched = UnsafeBufferPointer(start: message.watched, count: message.n_watched).map { RunRequest.WatchedKey($0!.pointee) }
        self.transactionSizes = UnsafeBufferPointer(start: message.transaction_sizes, count: message.n_transaction_sizes).map { Int(clamping: $0) }
        self.clientHost = String(cString: message.client_host!)
        self.watchVersion = Version(rawValue: message.watch_version)
        self.attempt = RunRequest.Attempt(message.attempt)
    }

    package var maxEncodedBytes: Int {
        var count = 92
        count += self.commands.count
        count += self.call.maxEncodedBytes
        count += self.requestID.utf8.count
        count += 7 * self.watched.count
        for element in self.watched { count += element.maxEncodedBytes }
        count += 7 * self.transactionSizes.count
        count += self.clientHost.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__RunRequest {
        var message = Kv__RunRequest()
        kv__run_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { commands }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RunRequest {
        var message = Self.blank
        message.database = UInt32(clamping: self.database)
        message.commands = bulk
        message.partition = UInt32(clamping: self.partition)
        message.view = self.view
        message.call = self.call.stored(in: &arena)
        message.request_id = arena.text(self.requestID)
        message.resp3 = self.resp3 ? 1 : 0
        message.atomic = self.atomic ? 1 : 0
        message.read_only = self.readOnly ? 1 : 0
        message.with_version = self.withVersion ? 1 : 0
        message.n_watched = self.watched.count
        message.watched = arena.list(self.watched) { element, arena in element.stored(in: &arena) }
        message.n_transaction_sizes = self.transactionSizes.count
        message.transaction_sizes = arena.list(self.transactionSizes) { element, arena in UInt32(clamping: element) }
        message.client_host = arena.text(self.clientHost)
        message.watch_version = self.watchVersion.rawValue
        message.attempt = Kv__RunRequest__Attempt(UInt32(self.attempt.rawValue))
        return message
    }
}

extension RunRequest {
    package struct WatchedKey: GeneratedMessage, Hashable {
        package var key: [UInt8]
        /// The version that WATCH returned in an earlier Run, or 0 if the key had no value.
        package var version: Version

        package init(
            key: [UInt8] = [],
            version: Version = .none
        ) {
            self.key = key
            self.version = version
        }

        package init(_ message: Kv__RunRequest__WatchedKey) {
            self.key = [UInt8](message.key.view)
            self.version = Version(rawValue: message.version)
        }

        package var maxEncodedBytes: Int {
            var count = 17
            count += self.key.count
            return count
        }

        @inline(__always)
        static var blank: Kv__RunRequest__WatchedKey {
            var message = Kv__RunRequest__WatchedKey()
            kv__run_request__watched_key__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__RunRequest__WatchedKey {
            var message = Self.blank
            message.key = arena.bytes(self.key)
            message.version = self.version.rawValue
            return message
        }
    }
}

/// Lists the keys of the whole cluster that begin with a prefix, a page at a time and in no order. Any node answers. A
/// key that has a value from the first page to the last comes at least once.
package struct ScanRequest: GeneratedMessage, Hashable {
    /// An empty prefix matches all keys.
    package var prefix: [UInt8]
    /// Empty for the first page; otherwise the previous page's next_page_token, from any node.
    package var pageToken: [UInt8]
    /// Return no values, only their sizes.
    package var keysOnly: Bool
    /// A page ends once its keys and values reach this many bytes, or earlier: it may even be empty. The default is 256
    /// KiB.
    package var maxPageBytes: Int
    /// Tells the audit log that the caller is about to delete the keys that it scans. Set it for one page only.
    package var beginsDeletion: Bool
    /// With the prefix `{dbN.` of a sharded Redis database: only the keys whose Redis names begin with these bytes. A
    /// token needs access only to those. A node may ignore the field, so check the names.
    package var namePrefix: [UInt8]
    /// As in TransactRequest.
    package var anyLayout: Bool
    /// Also return the keys that were deleted or have expired in about the last minute.
    package var withDeleted: Bool
    /// Only the values of this Redis type, such as "hash", each cut to the five bytes that show its type. A node may
    /// ignore the field, so check those bytes.
    package var redisType: String

    package init(
        prefix: [UInt8] = [],
        pageToken: [UInt8] = [],
        keysOnly: Bool = false,
        maxPageBytes: Int = 0,
        beginsDeletion: Bool = false,
        namePrefix: [UInt8] = [],
        anyLayout: Bool = false,
        withDeleted: Bool = false,
        redisType: String = ""
    ) {
        self.prefix = prefix
        self.pageToken = pageToken
        self.keysOnly = keysOnly
        self.maxPageBytes = maxPageBytes
        self.beginsDeletion = beginsDeletion
        self.namePrefix = namePrefix
        self.anyLayout = anyLayout
        self.withDeleted = withDeleted
        self.redisType = redisType
    }

    package init(_ message: Kv__ScanRequest) {
        self.prefix = [UInt8](message.prefix.view)
        self.pageToken = [UInt8](message.page_token.view)
        self.keysOnly = message.keys_only != 0
        self.maxPageBytes = Int(clamping: message.max_page_bytes)
        self.beginsDeletion = message.begins_deletion != 0
        self.namePrefix = [UInt8](message.name_prefix.view)
        self.anyLayout = message.any_layout != 0
        self.withDeleted = message.with_deleted != 0
        self.redisType = String(cString: message.redis_type!)
    }

    package var maxEncodedBytes: Int {
        var count = 47
        count += self.prefix.count
        count += self.pageToken.count
        count += self.namePrefix.count
        count += self.redisType.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ScanRequest {
        var message = Kv__ScanRequest()
        kv__scan_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ScanRequest {
        var message = Self.blank
        message.prefix = arena.bytes(self.prefix)
        message.page_token = arena.bytes(self.pageToken)
        message.keys_only = self.keysOnly ? 1 : 0
        message.max_page_bytes = UInt32(clamping: self.maxPageBytes)
        message.begins_deletion = self.beginsDeletion ? 1 : 0
        message.name_prefix = arena.bytes(self.namePrefix)
        message.any_layout = self.anyLayout ? 1 : 0
        message.with_deleted = self.withDeleted ? 1 : 0
        message.redis_type = arena.text(self.redisType)
        return message
    }
}

package struct ScanResponse: GeneratedMessage, Hashable {
    package var items: [ScanResponse.Item]
    /// The token for the next request. It is empty on the last page.
    package var nextPageToken: [UInt8]
    /// The shard of the next page. A request to its primary saves a hop.
    package var nextShard: Int
    /// The page begins exactly where the request's token points. Otherwise the scan may have begun a shard again, so that
    /// this page and later ones may repeat keys.
    package var isInSequence: Bool

    package init(
        items: [ScanResponse.Item] = [],
        nextPageToken: [UInt8] = [],
        nextShard: Int = 0,
        isInSequence: Bool = false
    ) {
        self.items = items
        self.nextPageToken = nextPageToken
        self.nextShard = nextShard
        self.isInSequence = isInSequence
    }

    package init(_ message: Kv__ScanResponse) {
        self.items = UnsafeBufferPointer(start: message.items, count: message.n_items).map { ScanResponse.Item($0!.pointee) }
        self.nextPageToken = [UInt8](message.next_page_token.view)
        self.nextShard = Int(clamping: message.next_shard)
        self.isInSequence = message.in_sequence != 0
    }

    package var maxEncodedBytes: Int {
        var count = 29
        count += 7 * self.items.count
        for element in self.items { count += element.maxEncodedBytes }
        count += self.nextPageToken.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ScanResponse {
        var message = Kv__ScanResponse()
        kv__scan_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ScanResponse {
        var message = Self.blank
        message.n_items = self.items.count
        message.items = arena.list(self.items) { element, arena in element.stored(in: &arena) }
        message.next_page_token = arena.bytes(self.nextPageToken)
        message.next_shard = Int32(clamping: self.nextShard)
        message.in_sequence = self.isInSequence ? 1 : 0
        return message
    }
}

extension ScanResponse {
    package struct Item: GeneratedMessage, Hashable {
        package var key: [UInt8]
        package var value: [UInt8]
        /// The remaining time to live, rounded up, or 0 if the key never expires.
        package var ttlMillisecondsRemaining: Int64
        package var version: Version
        package var valueBytes: Int
        /// Only with with_deleted: the key has no value, and `version` is that of its removal.
        package var deleted: Bool

        package init(
            key: [UInt8] = [],
            value: [UInt8] = [],
            ttlMillisecondsRemaining: Int64 = 0,
            version: Version = .none,
            valueBytes: Int = 0,
            deleted: Bool = false
        ) {
            self.key = key
            self.value = value
            self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
            self.version = version
            self.valueBytes = valueBytes
            self.deleted = deleted
        }

        package init(_ message: Kv__ScanResponse__Item) {
            self.key = [UInt8](message.key.view)
            self.value = [UInt8](message.value.view)
            self.ttlMillisecondsRemaining = message.ttl_ms_remaining
            self.version = Version(rawValue: message.version)
            self.valueBytes = Int(clamping: message.value_bytes)
            self.deleted = message.deleted != 0
        }

        package var maxEncodedBytes: Int {
            var count = 46
            count += self.key.count
            count += self.value.count
            return count
        }

        @inline(__always)
        static var blank: Kv__ScanResponse__Item {
            var message = Kv__ScanResponse__Item()
            kv__scan_response__item__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
        package var bulk: [UInt8] { value }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ScanResponse__Item {
            var message = Self.blank
            message.key = arena.bytes(self.key)
            message.value = bulk
            message.ttl_ms_remaining = self.ttlMillisecondsRemaining
            message.version = self.version.rawValue
            message.value_bytes = UInt32(clamping: self.valueBytes)
            message.deleted = self.deleted ? 1 : 0
            return message
        }
    }
}

/// Waits for committed changes of a key, or of all keys with a prefix. Any node answers. Send the request again with
/// each answer's cursor. The changes of one key come in order and arrive at its newest state, but may skip states
/// between.
package struct WatchRequest: GeneratedMessage, Hashable {
    package var key: [UInt8]
    /// `key` is a prefix of at most 1,024 bytes; an empty one means all keys.
    package var isPrefix: Bool
    /// The previous response's cursor, from any node. Leave it empty to start a watch; such a request never waits.
    package var cursor: [UInt8]
    /// With an empty cursor: report the changes with a greater version. Versions count in each shard, so all keys that are
    /// watched must be of one shard. With 0, the watch starts now.
    package var after: Version
    /// With an empty cursor: first report the values that are there, as changes.
    package var withExisting: Bool
    /// How long to wait for a change before an answer without one; 0, or more than 20,000, counts as 20,000.
    package var waitMilliseconds: Int
    /// As in ScanRequest. Its limit is that of a prefix.
    package var namePrefix: [UInt8]

    package init(
        key: [UInt8] = [],
        isPrefix: Bool = false,
        cursor: [UInt8] = [],
        after: Version = .none,
        withExisting: Bool = false,
        waitMilliseconds: Int = 0,
        namePrefix: [UInt8] = []
    ) {
        self.key = key
        self.isPrefix = isPrefix
        self.cursor = cursor
        self.after = after
        self.withExisting = withExisting
        self.waitMilliseconds = waitMilliseconds
        self.namePrefix = namePrefix
    }

    package init(_ message: Kv__WatchRequest) {
        self.key = [UInt8](message.key.view)
        self.isPrefix = message.is_prefix != 0
        self.cursor = [UInt8](message.cursor.view)
        self.after = Version(rawValue: message.after)
        self.withExisting = message.with_existing != 0
        self.waitMilliseconds = Int(clamping: message.wait_ms)
        self.namePrefix = [UInt8](message.name_prefix.view)
    }

    package var maxEncodedBytes: Int {
        var count = 44
        count += self.key.count
        count += self.cursor.count
        count += self.namePrefix.count
        return count
    }

    @inline(__always)
    static var blank: Kv__WatchRequest {
        var message = Kv__WatchRequest()
        kv__watch_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__WatchRequest {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.is_prefix = self.isPrefix ? 1 : 0
        message.cursor = arena.bytes(self.cursor)
        message.after = self.after.rawValue
        message.with_existing = self.withExisting ? 1 : 0
        message.wait_ms = UInt32(clamping: self.waitMilliseconds)
        message.name_prefix = arena.bytes(self.namePrefix)
        return message
    }
}

package struct WatchResponse: GeneratedMessage, Hashable {
    package var changes: [WatchResponse.Change]
    package var cursor: [UInt8]
    /// The cluster cannot know what was deleted since the cursor. Forget what you know of the keys, and begin again with
    /// an empty cursor and with_existing.
    package var beginAgain: Bool
    /// This answer and those before it have reported all values that with_existing asked for. An answer leaves as soon as
    /// that is so, even without a change.
    package var isExistingComplete: Bool

    package init(
        changes: [WatchResponse.Change] = [],
        cursor: [UInt8] = [],
        beginAgain: Bool = false,
        isExistingComplete: Bool = false
    ) {
        self.changes = changes
        self.cursor = cursor
        self.beginAgain = beginAgain
        self.isExistingComplete = isExistingComplete
    }

    package init(_ message: Kv__WatchResponse) {
        self.changes = UnsafeBufferPointer(start: message.changes, count: message.n_changes).map { WatchResponse.Change($0!.pointee) }
        self.cursor = [UInt8](message.cursor.view)
        self.beginAgain = message.begin_again != 0
        self.isExistingComplete = message.existing_complete != 0
    }

    package var maxEncodedBytes: Int {
        var count = 20
        count += 7 * self.changes.count
        for element in self.changes { count += element.maxEncodedBytes }
        count += self.cursor.count
        return count
    }

    @inline(__always)
    static var blank: Kv__WatchResponse {
        var message = Kv__WatchResponse()
        kv__watch_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__WatchResponse {
        var message = Self.blank
        message.n_changes = self.changes.count
        message.changes = arena.list(self.changes) { element, arena in element.stored(in: &arena) }
        message.cursor = arena.bytes(self.cursor)
        message.begin_again = self.beginAgain ? 1 : 0
        message.existing_complete = self.isExistingComplete ? 1 : 0
        return message
    }
}

extension WatchResponse {
    package struct Change: GeneratedMessage, Hashable {
        package var key: [UInt8]
        package var value: [UInt8]
        /// The remaining time to live, rounded up, or 0 if the key never expires.
        package var ttlMillisecondsRemaining: Int64
        package var version: Version
        /// The key was deleted, or it expired.
        package var deleted: Bool

        package init(
            key: [UInt8] = [],
            value: [UInt8] = [],
            ttlMillisecondsRemaining: Int64 = 0,
            version: Version = .none,
            deleted: Bool = false
        ) {
            self.key = key
            self.value = value
            self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
            self.version = version
            self.deleted = deleted
        }

        package init(_ message: Kv__WatchResponse__Change) {
            self.key = [UInt8](message.key.view)
            self.value = [UInt8](message.value.view)
            self.ttlMillisecondsRemaining = message.ttl_ms_remaining
            self.version = Version(rawValue: message.version)
            self.deleted = message.deleted != 0
        }

        package var maxEncodedBytes: Int {
            var count = 39
            count += self.key.count
            count += self.value.count
            return count
        }

        @inline(__always)
        static var blank: Kv__WatchResponse__Change {
            var message = Kv__WatchResponse__Change()
            kv__watch_response__change__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
        package var bulk: [UInt8] { value }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__WatchResponse__Change {
            var message = Self.blank
            message.key = arena.bytes(self.key)
            message.value = bulk
            message.ttl_ms_remaining = self.ttlMillisecondsRemaining
            message.version = self.version.rawValue
            message.deleted = self.deleted ? 1 : 0
            return message
        }
    }
}

package struct GetShardContentsRequest: GeneratedMessage, Hashable {
    package var shard: Int
    /// Empty for the first page; otherwise the previous page's next_page_token, from the same server.
    package var pageToken: [UInt8]
    /// A page ends once its keys and values reach this many bytes, or earlier: it may even be empty, with a token for the
    /// next one. With 0, one response holds the whole shard, or fails with RESOURCE_EXHAUSTED if it is larger than a
    /// frame.
    package var maxPageBytes: Int
    /// Options for copying a shard to another replica. Only servers of the cluster may set this field.
    package var copy: ShardCopy?
    /// The pages show the shard as it was at the first one, so they hold whole transactions. Set it for every page. Each
    /// token is good once, and for a minute. A page has at most 1 MiB, or one record, also if max_page_bytes is 0.
    package var snapshot: Bool
    /// Any member may answer from its own records, even while the shard cannot commit. The pages may then have writes that
    /// were never acknowledged, or lack the latest ones if the member is cut off.
    package var staleAllowed: Bool
    /// With `snapshot`: only the changes after this `position` of an earlier snapshot, which any member may have given.
    /// Keys that were deleted since, or were written and have expired, come with `deleted`. Ask within a minute, or the
    /// answer may be a `gap`. It cannot be combined with stale_allowed.
    package var since: Version

    package init(
        shard: Int = 0,
        pageToken: [UInt8] = [],
        maxPageBytes: Int = 0,
        copy: ShardCopy? = nil,
        snapshot: Bool = false,
        staleAllowed: Bool = false,
        since: Version = .none
    ) {
        self.shard = shard
        self.pageToken = pageToken
        self.maxPageBytes = maxPageBytes
        self.copy = copy
        self.snapshot = snapshot
        self.staleAllowed = staleAllowed
        self.since = since
    }

    package init(_ message: Kv__GetShardContentsRequest) {
        self.shard = Int(clamping: message.shard)
        self.pageToken = [UInt8](message.page_token.view)
        self.maxPageBytes = Int(clamping: message.max_page_bytes)
        self.copy = message.copy == nil ? nil : ShardCopy(message.copy!.pointee)
        self.snapshot = message.snapshot != 0
        self.staleAllowed = message.stale_allowed != 0
        self.since = Version(rawValue: message.since)
    }

    package var maxEncodedBytes: Int {
        var count = 49
        count += self.pageToken.count
        count += self.copy?.maxEncodedBytes ?? 0
        return count
    }

    @inline(__always)
    static var blank: Kv__GetShardContentsRequest {
        var message = Kv__GetShardContentsRequest()
        kv__get_shard_contents_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetShardContentsRequest {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.page_token = arena.bytes(self.pageToken)
        message.max_page_bytes = UInt32(clamping: self.maxPageBytes)
        message.copy = self.copy?.stored(in: &arena)
        message.snapshot = self.snapshot ? 1 : 0
        message.stale_allowed = self.staleAllowed ? 1 : 0
        message.since = self.since.rawValue
        return message
    }
}

/// Selects the part of a shard that another server wants to copy. Applications do not use it; it is in this file because
/// it is a field of GetShardContentsRequest.
package struct ShardCopy: GeneratedMessage, Hashable {
    package var part: ShardCopy.Part
    /// The recipient must know this view, or a newer one.
    package var view: UInt64
    /// Only the records with a greater version.
    package var since: Version
    /// A bitmap that selects the digest buckets whose records are wanted. An empty bitmap selects all buckets. At
    /// format 6, one zero byte selects all tombstones instead.
    package var buckets: [UInt8]
    /// The seed of the caller's hash tables, for the next two fields.
    package var hashSeed: UInt64
    /// The page has summaries instead of values.
    package var summarize: Bool
    /// The records to leave out, because the caller has them. Each is the XOR of the two numbers of its summary.
    package var known: [UInt64]

    package init(
        part: ShardCopy.Part = .records,
        view: UInt64 = 0,
        since: Version = .none,
        buckets: [UInt8] = [],
        hashSeed: UInt64 = 0,
        summarize: Bool = false,
        known: [UInt64] = []
    ) {
        self.part = part
        self.view = view
        self.since = since
        self.buckets = buckets
        self.hashSeed = hashSeed
        self.summarize = summarize
        self.known = known
    }

    package init(_ message: Kv__ShardCopy) {
        self.part = ShardCopy.Part(message.part)
        self.view = message.view
        self.since = Version(rawValue: message.since)
        self.buckets = [UInt8](message.buckets.view)
        self.hashSeed = message.hash_seed
        self.summarize = message.summarize != 0
        self.known = UnsafeBufferPointer(start: message.known, count: message.n_known).map { $0 }
    }

    package var maxEncodedBytes: Int {
        var count = 51
        count += self.buckets.count
        count += 10 * self.known.count
        return count
    }

    @inline(__always)
    static var blank: Kv__ShardCopy {
        var message = Kv__ShardCopy()
        kv__shard_copy__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__ShardCopy {
        var message = Self.blank
        message.part = Kv__ShardCopy__Part(UInt32(self.part.rawValue))
        message.view = self.view
        message.since = self.since.rawValue
        message.buckets = arena.bytes(self.buckets)
        message.hash_seed = self.hashSeed
        message.summarize = self.summarize ? 1 : 0
        message.n_known = self.known.count
        message.known = arena.list(self.known) { element, arena in element }
        return message
    }
}

package struct GetShardContentsResponse: GeneratedMessage, Hashable {
    package var values: [ShardValue]
    /// The token for the next request. It is empty on the last page.
    package var nextPageToken: [UInt8]
    /// The next three fields are for servers.
    /// The version of the shard's newest removed tombstone.
    package var purgeVersion: Version
    /// A hash for each bucket of keys. Replicas with the same values in a bucket have the same hash.
    package var digests: [UInt64]
    /// A part of the shard's deduplication table, which holds the results of recent writes.
    package var calls: [UInt8]
    /// With stale_allowed: the time on which the nodes agree, in milliseconds since 1970, or 0 if there is none.
    package var wallMilliseconds: UInt64
    /// With ShardCopy.summarize, two numbers for each record: the hash of its key, and its version, which is complemented
    /// for a tombstone.
    package var summaries: [UInt64]
    /// With `snapshot`: the committed version at which the pages show the shard. It is 0 with stale_allowed.
    package var position: Version
    /// This member no longer knows all that was deleted after `since`. Discard the pages; this one is the last.
    package var isGap: Bool

    package init(
        values: [ShardValue] = [],
        nextPageToken: [UInt8] = [],
        purgeVersion: Version = .none,
        digests: [UInt64] = [],
        calls: [UInt8] = [],
        wallMilliseconds: UInt64 = 0,
        summaries: [UInt64] = [],
        position: Version = .none,
        isGap: Bool = false
    ) {
        self.values = values
        self.nextPageToken = nextPageToken
        self.purgeVersion = purgeVersion
        self.digests = digests
        self.calls = calls
        self.wallMilliseconds = wallMilliseconds
        self.summaries = summaries
        self.position = position
        self.isGap = isGap
    }

    package init(_ message: Kv__GetShardContentsResponse) {
        self.values = UnsafeBufferPointer(start: message.values, count: message.n_values).map { ShardValue($0!.pointee) }
        self.nextPageToken = [UInt8](message.next_page_token.view)
        self.purgeVersion = Version(rawValue: message.horizon)
        self.digests = UnsafeBufferPointer(start: message.digests, count: message.n_digests).map { $0 }
        self.calls = [UInt8](message.calls.view)
        self.wallMilliseconds = message.wall_ms
        self.summaries = UnsafeBufferPointer(start: message.summaries, count: message.n_summaries).map { $0 }
        self.position = Version(rawValue: message.position)
        self.isGap = message.gap != 0
    }

    package var maxEncodedBytes: Int {
        var count = 68
        count += 7 * self.values.count
        for element in self.values { count += element.maxEncodedBytes }
        count += self.nextPageToken.count
        count += 10 * self.digests.count
        count += self.calls.count
        count += 10 * self.summaries.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GetShardContentsResponse {
        var message = Kv__GetShardContentsResponse()
        kv__get_shard_contents_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { calls }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetShardContentsResponse {
        var message = Self.blank
        message.n_values = self.values.count
        message.values = arena.list(self.values) { element, arena in element.stored(in: &arena) }
        message.next_page_token = arena.bytes(self.nextPageToken)
        message.horizon = self.purgeVersion.rawValue
        message.n_digests = self.digests.count
        message.digests = arena.list(self.digests) { element, arena in element }
        message.calls = bulk
        message.wall_ms = self.wallMilliseconds
        message.n_summaries = self.summaries.count
        message.summaries = arena.list(self.summaries) { element, arena in element }
        message.position = self.position.rawValue
        message.gap = self.isGap ? 1 : 0
        return message
    }
}

package struct ShardValue: GeneratedMessage, Hashable {
    package var key: [UInt8]
    package var value: [UInt8]
    /// The remaining time to live, rounded up, or 0 if the key never expires.
    package var ttlMillisecondsRemaining: Int64
    package var version: Version
    /// A tombstone. Only servers get them, and snapshots with `since`.
    package var deleted: Bool

    package init(
        key: [UInt8] = [],
        value: [UInt8] = [],
        ttlMillisecondsRemaining: Int64 = 0,
        version: Version = .none,
        deleted: Bool = false
    ) {
        self.key = key
        self.value = value
        self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
        self.version = version
        self.deleted = deleted
    }

    package init(_ message: Kv__GetShardContentsResponse__GetShardValue) {
        self.key = [UInt8](message.key.view)
        self.value = [UInt8](message.value.view)
        self.ttlMillisecondsRemaining = message.ttl_ms_remaining
        self.version = Version(rawValue: message.version)
        self.deleted = message.deleted != 0
    }

    package var maxEncodedBytes: Int {
        var count = 39
        count += self.key.count
        count += self.value.count
        return count
    }

    @inline(__always)
    static var blank: Kv__GetShardContentsResponse__GetShardValue {
        var message = Kv__GetShardContentsResponse__GetShardValue()
        kv__get_shard_contents_response__get_shard_value__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { value }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetShardContentsResponse__GetShardValue {
        var message = Self.blank
        message.key = arena.bytes(self.key)
        message.value = bulk
        message.ttl_ms_remaining = self.ttlMillisecondsRemaining
        message.version = self.version.rawValue
        message.deleted = self.deleted ? 1 : 0
        return message
    }
}

/// The first frame of a server.
package struct Hello: GeneratedMessage, Hashable {
    package var serverTimeMilliseconds: UInt64
    package var protocolVersion: UInt32
    /// The limits of new writes at this moment. They may change while the connection lasts.
    package var maxKeyBytes: Int
    package var maxValueBytes: Int
    /// No frame of this connection is larger, in either direction, however the limits change.
    package var maxPayloadBytes: Int
    package var node: String
    package var serverVersion: String
    package var mapEpoch: UInt64
    /// The cluster's identifier. A client that expects a different one has reached the wrong cluster.
    package var cluster: String
    /// Identifies this server process. It changes when the node restarts.
    package var process: UInt64
    /// The challenge that another server signs to prove that it belongs to the cluster; see Introduce in peer.proto.
    package var challenge: [UInt8]
    /// A hash of the registry's location, and the greatest revision seen there. A starting server uses them to detect a
    /// registry that was restored from an old backup (R12).
    package var registry: UInt64
    package var registryRevision: UInt64
    /// Not 0 in a local cluster without disks, which ends with its run. Each run from the same shard map file has the same
    /// lineage, so a client may follow it to the next one (R1).
    package var lineage: UInt64

    package init(
        serverTimeMilliseconds: UInt64 = 0,
        protocolVersion: UInt32 = 0,
        maxKeyBytes: Int = 0,
        maxValueBytes: Int = 0,
        maxPayloadBytes: Int = 0,
        node: String = "",
        serverVersion: String = "",
        mapEpoch: UInt64 = 0,
        cluster: String = "",
        process: UInt64 = 0,
        challenge: [UInt8] = [],
        registry: UInt64 = 0,
        registryRevision: UInt64 = 0,
        lineage: UInt64 = 0
    ) {
        self.serverTimeMilliseconds = serverTimeMilliseconds
        self.protocolVersion = protocolVersion
        self.maxKeyBytes = maxKeyBytes
        self.maxValueBytes = maxValueBytes
        self.maxPayloadBytes = maxPayloadBytes
        self.node = node
        self.serverVersion = serverVersion
        self.mapEpoch = mapEpoch
        self.cluster = cluster
        self.process = process
        self.challenge = challenge
        self.registry = registry
        self.registryRevision = registryRevision
        self.lineage = lineage
    }

    package init(_ message: Kv__Hello) {
        self.serverTimeMilliseconds = message.server_time_ms
        self.protocolVersion = message.protocol_version
        self.maxKeyBytes = Int(clamping: message.max_key_bytes)
        self.maxValueBytes = Int(clamping: message.max_value_bytes)
        self.maxPayloadBytes = Int(clamping: message.max_payload_bytes)
        self.node = String(cString: message.node!)
        self.serverVersion = String(cString: message.server_version!)
        self.mapEpoch = message.map_epoch
        self.cluster = String(cString: message.cluster!)
        self.process = message.process
        self.challenge = [UInt8](message.challenge.view)
        self.registry = message.registry
        self.registryRevision = message.registry_revision
        self.lineage = message.lineage
    }

    package var maxEncodedBytes: Int {
        var count = 116
        count += self.node.utf8.count
        count += self.serverVersion.utf8.count
        count += self.cluster.utf8.count
        count += self.challenge.count
        return count
    }

    @inline(__always)
    static var blank: Kv__Hello {
        var message = Kv__Hello()
        kv__hello__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__Hello {
        var message = Self.blank
        message.server_time_ms = self.serverTimeMilliseconds
        message.protocol_version = self.protocolVersion
        message.max_key_bytes = UInt32(clamping: self.maxKeyBytes)
        message.max_value_bytes = UInt32(clamping: self.maxValueBytes)
        message.max_payload_bytes = UInt32(clamping: self.maxPayloadBytes)
        message.node = arena.text(self.node)
        message.server_version = arena.text(self.serverVersion)
        message.map_epoch = self.mapEpoch
        message.cluster = arena.text(self.cluster)
        message.process = self.process
        message.challenge = arena.bytes(self.challenge)
        message.registry = self.registry
        message.registry_revision = self.registryRevision
        message.lineage = self.lineage
        return message
    }
}

/// The payload of a RESPONSE whose status is not OK, and of GOAWAY.
package struct ErrorDetails: GeneratedMessage, Hashable {
    package var message: String
    package var serverTimeMilliseconds: UInt64
    /// Where to go instead: the shard's newest view, as this server knows it.
    package var view: View?
    /// With the reason tooOld: the shard takes only calls that began after this time, in milliseconds since 1970.
    package var callCutoffMilliseconds: UInt64
    /// With the reason stepRefused: the operation that has stopped the transaction.
    package var refusedStep: RefusedStep?
    /// With the reason tooOld: the shard has executed no request with this call id in the last so many milliseconds.
    package var refusedForMilliseconds: UInt64

    package init(
        message: String = "",
        serverTimeMilliseconds: UInt64 = 0,
        view: View? = nil,
        callCutoffMilliseconds: UInt64 = 0,
        refusedStep: RefusedStep? = nil,
        refusedForMilliseconds: UInt64 = 0
    ) {
        self.message = message
        self.serverTimeMilliseconds = serverTimeMilliseconds
        self.view = view
        self.callCutoffMilliseconds = callCutoffMilliseconds
        self.refusedStep = refusedStep
        self.refusedForMilliseconds = refusedForMilliseconds
    }

    package init(_ message: Kv__Error) {
        self.message = String(cString: message.message!)
        self.serverTimeMilliseconds = message.server_time_ms
        self.view = message.view == nil ? nil : View(message.view!.pointee)
        self.callCutoffMilliseconds = message.call_floor_ms
        self.refusedStep = message.refused_step == nil ? nil : RefusedStep(message.refused_step!.pointee)
        self.refusedForMilliseconds = message.refused_for_ms
    }

    package var maxEncodedBytes: Int {
        var count = 51
        count += self.message.utf8.count
        count += self.view?.maxEncodedBytes ?? 0
        count += self.refusedStep?.maxEncodedBytes ?? 0
        return count
    }

    @inline(__always)
    static var blank: Kv__Error {
        var message = Kv__Error()
        kv__error__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__Error {
        var message = Self.blank
        message.message = arena.text(self.message)
        message.server_time_ms = self.serverTimeMilliseconds
        message.view = self.view?.stored(in: &arena)
        message.call_floor_ms = self.callCutoffMilliseconds
        message.refused_step = self.refusedStep?.stored(in: &arena)
        message.refused_for_ms = self.refusedForMilliseconds
        return message
    }
}

package struct GetShardMapRequest: GeneratedMessage, Hashable {

    package init(
    ) {
    }

    package init(_ message: Kv__GetShardMapRequest) {
    }

    package var maxEncodedBytes: Int {
        1
    }

    @inline(__always)
    static var blank: Kv__GetShardMapRequest {
        var message = Kv__GetShardMapRequest()
        kv__get_shard_map_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetShardMapRequest {
        Self.blank
    }
}

package struct GetShardMapResponse: GeneratedMessage, Hashable {
    /// The server's current shard map, in the format of a shard map file.
    package var json: [UInt8]
    /// The map's epoch, which the JSON may omit.
    package var epoch: UInt64
    /// The views that the server knows.
    package var views: [View]

    package init(
        json: [UInt8] = [],
        epoch: UInt64 = 0,
        views: [View] = []
    ) {
        self.json = json
        self.epoch = epoch
        self.views = views
    }

    package init(_ message: Kv__GetShardMapResponse) {
        self.json = [UInt8](message.json.view)
        self.epoch = message.epoch
        self.views = UnsafeBufferPointer(start: message.views, count: message.n_views).map { View($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 24
        count += self.json.count
        count += 7 * self.views.count
        for element in self.views { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__GetShardMapResponse {
        var message = Kv__GetShardMapResponse()
        kv__get_shard_map_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }
    package var bulk: [UInt8] { json }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetShardMapResponse {
        var message = Self.blank
        message.json = bulk
        message.epoch = self.epoch
        message.n_views = self.views.count
        message.views = arena.list(self.views) { element, arena in element.stored(in: &arena) }
        return message
    }
}

package struct GetViewRequest: GeneratedMessage, Hashable {
    package var shard: Int

    package init(
        shard: Int = 0
    ) {
        self.shard = shard
    }

    package init(_ message: Kv__GetViewRequest) {
        self.shard = Int(clamping: message.shard)
    }

    package var maxEncodedBytes: Int {
        12
    }

    @inline(__always)
    static var blank: Kv__GetViewRequest {
        var message = Kv__GetViewRequest()
        kv__get_view_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__GetViewRequest {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        return message
    }
}

/// The first request on a connection, of a client that has a token.
package struct AuthenticateRequest: GeneratedMessage, Hashable {
    /// The token, as printed by `shardkv token`.
    package var token: String

    package init(
        token: String = ""
    ) {
        self.token = token
    }

    package init(_ message: Kv__AuthenticateRequest) {
        self.token = String(cString: message.token!)
    }

    package var maxEncodedBytes: Int {
        var count = 7
        count += self.token.utf8.count
        return count
    }

    @inline(__always)
    static var blank: Kv__AuthenticateRequest {
        var message = Kv__AuthenticateRequest()
        kv__authenticate_request__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__AuthenticateRequest {
        var message = Self.blank
        message.token = arena.text(self.token)
        return message
    }
}

/// The server knows the token.
package struct AuthenticateResponse: GeneratedMessage, Hashable {

    package init(
    ) {
    }

    package init(_ message: Kv__AuthenticateResponse) {
    }

    package var maxEncodedBytes: Int {
        1
    }

    @inline(__always)
    static var blank: Kv__AuthenticateResponse {
        var message = Kv__AuthenticateResponse()
        kv__authenticate_response__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__AuthenticateResponse {
        Self.blank
    }
}

/// The current replicas of a shard. Of two views, the one with the greater epoch is newer.
package struct View: GeneratedMessage, Hashable {
    package var shard: Int
    /// The view's number. It is 0 if the server knows no view, and lists the nodes from the shard map instead.
    package var number: UInt64
    /// The in-sync replicas, which serve reads. The first one is the primary, to which writes go.
    package var members: [View.Member]
    /// The replicas that are still copying the shard. They receive writes, but serve no reads yet.
    package var joining: [View.Member]

    package init(
        shard: Int = 0,
        number: UInt64 = 0,
        members: [View.Member] = [],
        joining: [View.Member] = []
    ) {
        self.shard = shard
        self.number = number
        self.members = members
        self.joining = joining
    }

    package init(_ message: Kv__View) {
        self.shard = Int(clamping: message.shard)
        self.number = message.epoch
        self.members = UnsafeBufferPointer(start: message.members, count: message.n_members).map { View.Member($0!.pointee) }
        self.joining = UnsafeBufferPointer(start: message.joining, count: message.n_joining).map { View.Member($0!.pointee) }
    }

    package var maxEncodedBytes: Int {
        var count = 36
        count += 7 * self.members.count
        for element in self.members { count += element.maxEncodedBytes }
        count += 7 * self.joining.count
        for element in self.joining { count += element.maxEncodedBytes }
        return count
    }

    @inline(__always)
    static var blank: Kv__View {
        var message = Kv__View()
        kv__view__init(&message)
        return message
    }

    package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

    @inline(__always)
    package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__View {
        var message = Self.blank
        message.shard = Int32(clamping: self.shard)
        message.epoch = self.number
        message.n_members = self.members.count
        message.members = arena.list(self.members) { element, arena in element.stored(in: &arena) }
        message.n_joining = self.joining.count
        message.joining = arena.list(self.joining) { element, arena in element.stored(in: &arena) }
        return message
    }
}

extension View {
    package struct Member: GeneratedMessage, Hashable {
        package var node: String
        package var address: String
        package var port: UInt16
        package var incarnation: UInt64

        package init(
            node: String = "",
            address: String = "",
            port: UInt16 = 0,
            incarnation: UInt64 = 0
        ) {
            self.node = node
            self.address = address
            self.port = port
            self.incarnation = incarnation
        }

        package init(_ message: Kv__Member) {
            self.node = String(cString: message.node!)
            self.address = String(cString: message.address!)
            self.port = UInt16(clamping: message.port)
            self.incarnation = message.incarnation
        }

        package var maxEncodedBytes: Int {
            var count = 31
            count += self.node.utf8.count
            count += self.address.utf8.count
            return count
        }

        @inline(__always)
        static var blank: Kv__Member {
            var message = Kv__Member()
            kv__member__init(&message)
            return message
        }

        package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }

        @inline(__always)
        package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> Kv__Member {
            var message = Self.blank
            message.node = arena.text(self.node)
            message.address = arena.text(self.address)
            message.port = UInt32(clamping: self.port)
            message.incarnation = self.incarnation
            return message
        }
    }
}

extension GetRequest: RequestMessage {
    package typealias Response = GetResponse
    package static var method: Method { .get }
}

extension SetRequest: MutationRequest {
    package typealias Response = MutationResponse
    package static var method: Method { .set }
}

extension ReplicateRequest: RequestMessage {
    package typealias Response = Receipt
    package static var method: Method { .replicate }
}

extension DeleteRequest: MutationRequest {
    package typealias Response = MutationResponse
    package static var method: Method { .delete }
}

extension IncrementRequest: MutationRequest {
    package typealias Response = MutationResponse
    package static var method: Method { .increment }
}

extension TouchRequest: MutationRequest {
    package typealias Response = MutationResponse
    package static var method: Method { .touch }
}

extension TransactRequest: MutationRequest {
    package typealias Response = MutationResponse
    package static var method: Method { .transact }
}

extension LockRequest: MutationRequest {
    package typealias Response = MutationResponse
    package static var method: Method { .lock }
}

extension RunRequest: MutationRequest {
    package typealias Response = MutationResponse
    package static var method: Method { .run }
}

extension ScanRequest: RequestMessage {
    package typealias Response = ScanResponse
    package static var method: Method { .scan }
}

extension WatchRequest: RequestMessage {
    package typealias Response = WatchResponse
    package static var method: Method { .watch }
}

extension GetShardContentsRequest: RequestMessage {
    package typealias Response = GetShardContentsResponse
    package static var method: Method { .getShardContents }
}

extension GetShardMapRequest: RequestMessage {
    package typealias Response = GetShardMapResponse
    package static var method: Method { .getShardMap }
}

extension GetViewRequest: RequestMessage {
    package typealias Response = View
    package static var method: Method { .getView }
}

extension AuthenticateRequest: RequestMessage {
    package typealias Response = AuthenticateResponse
    package static var method: Method { .authenticate }
}
