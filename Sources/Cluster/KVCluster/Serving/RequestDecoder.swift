package import CClusterProto
package import CKeyValueProto
internal import CProtobufC
internal import KVWire

/// Unpacks the requests of one batch at a time into an arena. They stay valid until the next `reset`. Owned by one
/// thread.
///
/// Each unpacking method returns nil if the payload is malformed, or if the arena is full (`isFull`).
package final class RequestDecoder {
    /// The block, the arena and the allocator live in raw memory, which gives protobuf-c stable addresses and avoids
    /// Swift's run-time exclusivity checks.
    private let block = UnsafeMutablePointer<UnsafeMutableRawBufferPointer>.allocate(capacity: 1)
    private let arena = UnsafeMutablePointer<Arena>.allocate(capacity: 1)
    private let allocator = UnsafeMutablePointer<ProtobufCAllocator>.allocate(capacity: 1)
    private let usualBytes: Int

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
    package func reset(firstPayloadBytes: Int) {
        // Allow for overhead: protobuf-c keeps a record of each field, and allocates a struct for each nested message.
        let overhead = min(2 * firstPayloadBytes, RequestCost.maxDecodingBytes)
        let wanted = max(usualBytes, firstPayloadBytes + overhead + (64 << 10))
        let capacity = block.pointee.count
        // Grow the block if necessary, or shrink it after an unusually large request.
        if wanted > capacity || (capacity > 16 * usualBytes && capacity > 2 * wanted) { resize(to: wanted) }
        arena.pointee = Arena(block: block.pointee)
    }

    /// Whether the last unpack failed because the arena was full. If so, start a new batch with that request. A request
    /// that does not fit even as the first of a batch counts as malformed.
    package var isFull: Bool { arena.pointee.isOverflown }

    package func get(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__GetRequest>? {
        kv__get_request__unpack(allocator, payload.count, payload.start)
    }

    package func set(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__SetRequest>? {
        kv__set_request__unpack(allocator, payload.count, payload.start)
    }

    package func delete(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__DeleteRequest>? {
        kv__delete_request__unpack(allocator, payload.count, payload.start)
    }

    package func increment(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__IncrementRequest>? {
        kv__increment_request__unpack(allocator, payload.count, payload.start)
    }

    package func touch(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__TouchRequest>? {
        kv__touch_request__unpack(allocator, payload.count, payload.start)
    }

    package func transact(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__TransactRequest>? {
        kv__transact_request__unpack(allocator, payload.count, payload.start)
    }

    package func lock(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__LockRequest>? {
        kv__lock_request__unpack(allocator, payload.count, payload.start)
    }

    package func run(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__RunRequest>? {
        kv__run_request__unpack(allocator, payload.count, payload.start)
    }

    package func replicate(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__ReplicateRequest>? {
        kv__replicate_request__unpack(allocator, payload.count, payload.start)
    }

    package func store(_ payload: UnsafeRawBufferPointer) -> UnsafeMutablePointer<Kv__StoreRequest>? {
        kv__store_request__unpack(allocator, payload.count, payload.start)
    }

    @inline(never)
    private func resize(to byteCount: Int) {
        block.pointee.deallocate()
        block.pointee = .allocate(byteCount: byteCount, alignment: 16)
    }
}
