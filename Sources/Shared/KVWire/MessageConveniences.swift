package import KVCore

// Hand-written additions to the generated message types.

extension View {
    /// Special values of a request's `view` field, which otherwise holds the number of the shard's replica list.
    package enum Number {
        /// The request was not routed by a view. Any node of the shard answers or forwards it.
        package static let none: UInt64 = 0
        /// The sender does not know the view and asks to be told. No view has this number.
        package static let unknown: UInt64 = 1
        /// The lowest number that a real view can have.
        package static let first: UInt64 = 2
    }
}

extension Hello {
    /// The first frame of a server that speaks this version of the protocol.
    package init(
        serverTimeMilliseconds: UInt64,
        limits: Limits,
        node: String,
        serverVersion: String,
        mapEpoch: UInt64,
        cluster: String = "",
        process: UInt64 = 0,
        challenge: [UInt8] = []
    ) {
        self.init(
            serverTimeMilliseconds: serverTimeMilliseconds,
            protocolVersion: UInt32(Preface.version),
            maxKeyBytes: limits.maxKeyBytes,
            maxValueBytes: limits.maxValueBytes,
            maxPayloadBytes: Limits.largestPayloadBytes,
            node: node,
            serverVersion: serverVersion,
            mapEpoch: mapEpoch,
            cluster: cluster,
            process: process,
            challenge: challenge
        )
    }

    package var limits: Limits { Limits(maxKeyBytes: maxKeyBytes, maxValueBytes: maxValueBytes) }
}

extension ShardValue {
    package init(
        key: [UInt8],
        value: [UInt8],
        ttlMillisecondsRemaining: Int64 = 0,
        version: Version = .none,
        kind: RecordKind
    ) {
        self.init(key: key, value: value, ttlMillisecondsRemaining: ttlMillisecondsRemaining, version: version)
        deleted = kind == .deleted
    }

    package var kind: RecordKind { deleted ? .deleted : .live }
}

extension WriteCondition {
    /// The key has no value.
    package static var absent: WriteCondition { WriteCondition(test: .absent(true)) }
    /// The key has a value.
    package static var present: WriteCondition { WriteCondition(test: .present(true)) }
    /// The key has a value of this version.
    package static func version(_ version: Version) -> WriteCondition { WriteCondition(test: .version(version)) }
    /// The key has this value.
    package static func value(_ value: [UInt8]) -> WriteCondition { WriteCondition(test: .value(value)) }

    /// Whether the condition holds for a key with this value and version. Pass nil for a key without a value.
    package func holds(value: [UInt8]?, version: Version) -> Bool {
        switch test {
        case .absent: value == nil
        case .present: value != nil
        case .version(let wanted): value != nil && version == wanted
        case .value(let wanted): value == wanted
        case nil: false
        }
    }
}

extension MutationResponse {
    /// Encodes the response. Most write responses have no field set, so they skip protobuf-c and take no bytes.
    package func encode(to bytes: UnsafeMutableRawPointer) -> Int { self == Self() ? 0 : pack(to: bytes) }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError) {
        self = bytes.isEmpty ? Self() : try Self.unpack(bytes)
    }
}

/// An empty mirror, so that printing the request does not reveal the token.
extension AuthenticateRequest: CustomReflectable {
    package var customMirror: Mirror { Mirror(self, children: []) }
}
