/// Reads RESP2 and RESP3 replies without copying them. It is safe on malformed input.
package struct ReplyReader {
    /// A simple reply, or the header of an aggregate, whose elements follow.
    package enum Element {
        case status(Bytes)
        case error(Bytes)
        case integer(Int)
        case bulk(Bytes)
        /// Also the null bulk string and the null array of RESP2.
        case null
        case boolean(Bool)
        case double(Double)
        case array(count: Int)
        case set(count: Int)
        case map(pairs: Int)
    }

    private let input: Bytes
    /// The number of bytes that have been read.
    package private(set) var offset = 0

    package init(_ input: Bytes) { self.input = input }

    package var isAtEnd: Bool { offset == input.count }

    /// Returns nil at the end of the input, and if it is malformed or cut off.
    package mutating func next() -> Element? {
        var end = offset + 1
        while end < input.count, input[end] != UInt8(ascii: "\r"), input[end] != UInt8(ascii: "\n") { end += 1 }
        guard input.hasLineEnd(at: end) else { return nil }
        let kind = Unicode.Scalar(input[offset])
        let line = input.part(offset + 1..<end)
        offset = end + 2
        switch kind {
        case "+": return .status(line)
        case "-": return .error(line)
        case ":": return line.integer.map(Element.integer)
        case "_": return line.isEmpty ? .null : nil
        case "#": return line.spells("t") || line.spells("f") ? .boolean(line.spells("t")) : nil
        case ",": return Double(line.text).map(Element.double)
        default: break
        }
        guard let count = line.integer, count <= input.count - offset else { return nil }
        switch (kind, count) {
        case ("$", -1), ("*", -1): return .null
        case ("*", 0...): return .array(count: count)
        case ("~", 0...): return .set(count: count)
        case ("%", 0...): return .map(pairs: count)
        case ("$", 0...) where input.hasLineEnd(at: offset + count):
            defer { offset += count + 2 }
            return .bulk(input.part(offset..<offset + count))
        default: return nil
        }
    }

    /// Skips one whole reply, with all its elements, and returns its bytes. Returns nil when `next` would.
    package mutating func skip() -> Bytes? {
        let start = offset
        var missing = 1
        while missing > 0 {
            switch next() {
            case nil: return nil
            case .array(let count), .set(let count): missing += count - 1
            case .map(let pairs): missing += 2 * pairs - 1
            default: missing -= 1
            }
        }
        return input.part(start..<offset)
    }
}
