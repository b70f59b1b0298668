internal import CKeyValueProto
internal import CProtobufC
package import KVCore

/// What a server that copies a shard asks for.
package struct ShardCopy: Sendable, Hashable {
    package enum Part: UInt8, Sendable, CaseIterable {
        /// Values, also those past their deadline, and tombstones.
        case records
        case digests
        case calls
        /// The records that the recipient found on its disk.
        case disk
    }

    package var part: Part
    /// The recipient must know this view, or a newer one.
    package var view: UInt64
    /// Only records with a greater version.
    package var since: Version
    /// Only records of these buckets of the digests, a bit for each; empty = of all.
    package var buckets: [UInt8]

    package init(part: Part, view: UInt64, since: Version = .none, buckets: [UInt8] = []) {
        self.part = part
        self.view = view
        self.since = since
        self.buckets = buckets
    }

    init(_ message: Kv__ShardCopy) {
        self.init(
            part: UInt8(exactly: message.part.rawValue).flatMap(Part.init) ?? .records,
            view: message.view,
            since: Version(rawValue: message.since),
            buckets: Array(message.buckets.view)
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__ShardCopy> {
        let message = builder.make(kv__shard_copy__init)
        message.pointee.part = Kv__ShardCopy__Part(UInt32(part.rawValue))
        message.pointee.view = view
        message.pointee.since = since.rawValue
        message.pointee.buckets = builder.bytes(buckets)
        return message
    }
}

package struct GetShardContentsRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = GetShardContentsResponse
    package static let method = Method.getShardContents

    package var shard: Int
    /// Empty = from the start; otherwise the page before's `nextPageToken`.
    package var pageToken: [UInt8]
    /// 0 = everything in one response.
    package var maxPageBytes: Int
    /// Only servers of the cluster may send it.
    package var copy: ShardCopy?

    package init(shard: Int, pageToken: [UInt8] = [], maxPageBytes: Int = 0, copy: ShardCopy? = nil) {
        self.shard = shard
        self.pageToken = pageToken
        self.maxPageBytes = maxPageBytes
        self.copy = copy
    }

    static var unpackC: UnpackFunction<Kv__GetShardContentsRequest> { kv__get_shard_contents_request__unpack }

    init(_ message: Kv__GetShardContentsRequest) {
        self.init(
            shard: Int(message.shard),
            pageToken: Array(message.page_token.view),
            maxPageBytes: Int(message.max_page_bytes),
            copy: message.copy.map { ShardCopy($0.pointee) }
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GetShardContentsRequest> {
        let message = builder.make(kv__get_shard_contents_request__init)
        message.pointee.shard = Int32(truncatingIfNeeded: shard)
        message.pointee.page_token = builder.bytes(pageToken)
        message.pointee.max_page_bytes = UInt32(clamping: maxPageBytes)
        message.pointee.copy = self.copy?.message(in: builder)
        return message
    }
}

package struct ShardValue: Sendable, Hashable {
    package var key: [UInt8]
    package var value: [UInt8]
    /// 0 = never expires.
    package var ttlMillisecondsRemaining: Int64
    package var version: Version
    /// Only servers get tombstones.
    package var kind: RecordKind

    package init(
        key: [UInt8],
        value: [UInt8],
        ttlMillisecondsRemaining: Int64 = 0,
        version: Version = .none,
        kind: RecordKind = .live
    ) {
        self.key = key
        self.value = value
        self.ttlMillisecondsRemaining = ttlMillisecondsRemaining
        self.version = version
        self.kind = kind
    }

    init(_ message: Kv__GetShardContentsResponse__GetShardValue) {
        self.init(
            key: Array(message.key.view),
            value: Array(message.value.view),
            ttlMillisecondsRemaining: message.ttl_ms_remaining,
            version: Version(rawValue: message.version),
            kind: message.deleted != 0 ? .deleted : .live
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GetShardContentsResponse__GetShardValue> {
        let message = builder.make(kv__get_shard_contents_response__get_shard_value__init)
        message.pointee.key = builder.bytes(key)
        message.pointee.value = builder.bytes(value)
        message.pointee.ttl_ms_remaining = ttlMillisecondsRemaining
        message.pointee.version = version.rawValue
        message.pointee.deleted = kind == .deleted ? 1 : 0
        return message
    }
}

package struct GetShardContentsResponse: ConvertedMessage, Hashable {
    package var values: [ShardValue]
    /// Empty = this was the last page.
    package var nextPageToken: [UInt8]
    /// For servers, as all that follows: the version of the shard's newest removed tombstone.
    package var horizon: Version
    /// A word for each bucket.
    package var digests: [UInt64]
    /// A part of the shard's call table.
    package var calls: [UInt8]
    /// The sender's wall clock, in milliseconds since 1970.
    package var wallMilliseconds: UInt64

    package init(
        values: [ShardValue] = [],
        nextPageToken: [UInt8] = [],
        horizon: Version = .none,
        digests: [UInt64] = [],
        calls: [UInt8] = [],
        wallMilliseconds: UInt64 = 0
    ) {
        self.values = values
        self.nextPageToken = nextPageToken
        self.horizon = horizon
        self.digests = digests
        self.calls = calls
        self.wallMilliseconds = wallMilliseconds
    }

    static var unpackC: UnpackFunction<Kv__GetShardContentsResponse> { kv__get_shard_contents_response__unpack }

    init(_ message: Kv__GetShardContentsResponse) {
        self.init(
            values: (0..<message.n_values).map { ShardValue(message.values[$0]!.pointee) },
            nextPageToken: Array(message.next_page_token.view),
            horizon: Version(rawValue: message.horizon),
            digests: Array(UnsafeBufferPointer(start: message.digests, count: message.n_digests)),
            calls: Array(message.calls.view),
            wallMilliseconds: message.wall_ms
        )
    }

    package var maxEncodedBytes: Int {
        values.reduce(64 + nextPageToken.count + 8 * digests.count + calls.count) {
            $0 + 48 + $1.key.count + $1.value.count
        }
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__GetShardContentsResponse> {
        let message = builder.make(kv__get_shard_contents_response__init)
        (message.pointee.n_values, message.pointee.values) = builder.list(values) { $0.message(in: builder) }
        message.pointee.next_page_token = builder.bytes(nextPageToken)
        message.pointee.horizon = horizon.rawValue
        (message.pointee.n_digests, message.pointee.digests) = builder.numbers(digests)
        message.pointee.calls = builder.bytes(calls)
        message.pointee.wall_ms = wallMilliseconds
        return message
    }
}
