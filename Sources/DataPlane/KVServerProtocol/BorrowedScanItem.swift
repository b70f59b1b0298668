import CKeyValueProto
import CProtobufC
package import KVCore
package import KVWire

/// A `ScanResponse.Item` that points at its key and value, so that a page needs no arrays for its items.
package struct BorrowedScanItem {
    private var message = Kv__ScanResponse__Item()

    package init(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, isDeleted: Bool) {
        kv__scan_response__item__init(&message)
        message.key = ProtobufCBinaryData(viewing: key)
        message.value = ProtobufCBinaryData(viewing: value)
        message.deleted = isDeleted ? 1 : 0
    }

    package mutating func describe(ttlMillisecondsRemaining: Int64, version: Version, valueBytes: Int) {
        message.ttl_ms_remaining = ttlMillisecondsRemaining
        message.version = version.rawValue
        message.value_bytes = UInt32(clamping: valueBytes)
    }

    /// Adds the item to the encoded `ScanResponse` with which `output` ends. Protobuf merges concatenated messages.
    package func append(to output: OutputBuffer) {
        let bytes = output.reserve(Self.overheadBytes + message.key.len + message.value.len)
        var message = message
        let encodedBytes = withUnsafeMutablePointer(to: &message) { item in
            var item = Optional(item)
            return withUnsafeMutablePointer(to: &item) { items in
                var response = Kv__ScanResponse()
                kv__scan_response__init(&response)
                response.n_items = 1
                response.items = items
                return kv__scan_response__pack(&response, bytes.assumingMemoryBound(to: UInt8.self))
            }
        }
        output.commit(encodedBytes)
    }

    /// An upper bound on an encoded response with one item, apart from its key and value.
    private static let overheadBytes = ScanResponse(items: [ScanResponse.Item()]).maxEncodedBytes
}

extension ScanResponse {
    /// Decodes all but the items, whose keys and values go to `visit` instead. They are valid only during that call.
    /// - Throws: an `RPCError` with INVALID_ARGUMENT if the bytes are malformed.
    package init(
        decoding bytes: UnsafeRawBufferPointer,
        visit: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Void
    ) throws(RPCError) {
        let response = Arena.withAllocator(payloadBytes: bytes.count, extraBytes: Self.maxDecodingBytes) {
            allocator -> ScanResponse? in
            guard let message = kv__scan_response__unpack(allocator, bytes.count, bytes.start) else { return nil }
            for case let item? in UnsafeBufferPointer(start: message.pointee.items, count: message.pointee.n_items) {
                visit(item.pointee.key.view, item.pointee.value.view)
            }
            message.pointee.n_items = 0
            return ScanResponse(message.pointee)
        }
        guard let response else { throw RPCError(.invalidArgument, "the payload is not a ScanResponse") }
        self = response
    }
}
