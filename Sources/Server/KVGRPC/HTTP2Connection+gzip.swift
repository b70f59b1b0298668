internal import CZlib
internal import KVEventLoop
internal import KVMetadata
import KVServerProtocol
internal import KVWire

/// Requests may be compressed with gzip. Answers never are.
extension HTTP2Connection {
    /// Decompresses a call's next message in place, or fails the call. The message must have arrived completely.
    func inflateNextMessage(of call: Call) {
        guard let message = call.nextMessage, let endpoint = call.endpoint else { return }
        guard call.isGzip else {
            return fail(call, RPCError(.unimplemented, "this compression is not supported: use gzip, or none"))
        }
        let damage = RPCError(.invalidArgument, "the compressed message is not valid gzip")
        guard message.count >= 4 else { return fail(call, damage) }
        // The last field of the gzip format is the uncompressed size. Nothing beyond that size is inflated.
        let count = Int(UInt32(littleEndian: message.loadUnaligned(fromByteOffset: message.count - 4, as: UInt32.self)))
        let limit = endpoint.maxRequestBytes(limits.request.bytes)
        guard count <= limit else {
            let text = "message too large: \(count) bytes after decompression (limit \(limit))"
            return fail(call, RPCError(.resourceExhausted, text, reason: .tooLarge))
        }
        var plain = ByteQueue()
        let rest = UnsafeRawBufferPointer(rebasing: call.input.bytes[(Call.prefixBytes + message.count)...])
        plain.reserve(Call.prefixBytes + count + rest.count)
        withUnsafeBytes(of: UInt8(0)) { plain.append($0) }
        withUnsafeBytes(of: UInt32(count).bigEndian) { plain.append($0) }
        guard Self.inflate(message, into: UnsafeMutableRawBufferPointer(rebasing: plain.room[..<count])) else {
            return fail(call, damage)
        }
        plain.commit(count)
        plain.append(rest)
        heldBytes += plain.capacity - call.input.capacity
        call.input = plain
    }

    /// Decompresses `bytes` into `room`. Returns false unless they are one gzip member that fills `room` exactly.
    private static func inflate(_ bytes: UnsafeRawBufferPointer, into room: UnsafeMutableRawBufferPointer) -> Bool {
        var state = z_stream()
        // zlib stores a pointer to the stream, so its address must stay the same between the calls.
        return withUnsafeMutablePointer(to: &state) { stream in
            let gzipOnly = 16 + MAX_WBITS
            guard inflateInit2_(stream, gzipOnly, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size)) == Z_OK else {
                return false
            }
            defer { inflateEnd(stream) }
            stream.pointee.next_in = UnsafeMutablePointer(
                mutating: bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
            )
            stream.pointee.avail_in = UInt32(bytes.count)
            stream.pointee.next_out = room.baseAddress?.assumingMemoryBound(to: UInt8.self)
            stream.pointee.avail_out = UInt32(room.count)
            return CZlib.inflate(stream, Z_FINISH) == Z_STREAM_END && stream.pointee.avail_in == 0
                && stream.pointee.avail_out == 0
        }
    }
}
