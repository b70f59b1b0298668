internal import CKeyValueProto
package import KVCore

/// Asks a shard's primary to give only versions above this one from now on.
package struct RaiseVersionsRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = RaiseVersionsResponse
    package static let method = Method.raiseVersions

    package var shard: Int
    package var above: Version

    package init(shard: Int, above: Version) {
        self.shard = shard
        self.above = above
    }

    static var unpackC: UnpackFunction<Kv__RaiseVersionsRequest> { kv__raise_versions_request__unpack }

    init(_ message: Kv__RaiseVersionsRequest) {
        self.init(shard: Int(message.shard), above: Version(rawValue: message.above))
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__RaiseVersionsRequest> {
        let message = builder.make(kv__raise_versions_request__init)
        message.pointee.shard = Int32(truncatingIfNeeded: shard)
        message.pointee.above = above.rawValue
        return message
    }
}

package struct RaiseVersionsResponse: ConvertedMessage, Hashable {
    package init() {}

    static var unpackC: UnpackFunction<Kv__RaiseVersionsResponse> { kv__raise_versions_response__unpack }
    init(_ message: Kv__RaiseVersionsResponse) {}
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__RaiseVersionsResponse> {
        builder.make(kv__raise_versions_response__init)
    }
}
