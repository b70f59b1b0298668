package import CProtobufC
internal import KVWire

/// The arena into which protobuf-c unpacks the requests of one batch at a time. They stay valid until the next `reset`.
/// Owned by one thread.
package final class RequestDecoder {
    /// The block, the arena and the allocator live in raw memory, which gives protobuf-c stable addresses.
    private let block = UnsafeMutablePointer<UnsafeMutableRawBufferPointer>.allocate(capacity: 1)
    private let arena = UnsafeMutablePointer<Arena>.allocate(capacity: 1)
    /// The allocator to unpack with. An unpack fails if the payload is malformed, or the arena is full (`isFull`).
    package let allocator = UnsafeMutablePointer<ProtobufCAllocator>.allocate(capacity: 1)
    private let usualBytes: Int
    private var hasSplitField = false

    package init(arenaBytes: Int = 256 << 10) {
        usualBytes = arenaBytes
        block.initialize(to: .allocate(byteCount: arenaBytes, alignment: 16))
        arena.initialize(to: Arena(block: block.pointee))
        allocator.initialize(to: Arena.allocator(of: arena))
    }

    deinit {
        block.pointee.deallocate()
        block.deallocate()
        arena.deallocate()
        allocator.deallocate()
    }

    /// Starts a new batch, and sizes the arena so that the first request fits. A first request that still does not fit,
    /// because it has very many tiny fields, counts as malformed.
    /// - Parameter extraBytes: more room, for a request that may have so many.
    package func reset(firstPayloadBytes: Int, extraBytes: Int = 0) {
        // Allow for overhead: protobuf-c keeps a record of each field, and allocates a struct for each nested message.
        let overhead = min(2 * firstPayloadBytes, RequestCost.maxDecodingBytes) + extraBytes
        let wanted = max(usualBytes, firstPayloadBytes + overhead + (64 << 10))
        let capacity = block.pointee.count
        // Grow the block if necessary, or shrink it after an unusually large request.
        if wanted > capacity || (capacity > 16 * usualBytes && capacity > 2 * wanted) { resize(to: wanted) }
        #if ADDRESS_SANITIZER
            // Replace the block, so that the last batch's requests stay poisoned while the next batch is in use.
            resize(to: block.pointee.count)
        #endif
        arena.pointee = Arena(block: block.pointee)
    }

    /// Whether the last unpack failed because the arena was full. If so, start a new batch with that request. A request
    /// that does not fit even as the first of a batch counts as malformed.
    package var isFull: Bool { arena.pointee.isOverflown }

    /// Returns false if the request that was just unpacked from `payload` has `SplitFields`.
    @inline(__always)
    package func accepts(_ message: ProtobufCMessage, from payload: UnsafeRawBufferPointer) -> Bool {
        guard arena.pointee.hasFreed else { return true }
        arena.pointee.hasFreed = false
        hasSplitField = SplitFields.occur(in: payload, of: message.descriptor)
        return !hasSplitField
    }

    /// Whether the last request was refused by `accepts`. It answers true only once.
    package func takeSplitField() -> Bool { exchange(&hasSplitField, with: false) }

    @inline(never)
    private func resize(to byteCount: Int) {
        block.pointee.deallocate()
        block.pointee = .allocate(byteCount: byteCount, alignment: 16)
    }
}
