package import CKeyValueProto
internal import CProtobufC
package import KVCore

package struct GetRequest: RequestMessage, UnpackedMessage, Hashable {
    package typealias Response = GetResponse
    package static var method: Method { .get }

    package var key: [UInt8]
    package var withMetadata: Bool
    package var metadataOnly: Bool
    package var staleAllowed: Bool
    /// 0 = a replica that cannot answer passes the request to the primary.
    package var view: UInt64

    package init(
        key: [UInt8],
        withMetadata: Bool = false,
        metadataOnly: Bool = false,
        staleAllowed: Bool = false,
        view: UInt64 = 0
    ) {
        self.key = key
        self.withMetadata = withMetadata
        self.metadataOnly = metadataOnly
        self.staleAllowed = staleAllowed
        self.view = view
    }

    static var unpackC: UnpackFunction<Kv__GetRequest> { kv__get_request__unpack }

    package init(_ message: Kv__GetRequest) {
        self.init(
            key: Array(message.key.view),
            withMetadata: message.with_metadata != 0,
            metadataOnly: message.metadata_only != 0,
            staleAllowed: message.stale_allowed != 0,
            view: message.view
        )
    }

    package var maxEncodedBytes: Int { key.count + 32 }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        var message = Kv__GetRequest()
        kv__get_request__init(&message)
        message.with_metadata = withMetadata ? 1 : 0
        message.metadata_only = metadataOnly ? 1 : 0
        message.stale_allowed = staleAllowed ? 1 : 0
        message.view = view
        return key.withUnsafeBytes { key in
            message.key = ProtobufCBinaryData(viewing: key)
            return kv__get_request__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
        }
    }
}

package struct GetResponse: UnpackedMessage, Hashable {
    package var value: [UInt8]
    package var wasFound: Bool
    /// Set if the request asks for metadata. 0 = never expires.
    package var ttlMillisecondsRemaining: Int64
    /// Where the request asks for metadata.
    package var version: Version

    package init(value: [UInt8] = [], wasFound: Bool, ttlMillisecondsRemaining: Int64 = 0, version: Version = .none) {
        self.value = value
        self.wasFound = wasFound
        self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
        self.version = version
    }

    static var unpackC: UnpackFunction<Kv__GetResponse> { kv__get_response__unpack }

    init(_ message: Kv__GetResponse) {
        self.init(
            value: Array(message.value.view),
            wasFound: message.was_found != 0,
            ttlMillisecondsRemaining: message.ttl_ms_remaining,
            version: Version(rawValue: message.version)
        )
    }

    /// The most that the message takes beside its value.
    static var overheadBytes: Int { 40 }

    package var maxEncodedBytes: Int { value.count + Self.overheadBytes }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        value.withUnsafeBytes {
            Self.pack(
                value: $0,
                wasFound: wasFound,
                ttlMillisecondsRemaining: ttlMillisecondsRemaining,
                version: version,
                to: bytes
            )
        }
    }

    /// `encode` for a value that is in no array.
    @inline(__always)
    static func pack(
        value: UnsafeRawBufferPointer,
        wasFound: Bool,
        ttlMillisecondsRemaining: Int64,
        version: Version,
        to bytes: UnsafeMutableRawPointer
    ) -> Int {
        var message = Kv__GetResponse()
        kv__get_response__init(&message)
        message.value = ProtobufCBinaryData(viewing: value)
        message.was_found = wasFound ? 1 : 0
        message.ttl_ms_remaining = ttlMillisecondsRemaining
        message.version = version.rawValue
        return kv__get_response__pack(&message, bytes.assumingMemoryBound(to: UInt8.self))
    }
}
