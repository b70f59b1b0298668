internal import CProtobufC
internal import KVWire

/// Owns the memory that one outgoing C message points to. It is used for gRPC's standard messages, which have no
/// generated Swift types.
final class MessageBuilder {
    /// Small allocations share a block of this size.
    private static let blockBytes = 1000
    private var blocks: [UnsafeMutableRawPointer] = []
    /// The unused end of the last shared block.
    private var room = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    init() {}

    deinit { for block in blocks { block.deallocate() } }

    func make<Message>(_ initialize: (UnsafeMutablePointer<Message>?) -> Void) -> UnsafeMutablePointer<Message> {
        let message = allocate(Message.self, count: 1)
        initialize(message)
        return message
    }

    /// Copies a string as a C string, dropping any text after an embedded NUL.
    func text(_ string: String) -> UnsafeMutablePointer<CChar> {
        let utf8 = Array(string.utf8.prefix { $0 != 0 })
        let copy = allocate(CChar.self, count: utf8.count + 1)
        for (index, byte) in utf8.enumerated() { copy[index] = CChar(bitPattern: byte) }
        copy[utf8.count] = 0
        return copy
    }

    /// Copies the contents of a bytes field.
    func bytes(_ bytes: [UInt8]) -> ProtobufCBinaryData {
        let copy = allocate(UInt8.self, count: bytes.count)
        copy.update(from: bytes, count: bytes.count)
        return ProtobufCBinaryData(len: bytes.count, data: copy)
    }

    /// The count and elements of a repeated field.
    func list<Value, Element>(
        _ values: [Value],
        _ element: (Value) -> Element
    ) -> (Int, UnsafeMutablePointer<Element?>?) {
        let array = allocate(Element?.self, count: values.count)
        for (index, value) in values.enumerated() { array[index] = element(value) }
        return (values.count, array)
    }

    /// The count and elements of a repeated field of numbers.
    func numbers<Number>(_ values: [Number]) -> (Int, UnsafeMutablePointer<Number>?) {
        let array = allocate(Number.self, count: values.count)
        array.update(from: values, count: values.count)
        return (values.count, array)
    }

    private func allocate<T>(_ type: T.Type, count: Int) -> UnsafeMutablePointer<T> {
        allocate(bytes: (count * MemoryLayout<T>.stride + 8) & ~7).bindMemory(to: type, capacity: count)
    }

    /// - Parameter bytes: a multiple of 8, above 0.
    private func allocate(bytes: Int) -> UnsafeMutableRawPointer {
        if bytes > room.count {
            let block = UnsafeMutableRawPointer.allocate(byteCount: max(bytes, Self.blockBytes), alignment: 8)
            blocks.append(block)
            if bytes >= Self.blockBytes { return block }
            room = UnsafeMutableRawBufferPointer(start: block, count: Self.blockBytes)
        }
        defer { room = UnsafeMutableRawBufferPointer(rebasing: room[bytes...]) }
        return room.baseAddress!
    }
}
