public import CProtobufC

/// A bump allocator for the C structs that protobuf-c unpacks and packs.
///
/// The arena's size is limited, which bounds the memory that hostile input can allocate. An unpack that does not fit
/// returns nil and sets `isOverflown`.
///
/// It is inlinable, so that the messages of other modules are packed as fast as those of this one.
@usableFromInline
package struct Arena {
    /// The start of the free space in the current block.
    @usableFromInline var next: UnsafeMutableRawPointer
    @usableFromInline var end: UnsafeMutableRawPointer
    /// How many bytes the arena may still take from the heap when the block is full.
    @usableFromInline var spareBytes: Int
    /// The newest heap block. The first word of each heap block points to the previous one.
    @usableFromInline var heapBlock: UnsafeMutableRawPointer?
    @usableFromInline var heapBlockBytes = 4096
    @usableFromInline package internal(set) var isOverflown = false
    /// Whether protobuf-c has freed anything, as it does when a field replaces an earlier one. See `SplitFields`.
    @usableFromInline package var hasFreed = false

    @inlinable static var alignment: Int { 8 }

    /// The caller owns `block`, and must call `freeHeapBlocks` afterwards unless `spareBytes` is 0.
    @inlinable
    package init(block: UnsafeMutableRawBufferPointer, spareBytes: Int = 0) {
        next = block.baseAddress!
        end = next + block.count
        self.spareBytes = spareBytes
    }

    /// Returns a protobuf-c allocator backed by the arena. It is valid while the arena stays at this address.
    @inlinable
    package static func allocator(of arena: UnsafeMutablePointer<Arena>) -> ProtobufCAllocator {
        ProtobufCAllocator(
            alloc: { $0.unsafelyUnwrapped.assumingMemoryBound(to: Arena.self).pointee.allocate($1) },
            free: { arena, _ in arena.unsafelyUnwrapped.assumingMemoryBound(to: Arena.self).pointee.hasFreed = true },
            allocator_data: arena
        )
    }

    /// The arena behind an allocator that `allocator(of:)` has returned.
    @inlinable @inline(__always)
    static func behind(_ allocator: UnsafeMutablePointer<ProtobufCAllocator>) -> UnsafeMutablePointer<Arena> {
        allocator.pointee.allocator_data.assumingMemoryBound(to: Arena.self)
    }

    /// Calls `body` with an allocator whose limit suits a payload of this size. A small message is unpacked on the
    /// stack.
    /// - Parameter extraBytes: the most that it allocates beyond the size of the payload.
    @inlinable @inline(__always)
    package static func withAllocator<Result>(
        payloadBytes: Int,
        extraBytes: Int,
        _ body: (UnsafeMutablePointer<ProtobufCAllocator>) -> Result
    ) -> Result {
        withUnsafeTemporaryAllocation(byteCount: 1024, alignment: alignment) { block in
            // Scale the limit with the payload. The worst case is nested empty messages, which need about 64 bytes of
            // structs for each byte of input.
            var arena = Arena(block: block, spareBytes: 16384 + min(256 * payloadBytes, payloadBytes + extraBytes))
            defer { arena.freeHeapBlocks() }
            return withUnsafeMutablePointer(to: &arena) { arena in
                var allocator = allocator(of: arena)
                return body(&allocator)
            }
        }
    }

    @inlinable @inline(__always)
    mutating func allocate(_ byteCount: Int) -> UnsafeMutableRawPointer? {
        let rounded = (byteCount &+ Self.alignment &- 1) & -Self.alignment
        guard rounded <= end - next || grow(by: rounded) else { return nil }
        defer { next += rounded }
        return next
    }

    @usableFromInline @inline(never)
    mutating func grow(by byteCount: Int) -> Bool {
        let size = max(byteCount, heapBlockBytes)
        guard size <= spareBytes else {
            isOverflown = true
            return false
        }
        spareBytes -= size
        heapBlockBytes = min(2 * heapBlockBytes, 64 << 10)
        let block = UnsafeMutableRawPointer.allocate(byteCount: Self.alignment + size, alignment: Self.alignment)
        block.storeBytes(of: heapBlock, as: UnsafeMutableRawPointer?.self)
        heapBlock = block
        next = block + Self.alignment
        end = next + size
        return true
    }

    @inlinable
    mutating func freeHeapBlocks() {
        while let block = heapBlock {
            heapBlock = block.load(as: UnsafeMutableRawPointer?.self)
            block.deallocate()
        }
    }
}

/// Allocation of the strings, lists and nested messages of an outgoing C message.
extension Arena {
    /// Calls `body` with an unlimited arena whose first block is on the stack.
    @inlinable @inline(__always)
    static func withRoomForPacking<Result>(_ body: (inout Arena) -> Result) -> Result {
        withUnsafeTemporaryAllocation(byteCount: 512, alignment: alignment) { block in
            var arena = Arena(block: block, spareBytes: .max)
            defer { arena.freeHeapBlocks() }
            return body(&arena)
        }
    }

    @inlinable @inline(__always)
    mutating func store<Value>(_ value: Value) -> UnsafeMutablePointer<Value> {
        let pointer = allocate(Value.self, count: 1)
        pointer.initialize(to: value)
        return pointer
    }

    /// Copies a string into the arena as a C string. If it contains a NUL, protobuf-c packs only the text before it.
    package mutating func text(_ string: String) -> UnsafeMutablePointer<CChar> {
        let count = string.utf8.count + 1
        let copy = allocate(CChar.self, count: count)
        string.withCString { copy.initialize(from: $0, count: count) }
        return copy
    }

    /// Copies the contents of a bytes field into the arena.
    @inlinable @inline(__always)
    package mutating func bytes(_ bytes: [UInt8]) -> ProtobufCBinaryData {
        if bytes.isEmpty { return ProtobufCBinaryData() }
        let copy = allocate(UInt8.self, count: bytes.count)
        copy.initialize(from: bytes, count: bytes.count)
        return ProtobufCBinaryData(len: bytes.count, data: copy)
    }

    /// The elements of a repeated field.
    @inlinable @inline(__always)
    package mutating func list<Value, Element>(
        _ values: [Value],
        _ element: (Value, inout Arena) -> Element
    ) -> UnsafeMutablePointer<Element> {
        let array = allocate(Element.self, count: values.count)
        for (index, value) in values.enumerated() { (array + index).initialize(to: element(value, &self)) }
        return array
    }

    @inlinable @inline(__always)
    mutating func allocate<Value>(_ type: Value.Type, count: Int) -> UnsafeMutablePointer<Value> {
        allocate(count * MemoryLayout<Value>.stride)!.bindMemory(to: type, capacity: count)
    }
}
