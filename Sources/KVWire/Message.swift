public import CProtobufC

/// A message of kv.proto as a Swift value.
package protocol Message: Sendable {
    /// The most bytes that `encode` may write.
    var maxEncodedBytes: Int { get }
    /// Writes the message and returns how many bytes it took.
    func encode(to bytes: UnsafeMutableRawPointer) -> Int
    /// Appends the message to `output`.
    func append(to output: OutputBuffer)
    /// Decodes a message.
    /// - Throws: an `RPCError` with INVALID_ARGUMENT if the bytes are malformed.
    init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError)
}

/// A message that asks for something; its answer is a `Response`.
package protocol RequestMessage: Message {
    associatedtype Response: Message
    static var method: Method { get }
}

extension Message {
    package func append(to output: OutputBuffer) {
        let bytes = output.reserve(maxEncodedBytes)
        output.commit(encode(to: bytes))
    }

    package func encoded() -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: maxEncodedBytes) { buffer, count in
            count = encode(to: UnsafeMutableRawPointer(buffer.baseAddress!))
        }
    }

    package init(decoding bytes: [UInt8]) throws(RPCError) {
        // `withUnsafeBytes` rethrows untyped errors only.
        let result = bytes.withUnsafeBytes { buffer -> Result<Self, RPCError> in
            do throws(RPCError) { return .success(try Self(decoding: buffer)) } catch { return .failure(error) }
        }
        self = try result.get()
    }
}

/// protoc-c's `…__unpack`.
typealias UnpackFunction<CMessage> = (
    UnsafeMutablePointer<ProtobufCAllocator>?, Int, UnsafePointer<UInt8>?
) -> UnsafeMutablePointer<CMessage>?

/// A message that protobuf-c unpacks. On the hot path it packs itself from a C struct on the stack.
protocol UnpackedMessage: Message {
    associatedtype CMessage
    static var unpackC: UnpackFunction<CMessage> { get }
    init(_ message: CMessage)
}

extension UnpackedMessage {
    package init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError) { self = try Self.unpack(bytes) }

    static func unpack(_ bytes: UnsafeRawBufferPointer) throws(RPCError) -> Self {
        let message = Arena.withAllocator(payloadBytes: bytes.count) { allocator in
            unpackC(allocator, bytes.count, bytes.start).map { Self($0.pointee) }
        }
        guard let message else { throw RPCError(.invalidArgument, "the payload is not a \(Self.self)") }
        return message
    }
}

/// A message off the hot path, which is packed from C structs on the heap.
protocol ConvertedMessage: UnpackedMessage {
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<CMessage>
}

extension ConvertedMessage {
    package var maxEncodedBytes: Int { withMessage { max(1, protobuf_c_message_get_packed_size($0)) } }

    package func encode(to bytes: UnsafeMutableRawPointer) -> Int {
        withMessage { protobuf_c_message_pack($0, bytes.assumingMemoryBound(to: UInt8.self)) }
    }

    /// Builds the C structs once, where `maxEncodedBytes` and `encode` would each build them.
    package func append(to output: OutputBuffer) {
        withMessage {
            let bytes = output.reserve(protobuf_c_message_get_packed_size($0))
            output.commit(protobuf_c_message_pack($0, bytes.assumingMemoryBound(to: UInt8.self)))
        }
    }

    private func withMessage<Result>(_ body: (UnsafeMutablePointer<ProtobufCMessage>) -> Result) -> Result {
        let builder = MessageBuilder()
        defer { withExtendedLifetime(builder) {} }
        return message(in: builder).withMemoryRebound(to: ProtobufCMessage.self, capacity: 1, body)
    }
}

extension ProtobufCBinaryData {
    /// A field that points at these bytes. The message only reads them.
    @inlinable @inline(__always)
    public init(viewing bytes: UnsafeRawBufferPointer) {
        self.init(len: bytes.count, data: UnsafeMutablePointer(mutating: bytes.start))
    }

    /// The field's bytes, where they are.
    @inlinable @inline(__always)
    public var view: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: data, count: len) }
}

extension UnsafeRawBufferPointer {
    @inlinable @inline(__always)
    var start: UnsafePointer<UInt8>? { baseAddress?.assumingMemoryBound(to: UInt8.self) }
}
