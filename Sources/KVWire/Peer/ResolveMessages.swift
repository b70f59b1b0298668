internal import CKeyValueProto

/// Asks the primary for the newest committed record of a key.
package struct ResolveRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = ResolveResponse
    package static let method = Method.resolve

    package var shard: Int
    package var view: UInt64
    package var key: [UInt8]
    /// A larger value is left out.
    package var maxValueBytes: Int

    package init(shard: Int, view: UInt64, key: [UInt8], maxValueBytes: Int) {
        self.shard = shard
        self.view = view
        self.key = key
        self.maxValueBytes = maxValueBytes
    }

    static var unpackC: UnpackFunction<Kv__ResolveRequest> { kv__resolve_request__unpack }
    init(_ message: Kv__ResolveRequest) {
        self.init(
            shard: Int(message.shard),
            view: message.view,
            key: Array(message.key.view),
            maxValueBytes: Int(message.max_value_bytes)
        )
    }
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__ResolveRequest> {
        let message = builder.make(kv__resolve_request__init)
        message.pointee.shard = Int32(truncatingIfNeeded: shard)
        message.pointee.view = view
        message.pointee.key = builder.bytes(key)
        message.pointee.max_value_bytes = UInt32(clamping: maxValueBytes)
        return message
    }
}

package struct ResolveResponse: ConvertedMessage, Hashable {
    /// Nil = the key has no record.
    package var record: Record?
    /// The size of the record's value if it is left out; otherwise 0.
    package var omittedBytes: Int

    package init(record: Record?, omittedBytes: Int = 0) {
        self.record = record
        self.omittedBytes = omittedBytes
    }

    static var unpackC: UnpackFunction<Kv__ResolveResponse> { kv__resolve_response__unpack }
    init(_ message: Kv__ResolveResponse) {
        self.init(record: message.record.map { Record($0.pointee) }, omittedBytes: Int(message.omitted_bytes))
    }
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__ResolveResponse> {
        let message = builder.make(kv__resolve_response__init)
        message.pointee.record = record?.message(in: builder)
        message.pointee.omitted_bytes = UInt32(clamping: omittedBytes)
        return message
    }
}
