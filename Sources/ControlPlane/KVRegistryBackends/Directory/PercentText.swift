/// Percent-encoding, which makes bytes printable. It escapes `%`, control characters, and any bytes that the caller
/// names.
enum PercentText {
    private static let digits = Array("0123456789ABCDEF".utf8)

    static func append(_ bytes: some Sequence<UInt8>, escaping special: UInt8? = nil, to text: inout [UInt8]) {
        for byte in bytes {
            if byte < 0x20 || byte == 0x7f || byte == UInt8(ascii: "%") || byte == special {
                text.append(UInt8(ascii: "%"))
                text.append(digits[Int(byte >> 4)])
                text.append(digits[Int(byte & 15)])
            } else {
                text.append(byte)
            }
        }
    }

    /// Encodes a name so that it has no slash.
    static func fileName(_ name: String) -> String {
        var text: [UInt8] = []
        append(name.utf8, escaping: UInt8(ascii: "/"), to: &text)
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes the text. Returns nil if a `%` is not followed by two hexadecimal digits.
    static func bytes(of text: ArraySlice<UInt8>) -> [UInt8]? {
        guard text.contains(UInt8(ascii: "%")) else { return Array(text) }
        var bytes: [UInt8] = []
        var index = text.startIndex
        while index < text.endIndex {
            if text[index] == UInt8(ascii: "%") {
                guard index + 2 < text.endIndex, let high = digits.firstIndex(of: text[index + 1]),
                    let low = digits.firstIndex(of: text[index + 2])
                else { return nil }
                bytes.append(UInt8(high << 4 | low))
                index += 3
            } else {
                bytes.append(text[index])
                index += 1
            }
        }
        return bytes
    }
}
