internal import CProtobufC
internal import KVWire

extension MessageBuilder {
    /// Encodes a message that this builder has made.
    func pack<Message>(_ message: UnsafeMutablePointer<Message>) -> [UInt8] {
        defer { withExtendedLifetime(self) {} }
        return message.withMemoryRebound(to: ProtobufCMessage.self, capacity: 1) { message in
            [UInt8](unsafeUninitializedCapacity: protobuf_c_message_get_packed_size(message)) { bytes, count in
                count = protobuf_c_message_pack(message, bytes.baseAddress)
            }
        }
    }
}

/// Decodes a small message, and passes it to `body`.
/// - Returns: the result of `body`, or nil if the bytes cannot be decoded.
func unpack<Message, Result>(
    _ bytes: UnsafeRawBufferPointer,
    by function: (UnsafeMutablePointer<ProtobufCAllocator>?, Int, UnsafePointer<UInt8>?) -> UnsafeMutablePointer<
        Message
    >?,
    _ body: (Message) -> Result
) -> Result? {
    guard let message = function(nil, bytes.count, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)) else {
        return nil
    }
    defer {
        message.withMemoryRebound(to: ProtobufCMessage.self, capacity: 1) { protobuf_c_message_free_unpacked($0, nil) }
    }
    return body(message.pointee)
}
