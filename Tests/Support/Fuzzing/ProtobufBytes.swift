/// Protobuf's encoding, as far as messages need it that no encoder would write.
extension [UInt8] {
    mutating func append(varint number: UInt64) {
        var rest = number
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(rest))
    }

    mutating func append(varint tag: UInt64, _ number: UInt64) {
        append(varint: tag)
        append(varint: number)
    }

    mutating func append(fixed64 numbers: UInt64...) {
        for number in numbers { Swift.withUnsafeBytes(of: number.littleEndian) { self += $0 } }
    }

    mutating func append(tag: UInt64, _ bytes: [UInt8]) {
        append(varint: tag, UInt64(bytes.count))
        self += bytes
    }
}

/// The fields of a message, but for its varints.
struct FieldWalk: Sequence, IteratorProtocol {
    enum Field {
        case fixed64(UInt64)
        /// Also a text or a message.
        case bytes([UInt8])
    }

    private var rest: ArraySlice<UInt8>

    init(_ message: [UInt8]) { rest = message[...] }

    mutating func next() -> Field? {
        while let tag = varint() {
            switch tag & 7 {
            case 0: _ = varint()
            case 1:
                defer { rest = rest.dropFirst(8) }
                return .fixed64(rest.prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) })
            case 2:
                guard let count = varint(), count <= UInt64(rest.count) else { return nil }
                let bytes = Array(rest.prefix(Int(count)))
                rest = rest.dropFirst(bytes.count)
                return .bytes(bytes)
            default: return nil
            }
        }
        return nil
    }

    private mutating func varint() -> UInt64? {
        var number: UInt64 = 0
        for shift in stride(from: UInt64(0), to: 64, by: 7) {
            guard let byte = rest.popFirst() else { return nil }
            number |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return number }
        }
        return nil
    }
}
