public import CProtobufC

/// Finds a submessage that arrives in several parts. Protocol Buffers say that the parts are merged, but protobuf-c
/// keeps only some of their fields, so that a write could lose its condition. Such a request is refused.
///
/// protobuf-c frees the earlier part. So only a payload whose unpacking has freed something needs to be searched.
@usableFromInline
package enum SplitFields {
    private typealias Bytes = Slice<UnsafeRawBufferPointer>

    @usableFromInline package static var refusal: StaticString {
        "a field that holds a message appears twice: merge its parts before you send the request"
    }

    /// - Parameter payload: a message that protobuf-c has unpacked.
    @usableFromInline @inline(never)
    package static func occur(in payload: UnsafeRawBufferPointer, of type: UnsafePointer<ProtobufCMessageDescriptor>)
        -> Bool
    {
        occur(in: payload[...], of: type)
    }

    private static func occur(in message: Bytes, of type: UnsafePointer<ProtobufCMessageDescriptor>) -> Bool {
        var rest = message
        var seen: [UInt32] = []
        while !rest.isEmpty {
            let (number, content) = takeField(from: &rest)
            guard let field = protobuf_c_message_descriptor_get_field(type, number)?.pointee,
                field.type == PROTOBUF_C_TYPE_MESSAGE
            else { continue }
            if field.label != PROTOBUF_C_LABEL_REPEATED {
                if seen.contains(number) { return true }
                seen.append(number)
            }
            let innerType = field.descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self)
            if occur(in: content, of: innerType) { return true }
        }
        return false
    }

    private static func takeField(from rest: inout Bytes) -> (number: UInt32, content: Bytes) {
        let tag = takeVarint(from: &rest)
        var count = 0
        switch ProtobufCWireType(UInt32(tag & 7)) {
        case PROTOBUF_C_WIRE_TYPE_VARINT: _ = takeVarint(from: &rest)
        case PROTOBUF_C_WIRE_TYPE_64BIT: count = 8
        case PROTOBUF_C_WIRE_TYPE_32BIT: count = 4
        default: count = Int(UInt32(truncatingIfNeeded: takeVarint(from: &rest)))
        }
        defer { rest = rest.dropFirst(count) }
        // Like protobuf-c, ignore the bits of a number or a length beyond the 32nd.
        return (UInt32(truncatingIfNeeded: tag >> 3), rest.prefix(count))
    }

    private static func takeVarint(from rest: inout Bytes) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while let byte = rest.popFirst() {
            value |= UInt64(byte & 0x7f) << shift
            shift += 7
            if byte < 0x80 { break }
        }
        return value
    }
}
