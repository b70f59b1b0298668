/// A command as a person types it: words on a line, with the quoting rules of Redis.
package enum InlineCommand {
    package static let maxBytes = 64 << 10

    /// Returns nil if a quote is not closed, or is closed in the middle of a word.
    package static func words(of line: [UInt8]) -> [[UInt8]]? { line.withUnsafeBytes { words(of: $0[...]) } }

    /// Like the function for an array.
    package static func words(of line: Slice<Bytes>) -> [[UInt8]]? {
        var rest = line.drop(while: isSpace)
        var words = [[UInt8]]()
        while !rest.isEmpty {
            var word: [UInt8] = []
            while let byte = rest.popFirst(), !isSpace(byte) {
                if byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") {
                    guard let text = readQuoted(&rest, until: byte), rest.first.map(isSpace) ?? true else { return nil }
                    word += text
                } else {
                    word.append(byte)
                }
            }
            words.append(word)
            rest = rest.drop(while: isSpace)
        }
        return words
    }

    private static func isSpace(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || (9...13).contains(byte) }

    private static func readQuoted(_ rest: inout Slice<Bytes>, until quote: UInt8) -> [UInt8]? {
        var text: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == quote { return text }
            let isEscape = byte == UInt8(ascii: "\\") && (quote == UInt8(ascii: "\"") || rest.first == quote)
            text.append(isEscape && !rest.isEmpty ? readEscaped(&rest) : byte)
        }
        return nil
    }

    private static func readEscaped(_ rest: inout Slice<Bytes>) -> UInt8 {
        let letter = rest.removeFirst()
        let digits = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
        if letter == UInt8(ascii: "x"), digits.count == 2 {
            rest.removeFirst(2)
            return UInt8(16 * digits[0] + digits[1])
        }
        return zip("abtnr".utf8, "\u{7}\u{8}\t\n\r".utf8).first { $0.0 == letter }?.1 ?? letter
    }
}
