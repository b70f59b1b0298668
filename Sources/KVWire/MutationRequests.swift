public import CKeyValueProto
internal import CProtobufC
public import KVCore

/// A Set or a Delete.
package protocol MutationRequest: RequestMessage where Response == MutationResponse {
    var key: [UInt8] { get set }
    /// The number of the view by which the primary was found; 0 = any replica takes the request there.
    var view: UInt64 { get set }
    /// The same in every attempt, so that the write takes effect once.
    var call: CallID { get set }
    var durability: DurabilityLevel { get set }
    var condition: WriteCondition { get set }
}

/// What has to be in place for a write to happen.
public struct WriteCondition: Sendable, Hashable {
    /// The key must have no value.
    public var isAbsent: Bool
    /// The key's value must have this version. `.none` = the version is not checked.
    public var version: Version

    /// A condition with these parts.
    @inlinable
    public init(isAbsent: Bool = false, version: Version = .none) {
        self.isAbsent = isAbsent
        self.version = version
    }

    /// No condition.
    @inlinable public static var none: WriteCondition { WriteCondition() }

    /// Whether the write is unconditional.
    @inlinable
    public var isNone: Bool { !isAbsent && version.isNone }
}

package struct SetRequest: MutationRequest, UnpackedMessage, Hashable {
    package typealias Response = MutationResponse
    package static var method: Method { .set }

    package var key: [UInt8]
    package var value: [UInt8]
    /// Counts from the moment at which the primary executes the write; 0 = never expires. Servers refuse a negative
    /// one.
    package var ttlMilliseconds: Int64
    package var view: UInt64
    package var call: CallID
    package var durability: DurabilityLevel
    package var condition: WriteCondition
    package var withVersion: Bool

    package init(
        key: [UInt8],
        value: [UInt8],
        ttlMilliseconds: Int64 = 0,
        view: UInt64 = 0,
        call: CallID = .none,
        durability: DurabilityLevel = .ofServer,
        condition: WriteCondition = .none,
        withVersion: Bool = false
    ) {
        self.key = key
        self.value = value
        self.ttlMilliseconds = ttlMilliseconds
        self.view = view
        self.call = call
        self.durability = durability
        self.condition = condition
        self.withVersion = withVersion
    }

    static var unpackC: UnpackFunction<Kv__SetRequest> { kv__set_request__unpack }

    package init(_ message: Kv__SetRequest) {
        self.init(
            key: Array(message.key.view),
            value: Array(message.value.view),
            ttlMilliseconds: message.ttl_ms,
            view: message.view,
            call: CallID(message.call),
            durability: DurabilityLevel(message.durability),
            condition: WriteCondition(isAbsent: message.if_absent != 0, version: Version(rawValue: message.if_version)),
            withVersion: message.with_version != 0
        )
    }

    package var maxEncodedBytes: Int { key.count + value.count + 112 }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        var message = Kv__SetRequest()
        kv__set_request__init(&message)
        message.ttl_ms = ttlMilliseconds
        message.view = view
        message.durability = durability.encoded
        message.if_version = condition.version.rawValue
        message.if_absent = condition.isAbsent ? 1 : 0
        message.with_version = withVersion ? 1 : 0
        return key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                call.withMessage { call in
                    message.key = ProtobufCBinaryData(viewing: key)
                    message.value = ProtobufCBinaryData(viewing: value)
                    message.call = call
                    return kv__set_request__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
                }
            }
        }
    }
}

package struct DeleteRequest: MutationRequest, UnpackedMessage, Hashable {
    package typealias Response = MutationResponse
    package static var method: Method { .delete }

    package var key: [UInt8]
    package var view: UInt64
    package var call: CallID
    package var durability: DurabilityLevel
    /// Only its version is sent.
    package var condition: WriteCondition

    package init(
        key: [UInt8],
        view: UInt64 = 0,
        call: CallID = .none,
        durability: DurabilityLevel = .ofServer,
        condition: WriteCondition = .none
    ) {
        self.key = key
        self.view = view
        self.call = call
        self.durability = durability
        self.condition = condition
    }

    static var unpackC: UnpackFunction<Kv__DeleteRequest> { kv__delete_request__unpack }

    package init(_ message: Kv__DeleteRequest) {
        self.init(
            key: Array(message.key.view),
            view: message.view,
            call: CallID(message.call),
            durability: DurabilityLevel(message.durability),
            condition: WriteCondition(version: Version(rawValue: message.if_version))
        )
    }

    package var maxEncodedBytes: Int { key.count + 80 }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        var message = Kv__DeleteRequest()
        kv__delete_request__init(&message)
        message.view = view
        message.durability = durability.encoded
        message.if_version = condition.version.rawValue
        return key.withUnsafeBytes { key in
            call.withMessage { call in
                message.key = ProtobufCBinaryData(viewing: key)
                message.call = call
                return kv__delete_request__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
            }
        }
    }
}

/// A SetRequest that travels under another method.
package protocol WrappedSetRequest: RequestMessage {
    var set: SetRequest { get }
    init(_ set: SetRequest)
}

extension WrappedSetRequest {
    package var maxEncodedBytes: Int { self.set.maxEncodedBytes }
    package func encode(to bytes: UnsafeMutableRawPointer) -> Int { set.encode(to: bytes) }
    package init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError) { self.init(try SetRequest(decoding: bytes)) }
}

/// The replicating client sends it to all replicas of a view at once.
package struct ReplicateSetRequest: WrappedSetRequest, Hashable {
    package typealias Response = ReplicateSetResponse
    package static var method: Method { .replicateSet }

    package var set: SetRequest

    package init(_ set: SetRequest) { self.set = set }
}

/// A witness passes a replicated Set to the primary.
package struct PassOnRequest: WrappedSetRequest, Hashable {
    package typealias Response = MutationResponse
    package static var method: Method { .passOn }

    package var set: SetRequest

    package init(_ set: SetRequest) { self.set = set }
}

extension CallID {
    /// The id of an unpacked request; `none` if it has no id.
    @inlinable
    public init(_ message: UnsafeMutablePointer<Kv__CallId>?) {
        guard let message else {
            self = .none
            return
        }
        self.init(
            client: message.pointee.client,
            number: message.pointee.number,
            firstOpen: message.pointee.first_open,
            began: message.pointee.began_ms
        )
    }

    @inline(__always)
    fileprivate func withMessage(_ body: (UnsafeMutablePointer<Kv__CallId>?) -> Int) -> Int {
        if isNone { return body(nil) }
        var message = Kv__CallId()
        kv__call_id__init(&message)
        message.client = client
        message.number = number
        message.first_open = firstOpen
        message.began_ms = began
        return withUnsafeMutablePointer(to: &message) { body($0) }
    }
}
