/// Takes a line apart at spaces and tabs. A word in double quotes may hold anything, with the escapes `\n` `\"` `\\`
/// `\xNN`.
enum LineWords {
    /// Splits a line into words. Returns nil if a quote is not closed or not followed by a space, or an escape is
    /// unknown.
    static func split(_ line: [UInt8]) -> [[UInt8]]? {
        var words: [[UInt8]] = []
        var rest = line[...]
        while true {
            rest = rest.drop(while: isSpace)
            guard let first = rest.first else { return words }
            if first == UInt8(ascii: "\"") {
                rest.removeFirst()
                guard let word = quoted(&rest), rest.first.map(isSpace) ?? true else { return nil }
                words.append(word)
            } else {
                let word = rest.prefix { !isSpace($0) }
                words.append(Array(word))
                rest = rest[word.endIndex...]
            }
        }
    }

    private static func isSpace(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") }

    /// Up to the closing quote, which is taken too.
    private static func quoted(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        var word: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "\"") { return word }
            guard byte == UInt8(ascii: "\\") else {
                word.append(byte)
                continue
            }
            switch rest.popFirst() {
            case UInt8(ascii: "n"): word.append(UInt8(ascii: "\n"))
            case UInt8(ascii: "\""): word.append(UInt8(ascii: "\""))
            case UInt8(ascii: "\\"): word.append(UInt8(ascii: "\\"))
            case UInt8(ascii: "x"):
                let digits = rest.prefix(2)
                guard digits.count == 2, let byte = UInt8(String(decoding: digits, as: UTF8.self), radix: 16) else {
                    return nil
                }
                word.append(byte)
                rest.removeFirst(2)
            default: return nil
            }
        }
        return nil
    }
}
