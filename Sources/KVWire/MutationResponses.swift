internal import CKeyValueProto
package import KVCore

/// The answer to a Set and to a Delete, whose messages have the same fields.
package struct MutationResponse: UnpackedMessage, Hashable {
    /// Nothing was written.
    package var isConditionFailed: Bool
    /// If the condition failed, that of the key's value; otherwise the new record's, where the request asked for it.
    package var version: Version

    package init(isConditionFailed: Bool = false, version: Version = .none) {
        self.isConditionFailed = isConditionFailed
        self.version = version
    }

    static var unpackC: UnpackFunction<Kv__SetResponse> { kv__set_response__unpack }

    init(_ message: Kv__SetResponse) {
        self.init(isConditionFailed: message.condition_failed != 0, version: Version(rawValue: message.version))
    }

    /// The usual answer has no field, and so no bytes.
    package init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError) {
        self = bytes.isEmpty ? Self() : try Self.unpack(bytes)
    }

    package var maxEncodedBytes: Int { 16 }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        if !isConditionFailed && version.isNone { return 0 }
        var message = Kv__SetResponse()
        kv__set_response__init(&message)
        message.condition_failed = isConditionFailed ? 1 : 0
        message.version = version.rawValue
        return kv__set_response__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
    }
}

package struct ReplicateSetResponse: UnpackedMessage, Hashable {
    /// The Set is done when all replicas of the view have taken it.
    package var isTaken: Bool

    package init(isTaken: Bool = false) { self.isTaken = isTaken }

    static var unpackC: UnpackFunction<Kv__ReplicateSetResponse> { kv__replicate_set_response__unpack }
    init(_ message: Kv__ReplicateSetResponse) { self.init(isTaken: message.taken != 0) }

    package var maxEncodedBytes: Int { 2 }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        var message = Kv__ReplicateSetResponse()
        kv__replicate_set_response__init(&message)
        message.taken = isTaken ? 1 : 0
        return kv__replicate_set_response__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
    }
}
