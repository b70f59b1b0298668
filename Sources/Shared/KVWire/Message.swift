public import CProtobufC
package import KVCore

/// A message of proto/ as a Swift value.
@usableFromInline
package protocol Message: Sendable {
    /// The most bytes that `encode` may write.
    var maxEncodedBytes: Int { get }
    /// Writes the message and returns how many bytes it took.
    func encode(to bytes: UnsafeMutableRawPointer) -> Int
    /// The memory that decoding may take beyond the size of the encoded message.
    static var maxDecodingBytes: Int { get }
    /// Decodes a message.
    /// - Throws: an `RPCError` with INVALID_ARGUMENT if the bytes are malformed.
    init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError)
}

/// A request, which a server answers with a `Response`.
package protocol RequestMessage: Message {
    associatedtype Response: Message
    static var method: Method { get }
    /// The caller for whom a node forwards the request.
    var onBehalfOf: CallerID { get }
}

/// A request about one particular node. The request names that node, so that a gateway can relay it.
package protocol RelayedRequest: RequestMessage {
    mutating func address(to name: String)
}

/// The first request on a connection, whose answer decides whether the connection may be used.
package protocol Introduction: Sendable {
    associatedtype Request: RequestMessage
    var request: Request { get }
    /// Validates the response. It returns an error to close the connection, or nil to accept the peer.
    func fault(in response: Request.Response) -> RPCError?
}

extension RequestMessage {
    package var onBehalfOf: CallerID { .unrestricted }
    package static var maxDecodingBytes: Int { RequestCost.maxDecodingBytes }
}

extension Message {
    @inlinable package static var maxDecodingBytes: Int { 128 << 20 }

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

/// A message type that scripts/lib/generate-swift has generated. It converts to and from its protobuf-c struct.
@usableFromInline
package protocol GeneratedMessage: Message {
    associatedtype CMessage
    static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { get }
    init(_ message: CMessage)
    /// The bytes field that may be large, such as a value. It is empty if the message has none.
    var bulk: [UInt8] { get }
    /// The C struct, with `bulk` as that field. Its other fields point into the arena.
    func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> CMessage
}

extension GeneratedMessage {
    @inlinable package var bulk: [UInt8] { [] }

    @inlinable
    package init(decoding bytes: UnsafeRawBufferPointer) throws(RPCError) { self = try Self.unpack(bytes) }

    @inlinable
    static func unpack(_ bytes: UnsafeRawBufferPointer) throws(RPCError) -> Self {
        let message = Arena.withAllocator(payloadBytes: bytes.count, extraBytes: maxDecodingBytes) { allocator in
            protobuf_c_message_unpack(descriptor, allocator, bytes.count, bytes.start).map {
                Self(UnsafeRawPointer($0).assumingMemoryBound(to: CMessage.self).pointee)
            }
        }
        guard let message else { throw malformed }
        return message
    }

    @usableFromInline static var malformed: RPCError { RPCError(.invalidArgument, "the payload is not a \(Self.self)") }

    @inlinable
    package func encode(to bytes: UnsafeMutableRawPointer) -> Int { pack(to: bytes) }

    /// Encodes the message with protobuf-c. The C structs of a small message are on the stack, and its `bulk` is
    /// copied only once, into the output.
    @inlinable @inline(__always)
    func pack(to bytes: UnsafeMutableRawPointer) -> Int {
        bulk.withUnsafeBytes { bulk in
            Arena.withRoomForPacking { arena in
                var message = cMessage(bulk: ProtobufCBinaryData(viewing: bulk), in: &arena)
                return withUnsafeMutablePointer(to: &message) { message in
                    let base = UnsafeRawPointer(message).assumingMemoryBound(to: ProtobufCMessage.self)
                    return protobuf_c_message_pack(base, bytes.assumingMemoryBound(to: UInt8.self))
                }
            }
        }
    }

    /// Stores the C struct in the arena, for use as a field of another message.
    @inlinable
    package func stored(in arena: inout Arena) -> UnsafeMutablePointer<CMessage> {
        let message = cMessage(bulk: arena.bytes(bulk), in: &arena)
        return arena.store(message)
    }
}

extension ProtobufCBinaryData {
    /// A field that points at these bytes. The message only reads them.
    @inlinable @inline(__always)
    public init(viewing bytes: UnsafeRawBufferPointer) {
        self.init(len: bytes.count, data: UnsafeMutablePointer(mutating: bytes.start))
    }

    /// The field's bytes, without a copy.
    @inlinable @inline(__always)
    public var view: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: data, count: len) }
}

extension UnsafeRawBufferPointer {
    @inlinable @inline(__always)
    package var start: UnsafePointer<UInt8>? { baseAddress?.assumingMemoryBound(to: UInt8.self) }
}
